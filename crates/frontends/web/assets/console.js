// Live updates, the forms of actions and filters, and the buttons that every page has.

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @typedef {{ request: { abort: () => void }, text: string, response?: { status: number }, hx?: { redirect?: string } }} Exchange */
/** @typedef {{ connection: { reader?: ReadableStreamDefaultReader }, message: { event: string }, cancelled: boolean }} Delivery */
/** @typedef {{ ctx?: Exchange, data: string, status?: number } & Delivery} Detail */

/**
 * Listens to an event of htmx or of the live stream.
 * @param {EventTarget | null} target
 * @param {string} name
 * @param {(detail: Detail) => void} handle Gets the events of the target itself, and not those of its children.
 */
function on(target, name, handle) {
  target?.addEventListener(name, (event) => {
    if (event.target === target) handle(/** @type {CustomEvent<Detail>} */ (event).detail);
  });
}

/** @param {string} text */
function announce(text) {
  byId("announcer").textContent = text;
}

/** @param {HTMLElement} badge The element that holds the stream and shows its state. */
function watchConnection(badge) {
  const banner = byId("offline");
  const show = (label = "Live", problem = "") => {
    badge.textContent = label;
    badge.className = `badge ${problem ? "warning" : "good"}`;
    if (banner.textContent !== problem) announce(problem || "The page is live again.");
    banner.textContent = problem;
    banner.hidden = !problem;
  };
  // The page is not reloaded, because that would lose typed text.
  const signedOut = () => {
    show("Signed out", "You are signed out. Reload the page to sign in.");
    badge.remove();
  };
  /** @param {Detail} detail */
  const failed = ({ ctx, status = ctx?.response?.status }) => {
    if (status === 401 || status === 403) signedOut();
    else if (badge.isConnected) show("Reconnecting", "Reconnecting to the manager. This page may be out of date.");
  };
  for (const name of ["htmx:error", "htmx:sse:error", "htmx:after:request"]) on(badge, name, failed);
  for (const name of ["htmx:sse:after:connection", "fresh"]) on(badge, name, () => show());
  on(badge, "stale", ({ data }) => show("Not live", `Updates are delayed: ${data}`));
  on(badge, "signed-out", signedOut);
  // Browsers allow six HTTP/1 connections to a host, so hidden tabs and pages in the history must hold none.
  for (const name of ["htmx:before:request", "htmx:sse:before:connection"]) {
    badge.addEventListener(name, (event) => document.hidden && event.preventDefault());
  }
  /** @type {(() => void) | undefined} */
  let abort;
  on(badge, "htmx:before:request", ({ ctx }) => (abort = ctx?.request.abort));
  addEventListener("pagehide", () => abort?.());
  // The stream opens only when the listeners above exist.
  addEventListener("load", () => setTimeout(() => badge.dispatchEvent(new Event("connect"))));
}

/** @param {HTMLElement} source The element that holds the stream. */
function watchUpdates(source) {
  let status = byId("status").textContent;
  let href = "";
  const focusedHref = () => document.activeElement?.getAttribute("href") ?? "";
  on(source, "htmx:sse:before:message", () => (href = focusedHref()));
  on(source, "htmx:sse:after:message", () => {
    // When rows move, an update can give the focused link another target.
    if (href && href !== focusedHref()) {
      const link = [...byId("main").querySelectorAll("a")].find((link) => link.getAttribute("href") === href);
      (link ?? byId("main")).focus({ preventScroll: true });
    }
    const current = byId("status").textContent;
    if (current && current !== status) announce(`${document.querySelector("h1")?.textContent}: ${current}`);
    status = current;
  });
}

/** Returns whether an update could change text that is selected, or a link that is being clicked. */
function isInUse() {
  const selection = getSelection();
  return [...document.querySelectorAll(".region")]
    .some((region) => region.matches(":active") || (!selection?.isCollapsed && selection?.containsNode(region, true)));
}

/** Drops updates while the page is in use. It then closes the stream, because a new one sends every region. @param {HTMLElement} badge */
function pauseWhileInUse(badge) {
  let isPaused = false;
  on(badge, "htmx:sse:before:message", async (delivery) => {
    delivery.cancelled = !delivery.message.event && isInUse();
    if (!delivery.cancelled || isPaused) return;
    for (isPaused = true; isInUse(); await new Promise((resolve) => setTimeout(resolve, 200))) {
      if (badge.textContent === "Live") Object.assign(badge, { textContent: "Paused", className: "badge warning" });
      badge.title = "Updates wait while text is selected.";
    }
    isPaused = false;
    badge.title = "";
    delivery.connection.reader?.cancel();
  });
}

/** Keeps a form from being sent twice, and asks before a long text is lost. @param {HTMLElement} form */
function guardAction(form) {
  let isEdited = false;
  /** @param {boolean} disabled */
  const disable = (disabled) => form.querySelectorAll("button").forEach((button) => (button.disabled = disabled));
  form.addEventListener("input", ({ target }) => (isEdited ||= target instanceof HTMLTextAreaElement));
  // htmx drops clicks only until the answer arrives, which can be before the second click or the next page.
  form.querySelector("[value=run]")?.addEventListener("click", (event) => /** @type {UIEvent} */ (event).detail > 1 && event.preventDefault());
  on(form, "htmx:after:request", ({ ctx }) => {
    if (!ctx?.hx?.redirect) return;
    isEdited = false;
    disable(true);
  });
  addEventListener("pageshow", () => disable(false));
  addEventListener("beforeunload", (event) => isEdited && event.preventDefault());
}

/**
 * Offers the file that this tab last sent for the stack, because a change that fails while it fetches images leaves no revision.
 * @param {HTMLElement} form
 * @param {HTMLTextAreaElement} file
 */
function keepSentFile(form, file) {
  const query = new URLSearchParams(location.search);
  const name = /** @type {HTMLInputElement | null} */ (document.getElementById("field-name"));
  const stack = () => `${query.get("project") ?? "default"}/${name?.value ?? query.get("name")}`;
  form.querySelector("[value=run]")?.addEventListener("click", () => sessionStorage.setItem("sent-file", JSON.stringify([stack(), file.value])));
  const [owner, text] = JSON.parse(sessionStorage.getItem("sent-file") ?? "[]");
  if (owner !== stack()) return;
  const button = Object.assign(document.createElement("button"), { id: "sent-file", type: "button", textContent: "Use the file that you last sent" });
  button.addEventListener("click", () => {
    file.value = text;
    file.dispatchEvent(new Event("input", { bubbles: true }));
  });
  file.closest(".field")?.appendChild(document.createElement("div")).append(button);
}

/** @param {HTMLElement} form */
function watchAction(form) {
  guardAction(form);
  const result = byId("result");
  /** @param {string} textContent */
  const fail = (textContent) => {
    result.replaceChildren(Object.assign(document.createElement("p"), { className: "banner bad", textContent }));
    result.focus();
  };
  form.addEventListener("input", () => result.classList.add("outdated"));
  on(form, "htmx:finally:request", () => result.classList.remove("outdated"));
  on(form, "htmx:error", () => fail("The manager did not answer. Check whether the change was made before you try again."));
  on(form, "htmx:after:swap", ({ ctx }) => {
    const status = ctx?.response?.status ?? 0;
    if (!ctx || status < 400 || ctx.text.startsWith("<hx-partial")) result.focus();
    else if (ctx.text && !ctx.text.startsWith("<")) fail(ctx.text);
    else fail(`The request failed with status ${status}. If you are signed out, sign in from another tab and try again.`);
  });
}

/** @param {Element} button */
async function copy(button) {
  const code = /** @type {Element} */ (button.previousElementSibling);
  try {
    await navigator.clipboard.writeText(code.textContent ?? "");
    button.textContent = "Copied";
  } catch {
    getSelection()?.selectAllChildren(code);
    button.textContent = "Press Ctrl-C";
  }
  announce(button.textContent);
  setTimeout(() => (button.textContent = "Copy"), 2000);
}

const connection = document.getElementById("connection");
if (connection) {
  watchConnection(connection);
  watchUpdates(connection);
  pauseWhileInUse(connection);
}
if (document.getElementById("action")) watchAction(byId("action"));

// A filter keeps the page's other parameters, and returns to the first page of the list.
const filters = /** @type {HTMLFormElement | null} */ (document.getElementById("filters"));
filters?.addEventListener("submit", (event) => {
  event.preventDefault();
  const query = new URLSearchParams(location.search);
  query.delete("page");
  for (const field of filters.querySelectorAll("[name]")) query.delete(field.getAttribute("name") ?? "");
  for (const [name, value] of new FormData(filters)) if (value) query.set(name, String(value));
  location.search = query.toString();
});
// After Back, the browser would restore what was typed for the next list.
filters?.setAttribute("autocomplete", "off");
addEventListener("pageshow", ({ persisted }) => persisted && filters?.reset());

document.addEventListener("click", ({ target }) => {
  if (target instanceof Element && target.matches("[data-copy]")) copy(target);
  if (target instanceof Element && !target.closest("#more")) document.getElementById("more")?.removeAttribute("open");
});
byId("menu").addEventListener("click", () => {
  byId("menu").setAttribute("aria-expanded", String(byId("sidebar").classList.toggle("open")));
});
byId("sign-out").addEventListener("click", () => fetch("/sign-out", { method: "POST" }).finally(() => location.assign("/")));

// The navigation can be longer than the window. Unlike scrollIntoView, this leaves the start of the Tab order where it is.
const currentLink = document.querySelector("#sidebar [aria-current=page]");
if (currentLink) byId("sidebar").scrollTop = currentLink.getBoundingClientRect().bottom + 3 * currentLink.clientHeight - innerHeight;

// A choice within a section, such as the period of its charts, keeps the page at that section.
if (new URLSearchParams(location.search).has("period")) document.querySelector(".choices [href*='period=']")?.closest("section")?.scrollIntoView();
else if (new URLSearchParams(location.search).has("build")) document.querySelector(".choices")?.closest("section")?.scrollIntoView();

const stackFile = document.getElementById("field-file");
if (stackFile instanceof HTMLTextAreaElement) keepSentFile(byId("action"), stackFile);
