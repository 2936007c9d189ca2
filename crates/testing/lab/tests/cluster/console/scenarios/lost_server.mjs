// The overview shows a lost server and its replaced instances, and announces the loss once.
import assert from "node:assert/strict";
import { scenario } from "../support/browser.mjs";
import { addWeb, sandbox, stopwatch } from "../support/cluster.mjs";

// Tiles are in the order in which the servers joined, which varies.
const KILLED = ':has([href="/server?name=s3"])';

await addWeb(6);
await scenario(async (tab) => {
  await tab.signIn();
  await tab.live();
  const announcements = await tab.record("#announcer"), sinceKill = stopwatch();
  await sandbox("kill", "s3");
  await tab.sees("lost", `.tile${KILLED} .badge`);
  sinceKill("the loss is shown");
  await tab.counts(6, `.tile:not(${KILLED}) .mark.good`);
  sinceKill("the replacements are shown");
  assert.deepEqual(await announcements(), ["Overview: 1 server is lost"]);
});
