// The terminal. Each message is a frame's kind and payload, and an empty one tells the server that a frame has been drawn.

const STDIN = 0, RESIZE = 3, EXIT = 4, ERROR = 5, INPUT_BYTES = 32_768;
const [view, status, restart, reader] = ["terminal", "terminal-status", "terminal-restart", "terminal-reader"]
  .map((id) => /** @type {HTMLInputElement} */ (document.getElementById(id)));
const [{ Terminal }, { FitAddon }] = await Promise.all([import(view.dataset.xterm ?? ""), import(view.dataset.fit ?? "")]);

reader.checked = localStorage.getItem("screen-reader") === "true";
const fit = new FitAddon(), terminal = new Terminal({
  fontFamily: "ui-monospace, monospace", fontSize: 14, scrollback: 5000, minimumContrastRatio: 4.5,
  screenReaderMode: reader.checked, theme: { background: "#0b0e14", foreground: "#e2e6ec" },
});
/** @type {WebSocket | undefined} */
let socket;

/** Opens the terminal. xterm.js creates its style elements then, and has no option for their nonce. */
function mount() {
  const create = document.createElement, nonce = [...document.scripts].find((script) => script.nonce)?.nonce;
  document.createElement = (/** @type {string} */ tag) => Object.assign(create.call(document, tag), tag === "style" ? { nonce } : {});
  terminal.loadAddon(fit);
  terminal.open(view);
  document.createElement = create;
  terminal.textarea.setAttribute("aria-describedby", "terminal-help");
  fit.fit();
}

/** @param {number} kind @param {Uint8Array} bytes */
function send(kind, bytes) {
  for (let at = 0; at < bytes.length && socket?.readyState === WebSocket.OPEN; at += INPUT_BYTES) {
    socket.send(new Uint8Array([kind, ...bytes.subarray(at, at + INPUT_BYTES)]));
  }
}

function sendSize() {
  send(RESIZE, Uint8Array.of(terminal.cols >> 8, terminal.cols, terminal.rows >> 8, terminal.rows));
}

function connect() {
  const current = new WebSocket(`${location.origin.replace("http", "ws")}${view.dataset.socket}&columns=${terminal.cols}&rows=${terminal.rows}`);
  let ending = "The terminal cannot connect. Check that you are signed in, and that any proxy allows WebSocket.";
  socket = current;
  restart.hidden = true;
  status.textContent = "Connecting…";
  terminal.reset();
  terminal.focus();
  current.binaryType = "arraybuffer";
  current.onopen = () => {
    status.textContent = "Connected";
    ending = "The connection was lost.";
    sendSize();
  };
  current.onmessage = ({ data }) => {
    const frame = new DataView(data), kind = frame.getUint8(0), payload = new Uint8Array(data, 1);
    if (kind === EXIT) ending = `The shell exited with code ${frame.getInt32(1)}.`;
    else if (kind === ERROR) ending = `Error: ${JSON.parse(new TextDecoder().decode(payload)).message}`;
    else terminal.write(payload, () => current.readyState === WebSocket.OPEN && current.send(new Uint8Array()));
  };
  current.onclose = () => {
    status.textContent = ending;
    restart.hidden = false;
  };
}

mount();
terminal.onData((/** @type {string} */ text) => send(STDIN, new TextEncoder().encode(text)));
terminal.onBinary((/** @type {string} */ text) => send(STDIN, Uint8Array.from(text, (byte) => byte.charCodeAt(0))));
terminal.onResize(sendSize);
terminal.attachCustomKeyEventHandler((/** @type {KeyboardEvent} */ event) => {
  // Keys such as Ctrl-K and Tab belong to the shell, also in screen reader mode.
  event.stopPropagation();
  if (event.key !== "Tab") return true;
  event.preventDefault();
  if (event.shiftKey && event.type === "keydown") reader.focus();
  return !event.shiftKey;
});
reader.addEventListener("change", () => {
  terminal.options.screenReaderMode = reader.checked;
  localStorage.setItem("screen-reader", String(reader.checked));
});
restart.addEventListener("click", connect);
new ResizeObserver(() => fit.fit()).observe(view);
connect();
export {};
