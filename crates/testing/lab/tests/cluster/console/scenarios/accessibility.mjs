// Every page passes axe in both themes and fits a phone, and the keyboard alone reaches every form's button and scales a job.
import assert from "node:assert/strict";
import { DESKTOP, PHONE, load, scenario } from "../support/browser.mjs";
import { checkEach, json, until } from "../support/cluster.mjs";
import { addExamples } from "../support/examples.mjs";

async function audit(tab) {
  await tab.page.evaluate(load("axe-core").source);
  const found = [];
  for (const theme of ["light", "dark"]) {
    await tab.theme(theme);
    const violations = await tab.page.evaluate(async () => (await window.axe.run({ preload: false, resultTypes: ["violations"] })).violations);
    const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact));
    found.push(...serious.map(({ id, nodes }) => `${theme} ${id}: ${nodes[0].html}\n${nodes[0].failureSummary}`));
  }
  assert(!found.length, found.join("\n"));
}

/** On a phone, the menu replaces the content until it is closed or one of its links is followed. */
async function checkMenu(tab) {
  const shows = async (isOpen) => {
    assert.deepEqual(await tab.all("#menu", "ariaExpanded"), [String(isOpen)]);
    assert.equal(await (await tab.page.$("#sidebar")).isVisible(), isOpen);
    assert.equal(await (await tab.page.$("#main")).isVisible(), !isOpen);
  };
  await tab.page.setViewport(PHONE);
  await tab.open("/jobs");
  await shows(false);
  await tab.tabTo("#menu");
  for (const isOpen of [true, false, true]) {
    await tab.page.keyboard.press("Enter");
    await shows(isOpen);
  }
  await audit(tab);
  await tab.tabTo('#sidebar [href^="/servers"]');
  await tab.enter();
  await tab.sees("Servers", "h1");
  await shows(false);
}

await addExamples();
// The instance of a run is removed a minute after its end, so the crawl must not choose it as its example of a container.
await until("the run's instance is removed", async () => (await json("ls")).every(({ name }) => !name.startsWith("invoices-")), 120);
await scenario(async (tab) => {
  const fits = () => until("no horizontal scrolling", async () => (await tab.all("html", "scrollWidth"))[0] <= PHONE.width, 3);
  await tab.signIn();
  await checkEach([...(await tab.crawl()), "/stack?name=blog", "/stack?name=shop", "/do/stack-apply?name=shop&edit=true", "/sign-in"], async (path) => {
    await tab.page.setViewport(DESKTOP);
    await tab.open(path);
    await audit(tab);
    await tab.page.setViewport(PHONE);
    await fits();
    assert(await tab.page.$$eval(".table", (all) => all.every((one) => one.scrollWidth <= one.clientWidth)), "a table hides columns");
    if (path.startsWith("/do/")) await tab.tabTo("[value=run]");
  });

  await checkMenu(tab);

  await tab.open("/job?name=web");
  await tab.tabTo('[href^="/do/job-scale"]');
  await tab.enter();
  await tab.tabTo("#field-count");
  await tab.page.keyboard.type("2");
  await tab.preview();
  await fits();
  await tab.tabTo("[value=run]");
  await tab.enter();
  await fits();
  await until("two instances", async () => (await json("job show web")).healthy === 2);
});
