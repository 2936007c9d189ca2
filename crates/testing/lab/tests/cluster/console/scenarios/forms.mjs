// Forms lose no work after a failed deployment.
import assert from "node:assert/strict";
import { scenario } from "../support/browser.mjs";

const BROKEN = "services: {web: {image: tiny, command: [/bin/missing]}}\n";

async function recoverFile(tab) {
  await tab.open("/do/stack-apply");
  await tab.submit({ name: "shop", file: BROKEN });
  await tab.sees("failed", "#status");
  await tab.follow("Stacks", "shop", "Edit");
  await tab.page.click("#sent-file");
  assert.deepEqual(await tab.all("#field-file", "value"), [BROKEN]);
  await tab.open("/do/stack-apply?name=other");
  assert.deepEqual(await tab.all("#sent-file"), []);
  await tab.signIn();
  await tab.follow("Stacks", "shop", "Edit");
  assert.deepEqual(await tab.all("#sent-file"), []);
}

await scenario(async (tab) => {
  await tab.signIn();
  await recoverFile(tab);
});
