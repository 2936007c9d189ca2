// Forms and live pages cope with ended sessions, other users, repeated clicks, the Back button and lists that change.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { roost, until } from "../support/cluster.mjs";
import { situations } from "../support/situations.mjs";

const stack = (value) => `services: {app: {image: tiny, command: [sleep, "9999"], stop_grace_period: 0s, environment: {A: "${value}"}}}`;
const addJob = (name, count = 0) => roost(`job add tiny ${count} --name ${name} --stop-timeout 0 -- sleep 9999`);
const VALUE = `pa$$word=$HOME 'self' "é" #+%20&\\n`;

await situations({
  async "a file outlasts its session"(tab) {
    await tab.open("/do/stack-apply");
    tab.expected = /status of 403/;
    await tab.fill({ name: "late", file: stack(1) });
    await tab.page.evaluate(() => fetch("/sign-out", { method: "POST" }));
    await tab.page.click("[value=run]");
    await tab.sees("sign in", "#result");
    const code = new URL(await roost("ui")).hash, other = await tab.page.browserContext().newPage();
    await other.goto(`${tab.origin}/sign-in${code}`);
    await other.waitForSelector("#sidebar");
    await other.close();
    await tab.submit();
    await tab.sees("succeeded", "#status");
  },

  async "an edited file is not left without a question"(tab) {
    await tab.open("/do/stack-apply");
    await tab.page.type("#field-file", "services:");
    tab.page.removeAllListeners("dialog");
    let wasAsked = false;
    tab.page.on("dialog", (dialog) => dialog.dismiss().then(() => (wasAsked = true)));
    await tab.page.click('#sidebar [href="/jobs"]');
    await until("the question", () => wasAsked);
    assert.deepEqual(await tab.all("#field-file", "value"), ["services:"]);
    await tab.submit({ name: "asked", file: stack(1) });
  },

  async "an edit does not overwrite another user's"(tab) {
    for (const value of [1, 2]) {
      writeFileSync("shared.yaml", stack(value));
      await roost("apply -f shared.yaml --stack shared");
      if (value === 1) await tab.open("/do/stack-apply?name=shared&edit=true");
    }
    await tab.fill({ file: stack(3) });
    await tab.page.click("[value=run]");
    await tab.sees(/changed meanwhile.*reload this page/is, "#result");
    assert.deepEqual(await tab.all("#field-file", "value"), [stack(3)]);
  },

  async "repeated clicks make one change"(tab) {
    let runs = 0;
    tab.page.on("request", (request) => (runs += Number(/intent=run/.test(request.postData()))));
    await tab.open("/do/volume-add");
    await tab.fill({ name: "once" });
    await tab.page.emulateNetworkConditions({ download: -1, upload: -1, latency: 300 });
    await Promise.all([tab.page.waitForNavigation(), tab.page.$eval("[value=run]", (button) => setInterval(() => button.click(), 50))]);
    assert.equal(runs, 1);

    // This form shows its result in place.
    await tab.open("/do/server-add");
    await tab.page.click("[value=run]");
    await tab.sees("Done", "#result");
    await tab.page.click("[value=run]", { clickCount: 2 });
    await tab.page.click("[value=preview]");
    await tab.sees("Preview", "#result");
    assert.equal(runs, 2);
  },

  async "a change continues when its tab is closed"(tab) {
    // The stop lasts until the tab is closed. Chromium can hang if a window closes while its page goes on to the result.
    mkdirSync("slow");
    const script = "trap 'echo stopping; until rm /slow/go; do sleep 1; done 2>&-; exit' TERM; echo started; while :; do sleep 1; done";
    await roost(`run -d --name slow --stop-timeout 120 -v ${process.cwd()}/slow:/slow tiny /bin/sh -c`, script);
    await tab.open("/do/container-restart?name=slow");
    await tab.page.click("[value=run]");
    await until("the signal", async () => (await roost("logs slow")).includes("stopping"));
    await tab.page.browserContext().close();
    writeFileSync("slow/go", "");
    await until("the start", async () => /stopping.*started/s.test(await roost("logs slow")));
  },

  async "values reach the container unchanged"(tab) {
    await tab.open("/do/job-add");
    await tab.submit({ name: "values", image: "tiny", command: "sleep 9999", env: `A=${VALUE}\nB=2` });
    await tab.open("/do/stack-apply");
    await tab.submit({ name: "values", file: stack("${V}"), variables: `V='${VALUE.replaceAll("'", "\\'")}'` });
    await tab.sees("succeeded", "#status");
    await tab.open("/do/stack-apply?name=values&edit=true");
    assert.match(await tab.preview(), /No object would change/);
    await tab.open("/containers?q=values");
    await tab.counts(2, "tbody tr");
    for (const name of await tab.all('tbody [href^="/container?"]')) assert.equal(await roost(`exec ${name} -- sh -c`, 'echo "$A"'), VALUE);
  },

  async "Back shows the filter of its list, and is live"(tab) {
    await tab.open("/jobs?q=back");
    await tab.live();
    await tab.page.type("#filter-q", "other");
    await tab.enter();
    await tab.page.goBack();
    await addJob("back");
    await tab.sees("back", "tbody");
    assert.deepEqual(await tab.all("#filter-q", "value"), ["back"]);
  },

  async "updates keep selected text"(tab) {
    await addJob("row-b");
    await tab.open("/jobs?q=row-");
    await tab.live();
    await tab.page.$eval("tbody a", (link) => getSelection().selectAllChildren(link));
    await Promise.all([addJob("row-a"), roost("job scale row-b 1")]);
    await tab.sees(/row-a|Paused/, "body");
    assert.equal(await tab.page.evaluate(() => String(getSelection())), "row-b");
    await tab.page.click("h1");
    await tab.sees("row-a", "tbody");
    await tab.live();
  },

  async "a click opens the link on which it began"(tab) {
    await addJob("aim-b");
    await tab.open("/jobs?q=aim-");
    await tab.live();
    await tab.page.hover("tbody a");
    await tab.page.mouse.down();
    await addJob("aim-a");
    await tab.sees(/aim-a|Paused/, "body");
    await tab.page.mouse.up();
    await tab.sees("aim-b", "h1");
  },

  async "numbers are in order, and updates keep the scroll position"(tab) {
    await addJob("many", 11);
    await tab.page.setViewport({ width: 700, height: 400 });
    await tab.open("/containers?q=many");
    assert.deepEqual(await tab.all('tbody [href^="/container?"]'), Array.from({ length: 11 }, (_, index) => `many/${index + 1}`));
    await tab.page.evaluate(() => scrollTo(0, 200));
    await roost("job scale many 12");
    await tab.sees("many/12");
    assert.equal(await tab.page.evaluate(() => scrollY), 200);
    await roost("job scale many 0");
  },

  async "a page says that its object is deleted"(tab) {
    await addJob("gone");
    await tab.open("/job?name=gone");
    await tab.live();
    await roost("job rm gone");
    await tab.sees(/not found/i);
    assert.deepEqual(await tab.all('main [href^="/do/"]'), []);
    await addJob("gone");
    await tab.sees("Scale");
    await tab.open("/jobs?page=2");
    await tab.follow("Previous");
    await tab.sees("gone", "tbody");
  },
});
