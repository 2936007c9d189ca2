// A page on another manager stays live when the leader is killed.
import assert from "node:assert/strict";
import { scenario } from "../support/browser.mjs";
import { addWeb, json, roost, sandbox, serverDir, stopwatch, until } from "../support/cluster.mjs";

await addWeb(3);
await until("three working managers", async () => (await json("cluster status")).tolerated_failures === 1);
const { leader } = await json("cluster status");
process.env.ROOST_SOCKET = `${serverDir(leader === "s2" ? "s3" : "s2")}/run/roost/api.sock`;
await scenario(async (tab) => {
  await tab.signIn();
  await tab.live();
  const states = await tab.record("#connection"), sinceKill = stopwatch();
  await sandbox("kill", leader);
  await tab.sees("1 server is lost", "#status");
  sinceKill("the loss of the leader is shown");
  await roost("job scale web 4 --detach");
  await tab.counts(4, ".tile .mark.good");
  await tab.live();
  assert.doesNotMatch((await states()).join(), /Reconnecting|Signed out/);
});
