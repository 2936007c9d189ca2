// An administrator creates a project, sees its crash and its alert without selecting it, and manages its quota and tokens.
import assert from "node:assert/strict";
import { newTab, scenario } from "../support/browser.mjs";
import { json, roost } from "../support/cluster.mjs";

async function projects(tab) {
  await tab.follow("Projects", "Create a project");
  await tab.submit({ name: "shop", instances: 5, memory: "1G", "default-memory": "64M" });
  await tab.follow("Change quotas");
  await tab.fill({ instances: 8 });
  assert.match(await tab.preview(), /- +Instances: 5\n\+ +Instances: 8\s*$/);
  await tab.submit();
  await roost("--project shop job add tiny 2 --name web --stop-timeout 0 -- sleep 9999");
  await tab.sees("2 of 8");
  await tab.screenshots("project");
  await tab.open("/servers");
  await tab.sees(/^2$/, "[data-label=Instances]");
  await tab.follow("s1", "web/1 in shop");
  await tab.sees("web/1", "h1");
}

async function crash(tab) {
  await tab.follow("Alerts", "Thresholds", "Change thresholds");
  await tab.submit({ "fire-after": "1s" });
  await tab.open("/");
  await tab.sees("No problems found", "#status");
  await roost("--project shop job add tiny 1 --name mailer --detach -- /bin/sh -c", "echo no mail host; exit 1");
  await tab.sees(/Project shop: mailer[^]*no mail host/, ".notice");
  await tab.sees("Needs attention", "#status");
  assert.doesNotMatch(await tab.page.content(), /0p[\da-f]{6}--/);
  await tab.screenshots("all-projects");
  await tab.follow("Details");
  assert.equal(await tab.mainAction(), "Logs");
  await tab.open("/?project=blog");
  await tab.sees("problems in other projects: 1");
  assert.doesNotMatch(await tab.text("#status"), /No problems/);

  await tab.open("/alerts");
  await tab.sees(/Project shop: job mailer[^]*no mail host/, ".notice", 120);
  await tab.screenshots("alerts-firing");
  await tab.page.goto(String(await tab.all('.notice [href^="/do/silence-add"]', "href")));
  await tab.submit({ comment: "known" });
  const [{ name, condition }] = await json("--project shop alert silences");
  assert.deepEqual([name, condition], ["mailer", "crash_loop"]);
  await tab.follow("Alerts");
  await tab.sees("silenced", "tbody");
  await tab.follow("Silences", "End");
  await tab.submit();
  await tab.sees("No silences");

  await tab.follow("Channels", "Add a channel", "ntfy");
  await tab.submit({ name: "phones", url: "http://127.0.0.1:9/private-topic", token: "private-token" });
  assert.doesNotMatch(await tab.page.content(), /private-/);
  await tab.follow("Send a test");
  await tab.page.click("[value=run]");
  await tab.sees("not delivered", "#result");
  assert.doesNotMatch(await tab.text("#result"), /Done/);
}

async function tokens(tab, credential) {
  await roost("user grant dev deployer --project shop");
  await tab.follow("Tokens", "Create a token");
  await tab.fill({ user: "dev", description: "laptop", credential });
  await tab.page.click("[value=run]");
  const deployer = await newTab();
  await deployer.signInWith((await tab.sees(/\S+/, "#result pre"))[0]);
  const offered = (await deployer.crawl()).filter((path) => /^\/do\/(project|backup|server|user|channel-(add|delete))/.test(path));
  assert.deepEqual(offered, [], "a deployer is offered only what the role can do");
  await deployer.open("/tokens");
  await tab.open("/tokens?q=laptop");
  await tab.follow("Revoke");
  await tab.submit({ credential });
  assert.equal(await deployer.status("/"), 403);
}

for (const line of ["image share tiny", "project add blog", "user add dev"]) await roost(line);
await scenario(async (tab) => {
  const token = await roost("token create --role admin");
  await tab.signInWith(token);
  await projects(tab);
  await crash(tab);
  await tokens(tab, token);
});
