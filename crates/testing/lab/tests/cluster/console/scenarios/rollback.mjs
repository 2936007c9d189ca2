// A failing upgrade shows its progress, the restored revision, the failed check and the last log lines.
import { scenario } from "../support/browser.mjs";
import { addWeb, roost } from "../support/cluster.mjs";

await addWeb(2);
await scenario(async (tab) => {
  await tab.signIn();
  await tab.open("/job?name=web");
  await tab.live();
  // The page also shows the command, so the log line differs from it.
  await roost("job upgrade web --detach --healthy-deadline 8s -- /bin/sh -c", "echo table $((6 * 7)) is missing; sleep 999");
  await tab.sees("Upgrading from revision 1 to 2");
  await tab.counts(1, ".progress");
  await tab.sees("Revision 2 failed, and revision 1 was restored");
  await tab.sees(/refused/i, ".notice");
  await tab.sees("table 42 is missing", ".notice");
});
