// No preview changes anything, and the command beside it describes the same change in a dry run.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { scenario } from "../support/browser.mjs";
import { SERVE, checkEach, execute, roost, until } from "../support/cluster.mjs";
import { PASSPHRASE, addExamples, compose } from "../support/examples.mjs";

const FILE = compose("echo version 3");
const each = (noun, name, verbs) => Object.fromEntries(verbs.split(" ").map((verb) => [`${noun}-${verb}?name=${name}`, {}]));
/** The fields of each form. Where the console words the preview itself, `both` must match it and the command's output. */
const CASES = {
  ...each("job", "web", "restart stop rollback delete"),
  ...each("job", "idle", "start"),
  ...each("job", "slow", "pause"),
  ...each("job", "held", "resume"),
  ...each("job", "invoices", "run"),
  ...each("container", "wiki", "stop restart freeze unfreeze delete"),
  ...each("container", "spare", "start"),
  ...each("container", "spare&snapshot=first", "restore"),
  ...each("server", "s2", "drain cordon undrain uncordon"),
  ...each("backup", "uploads", "run prove delete"),
  ...each("volume", "uploads&server=s1&snapshot=before-upgrade", "restore delete"),
  ...each("user", "alice&role=deployer", "revoke delete"),
  "server-add": { both: /creates? a (join )?token/i },
  "job-add": { name: "new", image: "tiny", count: 2, command: "/bin/sh -c 'sleep 999'" },
  "job-scale?name=web": { count: 8 },
  "job-upgrade?name=web": { memory: "64M" },
  "container-set?name=wiki": { memory: "64M" },
  "autoscaler-set?name=api": { max: 9 },
  "autoscaler-delete?name=api": {},
  "stack-apply": { name: "shop", file: FILE, both: /version 3/ },
  "stack-undo?name=shop": { both: /version 1/ },
  "stack-delete?name=shop": { both: /front/ },
  "stack-purge?name=shop": { both: /media/ },
  "webserver-add": { name: "second", server: "s3" },
  "webserver-delete?name=edge": {},
  "site-add": { host: "api.example.org", backend: "job:api:80" },
  "site-delete?name=www.example.org&webserver=edge": {},
  "balancer-delete?name=entry": {},
  "app-install?app=nginx": { both: /nginx/i },
  "image-delete?name=unused": {},
  "image-prune": { both: /\S/ },
  "volume-add": { name: "new", server: "s1" },
  "volume-snapshot?name=uploads&server=s1": { snapshot: "second", both: /takes? (the )?snapshot (uploads@)?second/i },
  "backup-add": { subject: "volume/media", to: resolve("backups"), passphrase: PASSPHRASE, repeated: PASSPHRASE },
  "backup-restore?name=uploads": { as: "copy" },
  "backup-replace?name=uploads": { path: "logo.png" },
  "database-grant?name=orders": { user: "reports", database: "reports", both: /orders|reports/ },
  "database-password?name=orders&user=shop": {},
  "database-replica?name=orders": { server: "s2" },
  "user-add": { name: "bob" },
  "user-grant?name=alice": { role: "viewer" },
};

/** Returns the last change that a user has committed, and the snapshots, which servers store themselves. */
async function changes() {
  const records = (await roost("audit -o json")).split("\n").map((line) => JSON.parse(line).record);
  const last = records.findLast(({ actor, result }) => result === "committed" && !/^(system|server):/.test(actor));
  assert(last);
  return [last, await roost("volume snapshots uploads -q"), await roost("snapshot list spare -q")];
}

/** Runs a shown command as a shell reads it, with further flags. */
const runWith = (command, flags) => execute("sh", ["-c", command.replace(/^roost/, '"$ROOST"').replace(/ -- |$/, ` ${flags}$&`)]);

async function compare(tab, both) {
  const preview = await tab.preview(), command = await tab.text("#command");
  const { code, output } = await runWith(command, "--dry-run");
  if (output.includes("no flag --dry-run")) {
    console.log(`only parsed, because it has no dry run: ${command}`);
    return assert.match((await runWith(command, "--socket absent.sock")).output, /absent\.sock/, command);
  }
  const context = `${preview}\n$ ${command}\n${output}`;
  assert([0, 2].includes(code) && !/^error:/m.test(output), context);
  if (both) return assert(both.test(preview) && both.test(output), context);
  if (preview.includes("nothing to change")) return assert.equal(code, 0, context);
  for (const line of await tab.all("#result p")) assert(output.replace(/\s+/g, " ").includes(line), context);
}

await addExamples();
for (const name of ["idle", "slow", "held"]) await roost(`job add tiny 1 --name ${name} --health-http 80/ --stop-timeout 0 --`, ...SERVE);
for (const name of ["slow", "held"]) await roost(`job upgrade ${name} --detach --healthy-deadline 30m -- /bin/sleep 9999`);
for (const line of ["job stop idle", "run --name spare tiny /bin/true", "snapshot add spare first", "image tag tiny unused"]) {
  await roost(line);
}
await until("a rollout to pause", () => roost("job pause held").then(() => true));
writeFileSync("stack.yaml", FILE);
await scenario(async (tab) => {
  await tab.signIn();
  let latest = await changes();
  await checkEach(Object.keys(CASES), async (action) => {
    const { both, ...fields } = CASES[action], before = latest;
    await tab.open(`/do/${action}`);
    await tab.fill(fields);
    await compare(tab, both).finally(async () => assert.deepEqual((latest = await changes()), before));
  });
});
