// HTML and control characters appear as text, and requests that do not come from the console's own pages are refused.
import assert from "node:assert/strict";
import { scenario } from "../support/browser.mjs";
import { checkEach, execute, roost } from "../support/cluster.mjs";

const MARKUP = "<b id=injected hx-get=/jobs>bold</b>", TEXT = `"'>${MARKUP}\x1b[31m\u202e`;

await roost("run -d --name odd --label", `note=${TEXT}`, "tiny", "/bin/sh", "-c", 'echo "$0"; sleep 999', TEXT);
// The event of this failure quotes the program's name.
await execute(process.env.ROOST, ["run", "-d", "--name", "broken", "tiny", TEXT]);
await scenario(async (tab) => {
  const isInert = async (path) => {
    assert.deepEqual(await tab.all("#injected"), [], path);
    const text = await tab.text("body");
    assert(!text.includes("\x1b") && !text.includes("\u202e"), path);
  };
  await tab.signIn();
  await tab.crawl(isInert);
  const image = `/do/job-add?name=new&image=${encodeURIComponent(TEXT)}`;
  const paths = ["/container?name=odd", "/object?kind=container&name=odd", "/container?name=broken", "/logs?name=odd", "/events", image];
  await checkEach(paths, async (path) => {
    await tab.open(path);
    if (path === image) await tab.fill({ name: "new" });
    await tab.sees(MARKUP, "main", 15);
    await isInert(path);
  });

  await tab.open("/terminal?name=odd");
  const socket = `${await tab.page.$eval("#terminal", (view) => view.dataset.socket)}&columns=80&rows=24`;
  const upgrade = { connection: "upgrade", upgrade: "websocket", "sec-websocket-version": 13, "sec-websocket-key": btoa("sixteen bytes...") };
  for (const [path, headers, accepted, ...flags] of [[socket, upgrade, 101], ["/do/container-stop?name=odd", {}, 200, "-d", "intent=preview"]]) {
    const status = (changed) => tab.status(path, { origin: tab.origin, ...headers, ...changed }, ...flags);
    assert.equal(await status({}), accepted, path);
    for (const changed of [{ origin: "http://other.example" }, { origin: "" }, { "sec-fetch-site": "cross-site" }, { cookie: "" }]) {
      assert.equal(await status(changed), 403, `${path} with ${JSON.stringify(changed)}`);
    }
  }
  assert.equal(await tab.status("/", { host: "other.example" }), 403);
  assert.equal(await tab.status("/", { cookie: "" }), 403);
});
