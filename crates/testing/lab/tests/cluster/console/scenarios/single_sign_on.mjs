// Single sign-on with Glewlwyd leads to the page that was asked for, with the rights of the user's group.
import assert from "node:assert/strict";
import { readFileSync, realpathSync, writeFileSync } from "node:fs";
import { newTab, scenario } from "../support/browser.mjs";
import { addWeb, roost, sandbox, start } from "../support/cluster.mjs";

const script = readFileSync(new URL("../../projects/glewlwyd.sh", import.meta.url), "utf8");
const provider = ["s1", "--", "bash", "-c", script, "glewlwyd.sh", realpathSync("packages"), process.cwd()];
// The provider may outlive the scenario, so it must not hold the scenario's output open.
start("sh", "-c", 'exec "$@" >provider.log 2>&1', "sh", process.env.ROOST, "sandbox", "enter", "--name", process.env.SANDBOX, ...provider, "serve");
await addWeb(1);
await sandbox("enter", ...provider, "configure");
writeFileSync("secret", "hunter2");

async function signIn(user) {
  const tab = Object.assign(await newTab(), { expected: /status of 40[34]/ });
  await tab.page.goto(`${tab.origin}/job?name=web`);
  await tab.page.click("#sso");
  await tab.sees("confirm the code", "#message");
  await sandbox("enter", ...provider, "approve", user, ...(await tab.all("#message a", "href")));
  return tab;
}

await scenario(async (tab) => {
  await tab.open("/sign-in");
  await tab.counts(0, "#sso");
  await roost("sso set --issuer https://127.0.0.1:4593/api/oidc --client-id roost --name-claim preferred_username --ca ca.crt --secret-file secret");
  const alice = await signIn("alice");
  await alice.sees(/no role/, "main", 20);
  await roost("user grant group:dev viewer");
  await alice.page.reload();
  await alice.sees("alice (viewer)", "body");
  await alice.sees("web", "h1");
  await alice.live();

  // The provider's bob is not the local user of that name.
  await roost("user add bob");
  const bob = await signIn("bob");
  await bob.sees("bob", "#message.bad");
  assert.deepEqual(await bob.page.cookies(), []);
  assert.deepEqual(await bob.all("#sso", "disabled"), [false]);
});
