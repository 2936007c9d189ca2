// A form follows a real image build. The base image already has HAProxy and a script for apt-get, so no mirror is needed.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { scenario } from "../support/browser.mjs";
import { roost } from "../support/cluster.mjs";

await roost("job add tiny 0 --name web -- /bin/sleep 600");
const [image] = /app\/haproxy:\w+/.exec(await roost("image list -o json"));
await roost(`image tag ${image} installed`);
await roost(`image delete ${image}`);

async function setInstaller(script) {
  mkdirSync("base", { recursive: true });
  writeFileSync("base/apt-get", `#!/bin/sh\n[ $1 = update ] && exec echo Hit:1 local\n${script}\n`, { mode: 0o755 });
  writeFileSync("base/Dockerfile", "FROM installed\nCOPY apt-get /usr/bin/apt-get\n");
  await roost("build -t packages/debian:bookworm base");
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
  await tab.sees(/Building an image[^]*Hit:1/, "#result");
  await tab.sees(/image of haproxy could not be built[^]*exit code 100/, "#result");
  assert.equal((await tab.text("#result")).match(/Unable to locate package/g).length, 1);

  await setInstaller('for n in $(seq 30); do echo "Unpacking <b>$n"; sleep 0.4; done');
  await tab.page.click("[value=run]");
  await tab.sees("Unpacking <b>2", "#result");

  // Leaving abandons the change, but not the build.
  await tab.open("/balancers");
  assert.doesNotMatch(await roost("lb list"), /built/);
  await begin(tab);
  await tab.sees("waiting for an earlier build", "#result");
  await tab.sees("built", "h1");
  assert((await roost("image list -o json")).includes(image));
});
