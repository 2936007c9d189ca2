// Signing in by token, signing out, links to inner pages, the audit log's names, and the limit on failed sign-ins.
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { addWeb, roost, until } from "../support/cluster.mjs";
import { situations } from "../support/situations.mjs";

const INNER = "/job?name=web";
await addWeb(1);
const token = await roost("token create --role admin");
createServer(({ url }, response) => response.setHeader("content-type", "text/html").end(`<a href="http://roost.localhost:7446${url}">web</a>`)).listen(8080, "127.0.0.1");

async function signOut(tab) {
  tab.expected = /status of 4(0[13]|29)/;
  await Promise.all([tab.page.waitForNavigation(), tab.page.click("#sign-out")]);
  await tab.sees("Sign in", "h1");
}

async function enterToken(tab, text) {
  await tab.page.$eval("#token", (field, text) => (field.value = text), text);
  await tab.page.click("#sign-in .primary");
}

/** Follows a link on another origin, in a further page of the tab's window. */
async function arriveFrom(tab, host, path = INNER) {
  const page = await tab.page.browserContext().newPage();
  await page.goto(`http://${host}:8080${path}`);
  await Promise.all([page.waitForNavigation(), page.click("a")]);
  return Object.assign(new tab.constructor(page), { expected: /status of 403/ });
}

async function showsInnerPage(tab) {
  await tab.sees("web", "h1", 20);
  assert.equal(tab.page.url(), tab.origin + INNER);
}

await situations({
  async "signing out revokes the session"(tab) {
    const [{ name, value }] = await tab.page.cookies();
    await signOut(tab);
    assert.deepEqual(await tab.page.cookies(), []);
    assert.equal(await tab.status("/", { cookie: `${name}=${value}` }), 403);
  },

  async "a link from another origin keeps the session"(tab) {
    for (const host of ["roost.localhost", "127.0.0.1"]) await showsInnerPage(await arriveFrom(tab, host));
  },

  async "a link from another site does not start a shell"(tab) {
    const arrived = await arriveFrom(tab, "127.0.0.1", "/terminal?name=web/1");
    await arrived.sees("came from another site", "#message", 20);
    await arrived.follow("Continue");
    await arrived.sees("Connected", "#terminal-status");
  },

  async "a link leads to its page after signing in"(tab) {
    await signOut(tab);
    const arrived = await arriveFrom(tab, "127.0.0.1");
    await enterToken(arrived, "wrong");
    await arrived.sees("not an API token", "#message.bad");
    await enterToken(arrived, ` ${token} `);
    await showsInnerPage(arrived);
  },

  async "the audit log names who opened a session"(tab) {
    await tab.open("/do/job-scale?name=web");
    await tab.submit({ count: 2 });
    assert.match(await roost("audit --user root -o wide"), /console:[0-9a-f]+ .*\/v1\/jobs\/web/);
  },

  async "failed sign-ins are limited, and a valid token still works"(tab) {
    await signOut(tab);
    const fail = (fields) => tab.page.evaluate((fields) => {
      const post = async () => (await fetch("/sign-in", { method: "POST", body: new URLSearchParams(fields) })).text();
      return Promise.all(Array.from({ length: 20 }, post));
    }, fields);
    for (const fields of [{ token: "wrong" }, { code: "wrong" }]) {
      await until("the limit", async () => (await fail(fields)).some((text) => text.includes("too many sign-ins")));
    }
    await enterToken(tab, token);
    await tab.sees("Overview", "h1");
  },
});
