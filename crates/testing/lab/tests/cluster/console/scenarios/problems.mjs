// The overview shows crash loops, failed runs, failed backups and lost managers, but no finished task. Reading it is not audited.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { newTab, scenario } from "../support/browser.mjs";
import { addWeb, json, roost, sandbox, until } from "../support/cluster.mjs";

await addWeb(1);
await roost("alert settings --fire-after 0s");
await roost("job add tiny 1 --name import --retries 0 -- /bin/echo done");
await roost("user add vera");
await roost("user grant vera viewer");
await until("the task to finish", async () => (await json("job show import")).completed === 1);
await until("three working managers", async () => (await json("cluster status")).tolerated_failures === 1);
await scenario(async (tab) => {
  await tab.signIn();
  await tab.sees("No problems found", "#status");
  await tab.sees(/Healthy instances\s+1 of 1/);

  await roost("job add tiny 1 --name report --detach --schedule", "* * * * *", "--", "/bin/sh", "-c", "echo no printer; exit 2");
  writeFileSync("passphrase.txt", "a passphrase for this test");
  await roost("run -d --name wiki --server s1 -v uploads:/srv tiny /bin/sleep 600");
  await roost("backup add container/wiki --before /bin/absent --detach --passphrase-file passphrase.txt --to", resolve("backups"));
  await tab.sees(/backup wiki .*failed/);
  await tab.sees("Needs attention", "#status");

  const viewer = await newTab();
  await viewer.open("/sign-in");
  await viewer.page.type("#token", await roost("token create --user vera"));
  await viewer.enter();
  await roost("job add tiny 1 --name crasher --detach -- /bin/sh -c", "echo no database; sleep 2; exit 1");
  await tab.open("/job?name=crasher");
  await tab.sees("failing", "#status");
  await viewer.sees("crasher", ".notice");
  const list = await newTab();
  await list.signIn();
  await list.open("/jobs?q=crasher");
  for (let second = 0; second < 30; second++) {
    assert.match(await viewer.text(".notice"), /crasher/, `the problem is missing after ${second} s`);
    assert.match(await tab.text("#status"), /failing/, `the job is not failing after ${second} s`);
    assert.match(await list.text("table"), /failing/, `the list hides the failure after ${second} s`);
    assert.doesNotMatch(await list.text("table"), /\b1 of 1\s+1\b/, "the list counts the instance as healthy");
    assert.doesNotMatch(await viewer.text(".notice"), /crasher has 1 of 1/);
    assert.doesNotMatch(String(await tab.all("main", "textContent")), /Terminal/, "the buttons move between crashes");
    await sleep(1000);
  }
  await viewer.sees(/the latest run of report failed[^]*no printer/);
  await viewer.sees(/backup wiki .*failed/);
  assert.doesNotMatch(await viewer.text(".notice"), /import|Not checked/);
  const records = (await roost("audit -o json")).split("\n").map((line) => JSON.parse(line).record);
  assert.deepEqual(records.filter(({ user }) => user === "vera").map(({ verb }) => verb), ["identify", "sign-in"]);

  await tab.open("/");
  await sandbox("kill", "s3");
  await tab.sees(/server s3 is lost[^]*(The alert fired|Cause: )/);
});
