// The terminal works in an image without bash, behind a proxy that closes connections after 60 silent seconds.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { scenario } from "../support/browser.mjs";
import { addWeb, start, until } from "../support/cluster.mjs";

writeFileSync("nginx.conf", `daemon off; master_process off; pid nginx.pid; events {}
http {
  access_log off;
  server {
    listen 127.0.0.1:8080;
    location / {
      proxy_pass http://127.0.0.1:7446; proxy_http_version 1.1; proxy_read_timeout 60s; proxy_buffering off;
      proxy_set_header Host $http_host; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;
    }
  }
}`);
start("/usr/sbin/nginx", "-e", "stderr", "-p", process.cwd(), "-c", "nginx.conf");
await addWeb(1);
await scenario(async (tab) => {
  tab.origin = "http://roost.localhost:8080";
  await tab.signIn();
  await tab.open("/container?name=web/1");
  await tab.follow("Terminal");
  const rows = async () => (await tab.all(".xterm-rows > div")).length;
  const size = async (label) => {
    await tab.shell(`echo ${label} $(stty size)`);
    const [, height, width] = (await tab.sees(new RegExp(`${label} (\\d+) (\\d+)`), ".xterm-rows")).map(Number);
    assert.equal(height, await rows());
    return { height, width };
  };
  const before = await size("before");
  await tab.page.setViewport({ width: 1600, height: 1100 });
  await until("more rows", async () => (await rows()) > before.height);
  assert((await size("after")).width > before.width);

  await tab.shell("sh -c 'echo $((6 * 7)) asleep; exec sleep 999'");
  await tab.sees("42 asleep", ".xterm-rows");
  await tab.page.keyboard.down("Control");
  await tab.page.keyboard.press("c");
  await tab.page.keyboard.up("Control");
  await tab.shell("echo status $?");
  await tab.sees("status 130", ".xterm-rows");

  await sleep(90_000);
  await tab.shell("exit 7");
  await tab.sees("exited with code 7", "#terminal-status");
});
