// Visits a site in Chromium again and again, each time as a new visitor, until the file `finished` exists. Prints the version of each
// page, and fails if its scripts or styles do not load or belong to another version. The arguments are the server's address and that file.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";

const [address, finished] = process.argv.slice(2);
const FLAGS = ["--no-proxy-server", "--disable-gpu", "--disable-background-networking", "--disable-component-update"];
const browser = await createRequire(import.meta.url)("puppeteer-core").launch({
  executablePath: "/usr/bin/chromium",
  args: [...FLAGS, `--host-resolver-rules=MAP shop.test ${address}`, ...(process.getuid() === 0 ? ["--no-sandbox"] : [])],
});

async function visit() {
  const context = await browser.createBrowserContext(), page = await context.newPage(), faults = [];
  page.on("requestfailed", (request) => faults.push(`${request.url()}: ${request.failure().errorText}`));
  page.on("response", (response) => response.ok() || faults.push(`${response.url()}: ${response.status()}`));
  await page.goto("http://shop.test/");
  await page.waitForFunction(() => document.body.dataset.chunk, { timeout: 20_000 }).catch((error) => faults.push(error.message));
  assert.deepEqual(faults, []);
  const [version, ...parts] = await page.evaluate(() => {
    const { script, chunk } = document.body.dataset;
    return [document.title, script, chunk, getComputedStyle(document.body).getPropertyValue("--version")];
  });
  assert.deepEqual(parts, [version, version, version]);
  console.log(`version ${version}`);
  await context.close();
}

try {
  await Promise.all([1, 2].map(async () => {
    while (!existsSync(finished)) await visit();
  }));
} finally {
  await browser.close();
}
