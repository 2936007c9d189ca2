// The log viewer. While it is paused, its rows stay as they are, and new lines are only counted and buffered.

/** @typedef {{kind: string, at: number, name: string, instance: string | null, stderr: boolean, text: string, parts?: [string, string][]}} Entry */
/** @typedef {Map<string | null, {at: number, count: number}>} Positions Each instance's latest time, and its lines with that time. */

const MAX_LINES = 2000, MAX_CHARACTERS = 500_000;
// A new connection starts OVERLAP_MS early, because servers deliver lines with different delays. SILENCE_MS is over two pings.
const DRAW_MS = 200, RETRY_MS = 1000, OVERLAP_MS = 5000, SILENCE_MS = 50_000;
// A stopped container may start again, so an ended log is read again after a pause that grows to MAX_RECHECK_MS.
const END = "End of the log", MAX_RECHECK_MS = 10_000;
// Terminal control sequences other than colours, as the server writes them.
const SEQUENCE = /\\u\{1b\}\[[\d;:?]*[A-Za-z]/g, RETURN = /(\\u\{d\})+/g;
const [view, status, warning, follow, wrap, plain] = ["log", "log-status", "log-warning", "log-follow", "log-wrap", "log-plain"]
  .map((id) => /** @type {HTMLInputElement} */ (document.getElementById(id)));
/** @type {Entry[]} */
const lines = [];
/** @type {Positions} */
const received = new Map();
let undrawn = 0, characters = 0, latest = 0, drawnTop = 0, isPaused = false, connection = new AbortController();
/** How often the log has ended since its last line. */
let endings = 0;

/** @param {HTMLElement} element @param {string} text */
function say(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Buffers a line, unless an earlier connection delivered it. @param {Entry} line @param {Positions} repeated */
function add(line, repeated) {
  const seen = repeated.get(line.instance), last = received.get(line.instance);
  if (seen && (line.at < seen.at || (line.at === seen.at && seen.count-- > 0))) return;
  repeated.delete(line.instance);
  received.set(line.instance, { at: line.at, count: last?.at === line.at ? last.count + 1 : 1 });
  latest = Math.max(latest, line.at);
  endings = 0;
  undrawn++;
  lines.push(line);
  characters += line.text.length;
  while (lines.length > MAX_LINES || characters > MAX_CHARACTERS) characters -= lines.shift()?.text.length ?? 0;
}

/** @param {Entry} line */
function row({ at, name, stderr, text, parts = [["", text]] }) {
  const element = document.createElement("div"), origin = document.createElement("span");
  origin.textContent = `${new Date(at).toISOString().slice(0, -1).replace("T", " ")} ${name && `${name} `}${stderr ? "stderr " : ""}`;
  if (stderr) element.className = "log-stderr";
  element.append(origin, ...parts.map(([className, part]) => {
    const textContent = plain.checked ? part.replace(SEQUENCE, "").replace(RETURN, "\n") : part;
    return className ? Object.assign(document.createElement("samp"), { className, textContent }) : textContent;
  }));
  return element;
}

/** Pauses when the user has scrolled up, and follows when they have scrolled down to the end. */
function checkScroll() {
  const top = view.scrollTop, isAtEnd = view.scrollHeight - top - view.clientHeight < 2;
  if (top < drawnTop && !isAtEnd) isPaused = true;
  if (top > drawnTop && isAtEnd) isPaused = false;
  drawnTop = top;
}

function draw() {
  checkScroll();
  say(follow, isPaused ? `Follow (${undrawn.toLocaleString("en")} new ${undrawn === 1 ? "line" : "lines"})` : "Pause");
  if (isPaused) return;
  if (undrawn) view.append(...lines.slice(-undrawn).map(row));
  for (let excess = view.childElementCount - lines.length; excess > 0; excess--) view.firstChild?.remove();
  undrawn = 0;
  view.scrollTop = view.scrollHeight;
  drawnTop = view.scrollTop;
}

/** Reads one connection. Returns the final status, or throws if another attempt may succeed. @param {() => void} onData */
async function read(onData) {
  const resume = latest ? `&resume=${new Date(latest - (endings ? 0 : OVERLAP_MS)).toISOString()}` : "";
  const response = await fetch(view.dataset.stream + resume, { signal: connection.signal, cache: "no-store" });
  if (!response.ok || !response.body) {
    const isText = response.headers.get("content-type")?.startsWith("text/plain");
    const reason = isText ? await response.text() : `status ${response.status}`;
    if (response.status < 500 && response.status !== 429) return `The log cannot be read: ${reason}`;
    throw reason;
  }
  if (!endings) say(status, "Connected");
  say(warning, "");
  const repeated = structuredClone(received), reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", chunk; !(chunk = await reader.read()).done; onData()) {
    const batches = (rest + chunk.value).split("\n");
    rest = batches.pop() ?? "";
    for (const entry of /** @type {Entry[]} */ (batches.flatMap((batch) => JSON.parse(batch)))) {
      if (entry.kind === "end") return END;
      if (entry.kind === "failure") throw entry.text;
      if (entry.kind === "line") add(entry, repeated);
      else say(warning, `Warning: ${entry.text}. ${warning.textContent}`.slice(0, 1000));
    }
    if (!endings || batches.includes("[]")) say(status, "Connected");
  }
  throw new Error("the stream was closed");
}

async function connect() {
  // A hidden tab gives up its connection, because a browser has only six for each host.
  if (document.hidden) return document.addEventListener("visibilitychange", connect, { once: true });
  connection = new AbortController();
  let heard = Date.now();
  const timer = setInterval(() => (document.hidden || Date.now() - heard > SILENCE_MS) && connection.abort(), RETRY_MS);
  try {
    const outcome = await read(() => (heard = Date.now()));
    say(status, outcome);
    if (outcome === END && !new URLSearchParams(location.search).get("until")) setTimeout(connect, Math.min(++endings * RETRY_MS, MAX_RECHECK_MS));
  } catch (reason) {
    say(status, typeof reason === "string" ? `Reconnecting: ${reason}` : "Reconnecting…");
    setTimeout(connect, RETRY_MS);
  }
  clearInterval(timer);
  connection.abort();
}

wrap.checked = view.classList.toggle("log-wrapped", new URLSearchParams(location.search).has("wrap"));
wrap.addEventListener("change", () => {
  const url = new URL(location.href);
  if (view.classList.toggle("log-wrapped", wrap.checked)) url.searchParams.set("wrap", "true");
  else url.searchParams.delete("wrap");
  history.replaceState(history.state, "", url);
});
plain.checked = localStorage.getItem("plain-logs") === "true";
plain.addEventListener("change", () => {
  localStorage.setItem("plain-logs", String(plain.checked));
  view.replaceChildren(...lines.map(row));
  undrawn = 0;
  drawnTop = view.scrollTop;
});
follow.addEventListener("click", () => (isPaused = !isPaused));
view.addEventListener("selectstart", () => (isPaused = true));
view.addEventListener("wheel", (event) => (isPaused ||= event.deltaY < 0 && view.scrollTop > 0), { passive: true });
// The pause follows each drawing, so that a slow browser still has time to read the stream.
(function repeat() {
  draw();
  setTimeout(repeat, DRAW_MS);
})();
connect();
export {};
