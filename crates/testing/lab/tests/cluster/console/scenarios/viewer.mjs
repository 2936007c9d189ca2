// A viewer sees no action and nothing of another project, and cannot post an action directly.
import assert from "node:assert/strict";
import { newTab, scenario } from "../support/browser.mjs";
import { SERVE, json, roost } from "../support/cluster.mjs";

for (const line of ["project add shop", "project add payroll", "image share tiny", "user add vera", "user grant vera viewer --project shop"]) {
  await roost(line);
}
await roost("--project shop job add tiny 1 --name web --", ...SERVE);
await roost("--project payroll job add tiny 1 --name web-salaries --", ...SERVE);
const token = await roost("token create --user vera");
await scenario(async (tab) => {
  await tab.open("/sign-in");
  await tab.page.type("#token", token);
  await tab.enter();
  const paths = await tab.crawl(async (path) => {
    assert.deepEqual(await tab.all('[href^="/do/"], [href^="/terminal"]', "href"), [], path);
    assert.doesNotMatch(await tab.page.content(), /payroll|salaries/, path);
  });
  assert(paths.some((path) => path.startsWith("/job?")), "the viewer's own job is listed");
  assert([403, 404].includes(await tab.status("/job?name=web-salaries&project=payroll")));

  const reader = await newTab();
  await reader.signIn(await roost("ui --read-only"));
  await reader.sees(/Healthy instances\s+2 of 2/);
  for (const one of [tab, reader]) {
    for (const action of ["job-scale", "job-stop", "job-delete"]) {
      const status = await one.status(`/do/${action}?name=web&project=shop`, { origin: one.origin }, "-d", "intent=run&count=0&confirmation=web");
      assert.equal(status, 403, action);
    }
  }
  assert.equal((await json("--project shop job show web")).healthy, 1);
});
