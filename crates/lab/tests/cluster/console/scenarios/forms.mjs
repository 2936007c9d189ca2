// Forms lose no work during a build or after a failed deployment. A local proxy answers in place of the build.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { text } from "node:stream/consumers";
import { scenario } from "../support/browser.mjs";
import { until } from "../support/cluster.mjs";

const BROKEN = "services: {web: {image: tiny, command: [/bin/missing]}}\n";
const builds = [];
const proxy = createServer(async (incoming, response) => {
  const { url: path, method, headers } = incoming, body = await text(incoming);
  if (path.startsWith("/do/webserver-add") && body.includes("intent=run")) {
    builds.push(response.writeHead(200, { "content-type": "text/event-stream" }));
    return;
  }
  const relay = (answer) => answer.pipe(response.writeHead(answer.statusCode, answer.headers));
  request({ host: "127.0.0.1", port: 7446, path, method, headers }, relay).end(body);
});
await once(proxy.listen(0, "127.0.0.1"), "listening");

async function followBuilds(tab) {
  const asksBeforeLeaving = () => tab.page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
  const begin = async () => {
    await tab.page.click("[value=run]");
    return until("a build", () => builds.pop());
  };
  const print = (build, line) => {
    build.write(`:\n\ndata: <hx-partial hx-target="#result" hx-swap="innerHTML">${line}</hx-partial>\n\n`);
    return tab.sees(line, "#result");
  };
  await tab.open("/do/webserver-add");
  const failing = await begin();
  await print(failing, "fetching");
  await tab.counts(1, "#result:focus");
  assert(await asksBeforeLeaving(), "leaving would abandon the change");
  await tab.page.focus("#field-name");
  for (const line of ["unpacking", "no space"]) await print(failing, line);
  assert.deepEqual(await tab.all(":focus", "id"), ["field-name"]);
  failing.end();
  await tab.counts(1, "#result:focus");
  assert(!(await asksBeforeLeaving()));

  let dialogs = 0;
  tab.page.on("dialog", () => dialogs++);
  (await begin()).end("event: redirect\ndata: /sites\n\n");
  await tab.sees("Sites", "h1");
  assert.equal(dialogs, 0);
}

async function recoverFile(tab) {
  await tab.open("/do/stack-apply");
  await tab.submit({ name: "shop", file: BROKEN });
  await tab.sees("failed", "#status");
  await tab.follow("Stacks", "shop", "Edit");
  await tab.page.click("#sent-file");
  assert.deepEqual(await tab.all("#field-file", "value"), [BROKEN]);
  await tab.open("/do/stack-apply?name=other");
  assert.deepEqual(await tab.all("#sent-file"), []);
  await tab.signIn();
  await tab.follow("Stacks", "shop", "Edit");
  assert.deepEqual(await tab.all("#sent-file"), []);
}

await scenario(async (tab) => {
  tab.origin = `http://roost.localhost:${proxy.address().port}`;
  await tab.signIn();
  await followBuilds(tab);
  await recoverFile(tab);
});
