// The command palette and the keyboard shortcuts.

const palette = /** @type {HTMLDialogElement} */ (document.getElementById("palette"));
const help = /** @type {HTMLDialogElement} */ (document.getElementById("help"));
const input = /** @type {HTMLInputElement} */ (document.getElementById("palette-input"));
const shortcuts = /** @type {HTMLInputElement} */ (document.getElementById("shortcuts"));

/** Lists the actions and pages that match the typed text, and then a search for it. */
function listMatches() {
  const text = input.value.trim();
  const matches = ["#region-0 a.button, .tabs a", "#sidebar .group a"]
    .flatMap((selector) => [...document.querySelectorAll(selector)])
    .map((link) => ({ text: link.textContent ?? "", href: link.getAttribute("href") }))
    .filter((link) => link.text.toLowerCase().includes(text.toLowerCase()));
  const search = new URL(palette.dataset.search ?? "", location.href);
  search.searchParams.set("q", text);
  if (text) matches.push({ text: `Search for “${text}”`, href: search.href });
  document.getElementById("matches")?.replaceChildren(...matches.map((link) => Object.assign(document.createElement("a"), link)));
}

/** @param {HTMLDialogElement} dialog */
function show(dialog) {
  input.value = "";
  listMatches();
  if (!document.querySelector("dialog[open]")) dialog.showModal();
}

for (const dialog of [palette, help]) {
  document.querySelector(`[data-open=${dialog.id}]`)?.addEventListener("click", () => show(dialog));
  dialog.addEventListener("click", ({ target }) => target === dialog && dialog.close());
}
input.addEventListener("input", listMatches);
palette.addEventListener("keydown", (event) => {
  const links = [...palette.querySelectorAll("a")];
  const index = Math.max(0, links.findIndex((link) => link === event.target));
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (step) {
    event.preventDefault();
    links.at((index + step) % links.length)?.focus();
  } else if (event.key === "Enter" && event.target === input && !event.isComposing) links[0]?.click();
  else if (event.key.length === 1 || event.key === "Backspace") input.focus();
});

shortcuts.checked = localStorage.getItem("shortcuts") !== "off";
shortcuts.addEventListener("change", () => localStorage.setItem("shortcuts", shortcuts.checked ? "on" : "off"));
document.addEventListener("keydown", (event) => {
  const target = /** @type {Element} */ (event.target);
  if (!shortcuts.checked || event.altKey || target.closest("#kept-terminal")) return;
  const hasModifier = event.ctrlKey || event.metaKey;
  const filter = /** @type {HTMLElement | null} */ (document.querySelector("#filters .field input"));
  if (hasModifier && event.key === "k") show(palette);
  else if (hasModifier || target.matches("input, textarea, select")) return;
  else if (event.key === "?") show(help);
  else if (event.key === "/" && filter) filter.focus();
  else return;
  event.preventDefault();
});
