// A deployer creates an application from git, changes a variable, finds last night's peak and rolls back. Commands only prepare and check.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { newTab, scenario } from "../support/browser.mjs";
import { execute, json, roost, sandbox, serverDir, start, until } from "../support/cluster.mjs";

const HOST = "store.test", MIB = 1 << 20;
/** The length of a step in a day's history, and the number of files in which an agent keeps such steps. */
const STEP_MS = 300_000, STEP_FILES = 577;
const outside = (line) => sandbox("enter", "outside", "--", ...line.split(" "));
const fetchPage = () => outside(`curl -fsS -m 5 --noproxy * -H Host:${HOST} http://10.200.0.1/cgi-bin/page`);
const serves = (text) => until(`the site to serve ${text}`, async () => (await fetchPage()) === text);

async function commit(files) {
  mkdirSync("store", { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(`store/${name}`, text);
  for (const line of ["init -q -b main", "add .", "-c user.name=test -c user.email=test@example.org commit -qm change"]) {
    const { code, output } = await execute("git", ["-C", "store", ...line.split(" ")]);
    assert.equal(code, 0, output);
  }
}

/** Serves the repository from the sandbox's outside machine, and returns its URL. */
async function serveRepository() {
  mkdirSync("www/cgi-bin", { recursive: true });
  writeFileSync("www/cgi-bin/git", `#!/bin/sh\nGIT_PROJECT_ROOT=${resolve(".")} GIT_HTTP_EXPORT_ALL=1 exec /usr/bin/git http-backend\n`, { mode: 0o755 });
  const [address] = /10\.200\.\d+\.\d+/.exec(await outside("ip -4 -o address"));
  start(process.env.ROOST, "sandbox", "enter", "--name", process.env.SANDBOX, "outside", "--", "sh", "-c", 'exec busybox httpd -f -p 8099 -h "$0" 2>&1', resolve("www"));
  return `http://${address}:8099/cgi-bin/git/store/.git`;
}

/** Writes 20 hours of the job's history into the agent's files, with a short memory peak nine hours ago. Returns its time. */
async function plantNight() {
  const key = `job/0p${(await json("project show shop")).id.toString(16).padStart(6, "0")}--store`;
  const now = Math.floor(Date.now() / STEP_MS), peak = now - 108, directory = `${serverDir("s1")}/lib/agent/history`;
  mkdirSync(directory, { recursive: true });
  for (let number = now - 240; number < now - 3; number++) {
    const mean = (90 + 20 * Math.sin(number / 20)) * MIB, cells = [[0, 0], [30, 0.2], [mean * 300, number === peak ? 700 * MIB : mean * 1.2]];
    const head = JSON.stringify({ number, seconds: 300, is_incomplete: false, rows: {} });
    writeFileSync(`${directory}/300s-${number % STEP_FILES}`, `${head}\n${key} ${JSON.stringify({ m: 31, c: cells })}\nend\n`);
  }
  return new Date(peak * STEP_MS).toISOString().slice(0, 16).replace("T", " ");
}

async function create(tab, url) {
  await tab.follow("Applications", "Create an application");
  await tab.fill({ name: "store", follow: url, branch: "mian", url: `http://${HOST}`, env: "GREETING=hello\nAPI_TOKEN=sesame" });
  assert.match(await tab.preview(), /\+ create application store[^]*API_TOKEN=\(hidden\)\n\+ +GREETING=hello/);
  await tab.screenshots("application-add");
  await tab.submit();
  await tab.sees("it has no branch mian", ".notice");
  await tab.follow("Try again");
  await tab.submit({ branch: "" });
  await tab.sees(/Deploying from git failed[^]*can't open '\/absent'/, ".notice", 180);
  await tab.screenshots("application-failed");
  await commit({ Dockerfile: "FROM tiny\nCOPY --chmod=755 page /www/cgi-bin/page\nSTOPSIGNAL SIGKILL\nUSER user\n" });
  await tab.follow("Try again");
  await tab.submit();
  await tab.sees("healthy", "#status", 180);
  await serves("hello sesame");
  await tab.sees(/http:\/\/store.test[^]*store-worker[^]*GREETING\s+hello/);
  await tab.sees("listening", ".log-lines .c2");
  assert.doesNotMatch(await tab.page.content(), /sesame/);
}

await commit({
  Dockerfile: "FROM tiny\nRUN cat /absent\n",
  Procfile: "web: echo -e '\\033[32mlistening\\033[0m'; exec httpd -f -p $PORT -h /www\nworker: exec sleep 9999\n",
  page: '#!/bin/sh\necho Content-Type: text/plain; echo; echo "$GREETING $API_TOKEN"\n',
});
for (const line of [
  "image share tiny", "webserver add s1 --name edge", `project add shop --host edge=${HOST}`,
  "user add dev", "user grant dev deployer --project shop", "user add guest", "user grant guest viewer --project shop",
]) await roost(line);

await scenario(async (tab) => {
  const url = await serveRepository(), reaches = async (revision, page) => {
    await tab.sees(new RegExp(`${revision} \\(current\\)\\s+applied`), "main", 180);
    await tab.sees("healthy", "#status", 180);
    await serves(page);
  };
  await tab.signInWith(await roost("token create --user dev"));
  await create(tab, url);

  await tab.sees(/Revisions[^]*[0-9a-f]{12}\s*change[^]*Build logs[^]*the build succeeded[^]*Usage/);
  assert.equal(await tab.mainAction(), "Change variables");
  await tab.follow("Change variables");
  await tab.fill({ GREETING: "goodbye" }, "value");
  assert.match(await tab.preview(), /- +env.GREETING: hello\n\+ +env.GREETING: goodbye/);
  await tab.screenshots("application-variables");
  await tab.submit();
  await reaches(2, "goodbye sesame");

  const time = await plantNight();
  await tab.follow("1 hour");
  await tab.sees("Peak", ".charts");
  assert.doesNotMatch(await tab.text(".charts"), /700 MiB/);
  await tab.follow("24 hours");
  await tab.sees(`Peak 700 MiB at ${time} UTC`, ".charts");
  assert.match(String(await tab.all(".chart .deployment", "textContent")), /revision 2/);
  await tab.screenshots("application");

  await tab.follow("Roll back");
  assert.match(await tab.preview(), /\+ +env.GREETING: hello/);
  await tab.submit();
  await tab.follow("Applications", "store");
  await reaches(3, "hello sesame");

  await tab.follow("Applications", "Create an application");
  await tab.fill({ name: "store", follow: url });
  await tab.page.click("[value=run]");
  await tab.sees("there is a stack store already", "#result");

  // A later commit keeps the site and the variables.
  await commit({ page: '#!/bin/sh\necho Content-Type: text/plain; echo; echo "$GREETING again $API_TOKEN"\n' });
  await tab.follow("Applications", "store");
  await reaches(4, "hello again sesame");

  const instances = async () => (await json("--project shop job show store")).instances.map(({ id }) => id), before = await instances();
  await tab.follow("Redeploy");
  await tab.submit();
  await until("new instances", async () => (await instances()).every((id) => !before.includes(id)));
  await serves("hello again sesame");

  const viewer = await newTab();
  await viewer.signInWith(await roost("token create --user guest"));
  await viewer.follow("Applications", "store");
  await viewer.sees(/GREETING\s+\(hidden\)/);
  assert.deepEqual(await viewer.all('[href^="/do/"], [href^="/terminal"]'), []);
});
