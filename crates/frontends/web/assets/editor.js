// Gives the files in a form line numbers, keeps their indentation, and marks the lines that the form's errors name.

const result = /** @type {HTMLElement} */ (document.getElementById("result"));

/**
 * Returns the numbers of the lines that the errors name in a file, as in `file:12:3` or `file, line 12`.
 * @param {string} file
 */
function errorsIn(file) {
  const errors = [];
  for (const { textContent } of result.querySelectorAll(".notice.bad :is(strong, p)")) {
    const line = /^(?::|, line )(\d+)/.exec(` ${textContent}`.split(` ${file}`)[1] ?? "")?.[1];
    if (line) errors.push(Number(line));
  }
  return errors;
}

/** Starts a new line at the indentation of the current one. @param {HTMLTextAreaElement} text @param {KeyboardEvent} event */
function indent(text, event) {
  if (event.key !== "Enter" || event.isComposing) return;
  const line = text.value.slice(0, text.selectionStart).split("\n").pop() ?? "";
  // Unlike a change of the value, this command can be undone.
  if (document.execCommand("insertText", false, `\n${/^ */.exec(line)}`)) event.preventDefault();
}

/** @param {Element} editor */
function enhance(editor) {
  const gutter = /** @type {HTMLElement} */ (editor.firstElementChild), text = /** @type {HTMLTextAreaElement} */ (editor.lastElementChild);
  const message = Object.assign(document.createElement("p"), { className: "banner bad", hidden: true });
  const align = () => (gutter.scrollTop = text.scrollTop);
  const number = () => {
    const count = text.value.split("\n").length;
    for (let line = gutter.childElementCount; line > count; line--) gutter.lastChild?.remove();
    for (let line = gutter.childElementCount + 1; line <= count; line++) gutter.appendChild(document.createElement("div")).append(String(line));
    align();
  };
  /** @param {number[]} errors */
  const mark = (errors) => {
    gutter.querySelectorAll(".bad").forEach((row) => row.classList.remove("bad"));
    for (const line of errors) (gutter.children[line - 1] ?? gutter.lastElementChild).classList.add("bad");
    text.ariaInvalid = String(errors.length > 0);
  };
  editor.after(message);
  text.addEventListener("scroll", align);
  text.addEventListener("keydown", (event) => indent(text, event));
  text.addEventListener("input", () => {
    number();
    mark([]);
  });
  text.form?.addEventListener("htmx:finally:request", ({ target }) => {
    if (target !== text.form) return;
    const errors = errorsIn(editor.getAttribute("data-file") ?? ""), [first] = errors;
    mark(errors);
    Object.assign(message, { textContent: result.innerText.replace(/\n+/g, "\n"), hidden: !first });
    if (!first) return;
    const start = text.value.split("\n", first - 1).reduce((sum, line) => sum + line.length + 1, 0);
    text.setSelectionRange(start, start);
    text.scrollTop = /** @type {HTMLElement} */ (gutter.querySelector(".bad")).offsetTop - text.clientHeight / 2;
    requestAnimationFrame(() => editor.scrollIntoView({ block: "center" }));
  });
  number();
}

document.querySelectorAll(".editor").forEach(enhance);
