// From another machine, the exposed console works over verified TLS, directly and behind a proxy. Containers cannot reach it.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { newTab, scenario } from "../support/browser.mjs";
import { SERVE, addWeb, checkEach, execute, roost, start, until } from "../support/cluster.mjs";

const NAME = "console.localhost", REFUSED = 7;
const curl = (url) => execute("curl", ["--noproxy", "*", "--max-time", "5", "--cacert", "ca.crt", "-sf", url]);
async function run(program, line) {
  const { code, output } = await execute(program, line.split(" "));
  assert.equal(code, 0, output);
  return output;
}

await addWeb(1);
const ca = await roost("context ca"), printed = await run(process.env.ROOST, "ui --expose");
const { origin, hostname } = new URL(printed.split("\n")[0]);
assert(printed.includes(new X509Certificate(ca).fingerprint256.replaceAll(":", "").toLowerCase()), printed);
writeFileSync("ca.crt", ca);
await run("openssl", `req -x509 -newkey rsa:2048 -nodes -subj /CN=proxy -addext subjectAltName=DNS:${NAME} -keyout proxy.key -out proxy.crt`);
// Chromium reads its trusted certificates from the home directory.
process.env.HOME = process.cwd();
mkdirSync(".pki/nssdb", { recursive: true });
for (const name of ["ca", "proxy"]) await run("packages/usr/bin/certutil", `-d sql:.pki/nssdb -A -t C,, -n ${name} -i ${name}.crt`);
writeFileSync("nginx.conf", `daemon off; master_process off; pid nginx.pid; events {}
http {
  access_log off;
  server {
    listen 127.0.0.1:443 ssl; ssl_certificate proxy.crt; ssl_certificate_key proxy.key;
    location / {
      proxy_pass ${origin}; proxy_http_version 1.1;
      proxy_ssl_protocols TLSv1.3; proxy_ssl_verify on; proxy_ssl_trusted_certificate ca.crt; proxy_ssl_name ${NAME};
      proxy_set_header Host $http_host; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;
    }
  }
}`);
start("/usr/sbin/nginx", "-e", "stderr", "-p", process.cwd(), "-c", "nginx.conf");

async function useConsole(tab, address) {
  tab.origin = address;
  await tab.signIn();
  await tab.live();
  const cookies = (await tab.page.cookies()).map(({ name, secure, httpOnly, sameSite }) => [name, secure, httpOnly, sameSite]);
  assert.deepEqual(cookies, [["__Host-roost", true, true, "Strict"]]);
  await tab.open("/container?name=web/1");
  await tab.follow("Terminal");
  await tab.shell("echo $((6 * 7)) answers");
  await tab.sees("42 answers", ".xterm-rows");
}

const steps = {
  async "HTTP/2 and the terminal"(tab) {
    await until("the listener", async () => (await curl(`${origin}/sign-in`)).code === 0);
    await useConsole(tab, origin);
    assert.equal(await tab.page.evaluate(() => performance.getEntriesByType("navigation")[0].nextHopProtocol), "h2");
  },

  async "eight live tabs"(tab) {
    const tabs = [];
    while (tabs.length < 8) {
      const one = Object.assign(new tab.constructor(await tab.page.browserContext().newPage()), { origin });
      // A hidden tab would close its stream.
      await (await one.page.createCDPSession()).send("Emulation.setFocusEmulationEnabled", { enabled: true });
      await one.open("/");
      await one.live();
      tabs.push(one);
    }
    await roost("job scale web 2");
    for (const one of tabs) await one.sees("2 of 2");
    for (const one of tabs) await one.page.close();
  },

  async "a proxy's name"(tab) {
    const status = () => tab.status("/sign-in", { host: NAME }, "--cacert", "ca.crt");
    assert.equal(await status(), 403);
    await roost(`ui --host ${NAME}`);
    const proxied = await newTab();
    await useConsole(proxied, `https://${NAME}`);
    proxied.expected = /status of 403/;
    await proxied.page.click("#sign-out");
    await proxied.sees("Sign in", "h1");
    assert.deepEqual(await proxied.page.cookies(), []);
    await roost("ui --host", "");
    assert.equal(await status(), 403);
  },

  async "containers"() {
    await checkEach(["s1", "s2"], async (server) => {
      await roost(`run -d --name on-${server} --server ${server} --stop-timeout 0 tiny`, ...SERVE);
      const connects = async (port) => (await execute(process.env.ROOST, `exec on-${server} -- nc -w 3 ${hostname} ${port} -e true`.split(" "))).code === 0;
      assert(await connects(7445), "the container cannot reach the registry");
      assert(!(await connects(7446)), "the container reaches the console");
    });
  },

  async "closing and opening again"(tab) {
    const watcher = Object.assign(await newTab(), { origin, expected: /net::ERR_|Failed to fetch|network error/ });
    await watcher.signIn();
    await watcher.live();
    const connected = await tab.text("#terminal-status");
    assert.match(await roost("ui --no-expose"), /^http:\/\/roost.localhost:7446\//);
    await until("a closed port", async () => (await curl(origin)).code === REFUSED);
    await watcher.sees("Reconnecting", "#connection");
    await roost("ui --expose");
    await watcher.live();
    await until("the terminal's end", async () => (await tab.text("#terminal-status")) !== connected, 15);
  },
};
await scenario((tab) => checkEach(Object.keys(steps), (name) => steps[name](tab)));
