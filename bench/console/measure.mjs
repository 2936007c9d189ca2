// The measurements of console.sh, on a cluster that has no instances yet.
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { newTab, scenario } from "../../crates/testing/lab/tests/cluster/console/support/browser.mjs";
import { roost, until } from "../../crates/testing/lab/tests/cluster/console/support/cluster.mjs";

const { INSTANCES, MANAGER_PID, ROUNDS } = process.env;
const PAGES = ["/", "/job?name=web", "/jobs", "/containers", "/containers?state=running&q=web", "/containers?usage=cpu", "/container?name=web/1", "/servers"];
const manager = (file) => readFileSync(`/proc/${MANAGER_PID}/${file}`, "utf8");
const resident = () => (manager("status").match(/VmRSS:\s*(\d+)/)[1] / 1024).toFixed(1);
const cpuMilliseconds = () => manager("stat").split(" ").slice(13, 15).reduce((sum, ticks) => sum + ticks * 10, 0);

async function cpuPercent() {
  const before = cpuMilliseconds(), began = Date.now();
  await sleep(6000);
  return Math.round((100 * (cpuMilliseconds() - before)) / (Date.now() - began));
}

/** Returns the load of a page that has the median time to the first paint. The size includes cached files. */
async function paint(tab, path) {
  const loads = [];
  while (loads.length < ROUNDS) {
    await tab.open(path);
    loads.push(await until("the first paint", () => tab.page.evaluate(() => ({
      ms: Math.round(performance.getEntriesByName("first-contentful-paint")[0].startTime),
      response: Math.round(performance.getEntriesByType("navigation").map((load) => load.responseStart - load.requestStart)[0]),
      kB: Math.round(performance.getEntries().reduce((sum, entry) => sum + (entry.encodedBodySize ?? 0), 0) / 1000),
    }))));
  }
  return loads.sort((a, b) => a.ms - b.ms)[loads.length >> 1];
}

async function paintAll(tab, count) {
  await tab.open("/");
  await tab.sees(`${count} of ${count}`, ".figures");
  // The first load of the usage table waits for every agent, which the median would hide.
  const began = Date.now();
  await tab.open("/containers?usage=cpu");
  console.log(`the first load of the usage table with ${count} instances: ${Date.now() - began} ms`);
  const times = {};
  for (const path of PAGES) times[path] = await paint(tab, path);
  return times;
}

async function underLoad(tab) {
  await tab.open("/sign-in");
  const without = await cpuPercent();
  for (const path of PAGES) {
    const { ms, kB } = await paint(tab, path);
    console.log(`${path} during changes: ${ms} ms and ${kB} kB, wanted at most 500 and 300`);
  }
  await tab.open("/sign-in");
  // Hidden tabs hold no stream, so each has its own window.
  for (const path of PAGES) {
    const next = await newTab();
    await next.signIn();
    await next.open(path);
    await next.live();
  }
  console.log(`eight visible tabs: ${(await cpuPercent()) - without} % of a core beyond the ${without} % without them, wanted at most 20`);
}

await scenario(async (tab) => {
  const unused = resident();
  await tab.signIn();
  await tab.live();
  console.log(`manager's memory: ${unused} MiB before the console is used, ${resident()} MiB with a page open`);
  await roost("job add tiny 100 --name web --detach -- old");
  const few = await paintAll(tab, 100);
  await roost(`job scale web ${INSTANCES} --detach`);
  const many = await paintAll(tab, INSTANCES);
  const times = ({ ms, response }) => `${ms} ms (response ${response})`;
  for (const path of PAGES) {
    const ratio = (many[path].ms / few[path].ms).toFixed(2);
    console.log(`${path}: ${times(few[path])} with 100 instances, ${times(many[path])} with ${INSTANCES}, ratio ${ratio}, wanted at most 2`);
  }

  let isDone = false, steps = 0;
  const began = Date.now();
  const change = async () => {
    while (!isDone) await Promise.all([roost(`job scale web ${INSTANCES - (++steps % 2) * 50} --detach`), sleep(500)]);
  };
  await Promise.all([change(), underLoad(tab).finally(() => (isDone = true))]);
  console.log(`instances added or removed each second: ${Math.round((steps * 50_000) / (Date.now() - began))}`);
});
