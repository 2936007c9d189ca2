// A page says that it is reconnecting while the manager restarts, and keeps its session and typed text.
import assert from "node:assert/strict";
import { DISCONNECTED, scenario } from "../support/browser.mjs";
import { addWeb, json, stopwatch, until } from "../support/cluster.mjs";

await scenario(async (tab) => {
  await tab.signIn();
  await tab.open("/jobs");
  await tab.live();
  await tab.page.type("#filter-q", "half a wor");
  const states = await tab.record("#connection");
  tab.expected = DISCONNECTED;
  process.kill(Number(process.env.MANAGER_PID), "SIGKILL");
  await until("the notice", async () => (await states()).includes("Reconnecting"));
  await until("the manager", () => json("server list"));
  const sinceReturn = stopwatch();
  await tab.live();
  sinceReturn("live after the manager's return");
  await addWeb(1);
  await tab.sees("web", "tbody");
  assert.deepEqual(await tab.all("#filter-q:focus", "value"), ["half a wor"]);
});
