// Signs in with the code of a one-time link, with a token, or by single sign-on.

const message = /** @type {HTMLElement} */ (document.getElementById("message"));
const token = /** @type {HTMLInputElement} */ (document.getElementById("token"));
const sso = /** @type {HTMLButtonElement | null} */ (document.getElementById("sso"));

/**
 * @param {string} path
 * @param {Record<string, string>} fields
 */
async function post(path, fields = {}) {
  const response = await fetch(path, { method: "POST", body: new URLSearchParams(fields) }).catch(() => null);
  if (!response) throw new Error("The manager did not answer. Try again.");
  if (!response.ok) throw new Error(await response.text());
  return response;
}

/**
 * Opens the console, or returns false while single sign-on is pending.
 * @param {Record<string, string>} fields
 */
async function signIn(fields) {
  if ((await post("/sign-in", fields)).status === 202) return false;
  if (location.pathname === "/sign-in") location.replace(`/${location.search}`);
  else location.reload();
  return true;
}

/** @param {Error} error */
function report(error) {
  message.className = "banner bad";
  message.textContent = error.message;
}

async function useProvider() {
  /** @type {{ url: string, code: string, id: string, interval: number }} */
  const { url, code, id, interval } = await (await post("/sign-in/sso")).json();
  if (!/^https?:\/\//.test(url)) throw new Error("The identity provider sent an invalid address.");
  const link = Object.assign(document.createElement("a"), { href: url, text: url, target: "_blank" });
  message.className = "banner busy";
  message.replaceChildren("Open ", link, ` and confirm the code ${code}.`);
  do await new Promise((resolve) => setTimeout(resolve, Math.max(1, interval) * 1000));
  while (!(await signIn({ sso: id })));
}

function useLink() {
  const code = location.hash.replace(/^#(code=)?/, "");
  history.replaceState(null, "", location.pathname + location.search);
  if (code && !/^(main$|value-)/.test(code)) signIn({ code }).catch(report);
}

// A link from another site arrives without the cookie, but this page's own requests have it.
async function resumeSession() {
  const href = location.origin + location.pathname + location.search;
  if (!(await fetch("/search", { method: "HEAD" })).ok) return;
  // Another site must not start a shell or a download, or fill in a form, unnoticed.
  if (!/^\/(do|stream|terminal)\b/.test(location.pathname)) return location.replace(href);
  message.replaceChildren("You are signed in, and came from another site. ", Object.assign(document.createElement("a"), { href, text: "Continue" }));
}

token.form?.addEventListener("submit", (event) => {
  event.preventDefault();
  signIn({ token: token.value.trim() }).catch(report);
});
sso?.addEventListener("click", async () => {
  sso.disabled = true;
  await useProvider().catch(report);
  sso.disabled = false;
});
addEventListener("hashchange", useLink);
useLink();
if (location.pathname !== "/sign-in") resumeSession().catch(report);

// The next user of this tab must not get the previous one's stack file.
sessionStorage.removeItem("sent-file");
