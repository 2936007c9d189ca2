// The overview shows expiring certificates and broken databases, links to their owners, and drops each alert after the repair.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { scenario } from "../support/browser.mjs";
import { SERVE, execute, roost, sandbox, until } from "../support/cluster.mjs";

const DAY = 86_400;
const CA = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nrand_serial=yes\npolicy=any\ncopy_extensions=copy\n[any]\ncommonName=supplied\n";

async function succeed(program, ...args) {
  const { code, output } = await execute(program, args);
  assert.equal(code, 0, output);
}

/** Writes a self-signed certificate, and returns the flags that use it. Only `openssl ca` can make one that lasts less than a day. */
async function certificate(host, seconds) {
  const end = new Date(Date.now() + seconds * 1000).toISOString().replace(/[-:T]|\.\d+/g, "");
  writeFileSync("ca.conf", CA);
  writeFileSync("index", "");
  for (const line of [
    `req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout own.key -out own.csr -subj /CN=${host} -addext subjectAltName=DNS:${host}`,
    `ca -config ca.conf -batch -selfsign -notext -md sha256 -outdir . -keyfile own.key -in own.csr -out own.crt -enddate ${end}`,
  ]) await succeed("openssl", ...line.split(" "));
  return "-c own.crt -k own.key";
}

const sql = (statement) => succeed("sh", "-c", 'echo "$0" | "$ROOST" db shell orders', statement);

async function followAlert(tab, title, path) {
  await tab.sees(title, ".notice", 180);
  const links = await tab.page.$$eval(".notice", (all) => all.map((one) => [one.innerText, one.querySelector("a")?.getAttribute("href")]));
  assert.equal(links.find(([text]) => text.includes(title))[1], path);
  await tab.open(path);
  const text = await tab.text();
  await tab.open("/");
  return text;
}

async function certificates(tab) {
  await roost(`db set orders ${await certificate("orders.internal", 3 * DAY)}`);
  await followAlert(tab, "orders.internal expires soon", "/database?name=orders");
  await roost(`lb add nginx s2 -n entry -u lb.example.org -b job:web:80 ${await certificate("lb.example.org", 3 * DAY)}`);
  await followAlert(tab, "lb.example.org expires soon", "/balancer?name=entry");

  const publish = async (host, seconds) => roost(`site add edge ${host} job:web:80 --replace ${await certificate(host, seconds)}`);
  await publish("www.example.org", 10);
  assert.match(await followAlert(tab, "www.example.org has expired", "/site?name=www.example.org"), /expired/);
  await tab.sees("Needs attention", "#status");
  for (const host of ["a.example.org", "b.example.org"]) await publish(host, 3 * DAY);
  await tab.sees("Not shown: 2 more");

  for (const host of ["a.example.org", "b.example.org", "www.example.org"]) await publish(host, 90 * DAY);
  await roost(`db set orders ${await certificate("orders.internal", 90 * DAY)}`);
  await roost("lb delete entry");
  await tab.sees("No problems found", "#status");
}

async function databases(tab) {
  await sql("select format('alter role %I nologin', usename), format('select pg_terminate_backend(%s)', pid) from pg_stat_replication \\gexec");
  assert.match(await followAlert(tab, "the replica of database orders is behind", "/database?name=orders"), /Connection check/);
  await tab.sees("receives nothing", ".notice");
  await sandbox("kill", "s2");
  await followAlert(tab, "database orders is down, because server s2 is lost", "/do/database-promote?name=orders");
  await tab.sees("Outage", "#status");
  assert.equal(await tab.mainAction(), "Promote replica");
  assert.equal((await tab.all(".notice", "innerText")).filter((text) => /orders|s2/.test(text)).length, 1);
  await tab.screenshots("lost-database");
  await roost("db promote orders");
  await until("the alert to end", async () => !(await tab.text()).includes("database orders is down"));
}

await roost("alert settings --fire-after 0s --resolve-after 0s");
await roost("job add tiny 1 --name web --", ...SERVE);
await roost("webserver add s1 --name edge");
await scenario(async (tab) => {
  await tab.signIn();
  let isCreated = false;
  roost("db add postgresql s2 shop orders --name orders --replica s1").then(() => (isCreated = true));
  while (!isCreated) {
    await tab.open("/");
    assert.doesNotMatch(await tab.text(), /has no working/, "a database that is starting is not broken");
    await sleep(200);
  }
  await tab.sees("No problems found", "#status");
  await certificates(tab);
  await databases(tab);
});
