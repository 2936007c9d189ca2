// The log viewer stays small and keeps its position under 20,000 lines a second, and searches lines that it has not loaded.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { scenario } from "../support/browser.mjs";
import { roost, serverDir, stopwatch, until } from "../support/cluster.mjs";

const SCRIPT = `echo the first line; seq 5000
for part in 1 2; do
  until test -e /tmp/$part; do sleep 0.1; done
  for i in $(seq 100); do seq 2000; sleep 0.1; done
  echo end of part $part
done
sleep 999`;

await roost("run -d --name busy tiny /bin/sh -c", SCRIPT);
await scenario(async (tab) => {
  await tab.signIn();
  await tab.open("/logs?name=busy");
  await tab.sees(/ 5000$/, "#log > :last-child");
  assert.doesNotMatch(await tab.text("#log"), /the first line/);
  // Overwrites the time of the first line, to make it an hour old.
  writeFileSync(`${serverDir("s1")}/lib/pod-logs/1/main.log`, `{"t":${Date.now() - 3_600_000}`, { flag: "r+" });
  await tab.page.type("#filter-q", "first line");
  await tab.enter();
  await tab.sees("the first line", "#log");
  await tab.counts(1, "#log > *");

  await tab.open("/logs?name=busy");
  let heap = 0;
  const measureUntil = (wanted, selector) => until(wanted, async () => {
    heap = Math.max(heap, (await tab.page.metrics()).JSHeapUsedSize);
    return wanted.test(await tab.text(selector));
  }, 120);
  const sinceStart = stopwatch();
  await roost("exec busy -- /bin/touch /tmp/1");
  await measureUntil(/end of part 1/, "#log > :last-child");
  sinceStart("200,000 lines, written in 10 s, are shown");

  await tab.page.$eval("#log", (view) => (view.scrollTop -= 500));
  await tab.sees("Follow", "#log-follow");
  const view = async () => [await tab.all("#log", "scrollTop"), await tab.text("#log")], before = await view();
  await roost("exec busy -- /bin/touch /tmp/2");
  await measureUntil(/200,001 new lines/, "#log-follow");
  assert.deepEqual(await view(), before);
  await tab.page.click("#log-follow");
  await tab.sees("end of part 2", "#log > :last-child");
  console.log(`largest heap: ${Math.round(heap / 1e6)} MB`);
  assert(heap < 150e6);
});
