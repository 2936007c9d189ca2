// A link signs in once, and an open page follows a job that is scaled.
import assert from "node:assert/strict";
import { newTab, scenario } from "../support/browser.mjs";
import { addWeb, json, roost, stopwatch } from "../support/cluster.mjs";

await addWeb(6);
await scenario(async (tab) => {
  const link = await roost("ui"), sinceLink = stopwatch();
  await tab.signIn(link);
  await tab.counts(3, ".tile");
  await tab.counts(6, ".tile .mark.good");
  sinceLink("the overview after opening the link");
  await tab.live();
  const updates = await tab.record("main");

  const second = await newTab();
  second.expected = /status of 40[13]/;
  await second.page.goto(link);
  await second.sees(/\S/, "#message.bad");
  assert.deepEqual(await second.page.cookies(), []);

  await second.signIn();
  second.expected = undefined;
  await second.open("/job?name=web");
  await second.follow("Scale");
  await second.fill({ count: 5 });
  await second.sees("roost job scale web 5", "#command");
  const sinceScale = stopwatch();
  await second.submit();
  await tab.sees("5 of 5", ".figures");
  sinceScale("five healthy instances after scaling");
  assert((await updates()).length);
  const job = await json("job show web");
  assert.deepEqual([job.count, job.healthy], [5, 5]);
});
