// A new user deploys, publishes, repairs and restores an application by following links. Commands only check the results.
import assert from "node:assert/strict";
import { resolve } from "node:path";
import { scenario } from "../support/browser.mjs";
import { sandbox, until } from "../support/cluster.mjs";
import { PASSPHRASE, compose } from "../support/examples.mjs";

const HOST = "shop.example.org";
const CURL = `curl -fsSk -m 5 --noproxy * --resolve ${HOST}:443:10.200.0.1 https://${HOST}/`;
const fetchSite = () => sandbox("enter", "outside", "--", ...CURL.split(" "));
const serves = (text) => until(`the site to serve ${text}`, async () => (await fetchSite()) === text);

await scenario(async (tab) => {
  const finish = async (fields, state = "succeeded") => {
    await tab.submit(fields);
    await tab.sees(state, "#status", 180);
  };
  const inShell = async (line, answer) => {
    await tab.follow("Containers");
    await tab.follow((await tab.sees(/\S*front\S*/, 'tbody [href^="/container?"]'))[0], "Terminal");
    await tab.shell(line);
    await tab.sees(answer, ".xterm-rows");
  };
  await tab.signIn();
  await tab.follow("Deploy a file");
  await tab.fill({ name: "shop", file: compose("echo one >/www/index.html") });
  assert.match(await tab.preview(), /create job/);
  await finish();

  await tab.follow("Stacks", "shop", "Publish");
  await tab.sees("create a web server", "h1");
  await tab.submit();
  await tab.submit({ host: HOST, backend: `${await tab.all("#field-backend", "value")}:80` });
  await serves("one");
  await tab.follow("Jobs");
  await tab.follow((await tab.sees(/\S*front\S*/, 'tbody [href^="/job?"]'))[0]);
  await tab.page.click("#more summary");
  await tab.sees("Publish");
  await tab.follow("Terminal");
  await tab.shell("echo $((6 * 7))x");
  await tab.sees("42x", ".xterm-rows");

  // Roost undoes a version that crashes. The user undoes one that runs but is wrong.
  await tab.follow("Stacks", "shop", "Edit");
  await finish({ file: compose("cat /etc/shop.conf || exit 3") }, "failed");
  await tab.follow("Stacks", "shop");
  await tab.sees("can't open '/etc/shop.conf'", ".notice");
  await tab.follow("Edit");
  await finish({ file: compose("echo wrong >/www/index.html") });
  await serves("wrong");
  await tab.follow("Stacks", "shop", "Roll back");
  await finish();
  await serves("one");

  await inShell("echo $((6 * 7)) orders >/srv/orders; cat /srv/orders", "42 orders");
  await tab.follow("Backups", "Create a backup");
  await finish({ subject: "volume/media", to: resolve("backups"), passphrase: PASSPHRASE, repeated: PASSPHRASE }, "proven");
  await inShell("rm /srv/orders; cat /srv/orders", "No such file");
  await tab.follow("Backups", "media", "Restore in place");
  await tab.sees("First stop whatever uses the data");
  await finish({ path: "orders", confirmation: "media" });
  await inShell("cat /srv/orders", "42 orders");
});
