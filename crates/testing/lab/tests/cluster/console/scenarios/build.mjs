// A form leads to the operation of a real image build. The base image already has HAProxy and a script for apt-get, so no mirror is needed.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { scenario } from "../support/browser.mjs";
import { roost } from "../support/cluster.mjs";

await roost("job add tiny 0 --name web -- /bin/sleep 600");
const [image] = /app\/haproxy:[\w-]+/.exec(await roost("image list -o json"));
await roost(`image tag ${image} installed`);
await roost(`image delete ${image}`);

async function setInstaller(script) {
  mkdirSync("base", { recursive: true });
  writeFileSync("base/apt-get", `#!/bin/sh\n[ $1 = update ] && exec echo Hit:1 local\n${script}\n`, { mode: 0o755 });
  writeFileSync("base/Dockerfile", "FROM installed\nCOPY apt-get /usr/bin/apt-get\n");
  await roost("build -t packages/debian:trixie base");
}

async function begin(tab) {
  await tab.open("/do/balancer-add");
  await tab.fill({ name: "built", backends: "job:web:80", port: "8080" });
  await tab.page.click("[value=run]");
}

await scenario(async (tab) => {
  await tab.signIn();
  await setInstaller("sleep 2; echo E: Unable to locate package haproxy >&2; exit 100");
  await begin(tab);
  await tab.sees(/image of haproxy could not be built[^]*exit code 100/, "main");
  assert.equal((await tab.text("main")).match(/Unable to locate package/g).length, 1);
  assert.doesNotMatch(await roost("lb list"), /built/);

  await setInstaller('for n in $(seq 30); do echo "Unpacking <b>$n"; sleep 0.4; done');
  await begin(tab);
  await tab.sees("Unpacking <b>", "main");

  // The change goes on without the page, and is not started twice.
  const { pathname, search } = new URL(tab.page.url());
  await begin(tab);
  await tab.sees("still building its image", "#result");
  await tab.open(pathname + search);
  await tab.sees("succeeded", "#status");
  await tab.follow("Continue");
  await tab.sees("built", "h1");
  assert((await roost("image list -o json")).includes(image));
});
