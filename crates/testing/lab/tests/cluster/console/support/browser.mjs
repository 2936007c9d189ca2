// Drives Chromium. A scenario fails if a page logs an error, violates its content security policy or contacts another origin.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { createRequire } from "node:module";
import { execute, roost, start, until } from "./cluster.mjs";

// Unlike import, require looks in NODE_PATH.
export const load = createRequire(import.meta.url);
export const DESKTOP = { width: 1280, height: 860 }, PHONE = { width: 360, height: 740 };
/** What Chromium logs when a connection breaks. */
export const DISCONNECTED = /net::ERR_(CONNECTION|EMPTY|INCOMPLETE|SOCKET)|status of 503|Failed to fetch|network error/;
const FLAGS = ["--no-sandbox", "--no-proxy-server", "--disable-gpu", "--disable-background-networking", "--disable-component-update"];
const tabs = [], faults = [];
let browser;

class Tab {
  origin = "http://roost.localhost:7446";
  /** Matches the logged errors that the scenario causes on purpose. */
  expected;

  constructor(page) {
    this.page = page;
    const fault = (text) => faults.push(`${page.url()}: ${text}`);
    page.on("pageerror", fault);
    page.on("dialog", (dialog) => {
      if (dialog.type() !== "beforeunload") fault(`dialog: ${dialog.message()}`);
      dialog.accept();
    });
    page.on("console", (message) => {
      if (message.type() !== "error") return;
      const text = [message.text(), ...message.args().map((value) => value.remoteObject().description ?? "")].join(" ");
      if (!this.expected?.test(text)) fault(text);
    });
    page.on("request", (request) => {
      if (![`${this.origin}/`, "data:"].some((own) => request.url().startsWith(own))) fault(`foreign request to ${request.url()}`);
    });
  }

  async open(path) {
    assert.equal((await this.page.goto(this.origin + path)).status(), 200, `${path}\n${await this.text("body")}`);
  }

  async signIn(link) {
    await this.page.goto(`${this.origin}/sign-in${new URL(link ?? (await roost("ui"))).hash}`);
    await this.sees("Overview", "h1");
  }

  async signInWith(token) {
    await this.open("/sign-in");
    await this.page.type("#token", token);
    await this.enter();
  }

  /** Returns the text of the page's emphasised button. */
  mainAction() {
    return this.text(".title > .buttons > :first-child");
  }

  /** Saves the page in each layout, if ROOST_SCREENSHOTS names a directory. */
  async screenshots(name, directory = process.env.ROOST_SCREENSHOTS) {
    if (!directory) return;
    mkdirSync(directory, { recursive: true });
    for (const [layout, theme, viewport] of [["phone", "light", PHONE], ["dark", "dark", DESKTOP], ["light", "light", DESKTOP]]) {
      await this.theme(theme);
      await this.page.setViewport(viewport);
      await this.page.evaluate(() => scrollTo(0, 0));
      await this.page.screenshot({ path: `${directory}/${name}-${layout}.png`, fullPage: true });
    }
  }

  /** Returns a property of every matching element. */
  all(selector, property = "innerText") {
    return this.page.evaluate((selector, key) => [...document.querySelectorAll(selector)].map((one) => one[key]), selector, property);
  }

  async text(selector = "main") {
    return (await this.all(selector)).join("\n").replaceAll("\u00a0", " ");
  }

  sees(wanted, selector = "main", seconds = undefined) {
    const matches = (text) => (wanted instanceof RegExp ? wanted.exec(text) : text.includes(wanted));
    return until(`${wanted} in ${selector}`, async () => matches(await this.text(selector)), seconds);
  }

  counts(count, selector) {
    return until(`${count} of ${selector}`, async () => (await this.all(selector)).length === count);
  }

  live() {
    return this.sees(/^Live$/, "#connection");
  }

  /** Records the texts that an element gets, however briefly. The returned function reads them, and fails after a reload. */
  async record(selector) {
    const texts = await this.page.evaluateHandle((selector) => {
      const element = document.querySelector(selector), texts = [];
      new MutationObserver(() => texts.push(element.textContent)).observe(element, { childList: true, characterData: true, subtree: true });
      return texts;
    }, selector);
    return () => texts.jsonValue();
  }

  /** Clicks the first link with each text in turn. */
  async follow(...texts) {
    for (const text of texts) {
      if ((await this.all("#more:not([open]) a", "textContent")).includes(text)) await this.page.click("#more summary");
      if ((await this.all("#folded:not([open]) a", "textContent")).includes(text)) await this.page.click("#folded summary");
      await Promise.all([this.page.waitForNavigation(), this.page.locator(`::-p-xpath(//a[normalize-space()="${text}"])`).click()]);
    }
  }

  async fill(fields, prefix = "field") {
    for (const [name, value] of Object.entries(fields)) {
      await this.page.$eval(`#${prefix}-${name}`, (field, value) => {
        field[typeof value === "boolean" ? "checked" : "value"] = value;
        field.dispatchEvent(new Event("input", { bubbles: true }));
      }, value);
    }
  }

  async tabTo(selector) {
    for (let presses = 0; !(await this.all(`${selector}:focus`)).length; presses++) {
      assert(presses < 200, `the Tab key does not reach ${selector}`);
      await this.page.keyboard.press("Tab");
    }
  }

  /** Presses Enter, and waits for the next page. */
  enter() {
    return Promise.all([this.page.waitForNavigation(), this.page.keyboard.press("Enter")]);
  }

  /** Previews the open form by keyboard, and returns the result. */
  async preview() {
    await this.page.focus("main");
    await this.tabTo("[value=preview]");
    await this.page.keyboard.press("Enter");
    await this.sees(/\S/, "#result");
    const text = (await this.text("#result")).replace(/\n+/g, "\n");
    assert.match(text, /^Preview: nothing has been changed/);
    return text;
  }

  async submit(fields = {}) {
    await this.fill(fields);
    await Promise.all([this.page.waitForNavigation(), this.page.click("[value=run]")]);
  }

  /** Types a line into the terminal, once it shows a prompt. */
  async shell(line) {
    await this.sees(/[#$]\s*$/, ".xterm-rows");
    await this.page.keyboard.type(`${line}\n`);
  }

  theme(value) {
    return this.page.emulateMediaFeatures([{ name: "prefers-color-scheme", value }]);
  }

  /** Follows links from the overview, and opens one page of each kind. Returns their paths. */
  async crawl(visit = async () => {}) {
    const found = new Map([["/", "/"], ["/search", "/search?q=web"]]);
    for (const path of found.values()) {
      // The browser logs an error status, which fails the scenario at its end.
      await this.page.goto(this.origin + path);
      for (const { origin, pathname, search, searchParams } of (await this.all("a[href]:not([download])", "href")).map((href) => new URL(href))) {
        const kind = pathname + (searchParams.get("tab") ?? "");
        if (origin === this.origin && !found.has(kind)) found.set(kind, pathname + search);
      }
      await visit(path);
    }
    return [...found.values()];
  }

  /** Sends a request with this tab's cookie but without the browser, and returns its status. */
  async status(path, headers, ...flags) {
    const cookie = (await this.page.cookies()).map(({ name, value }) => `${name}=${value}`).join("; ");
    const lines = Object.entries({ cookie, ...headers }).flatMap(([name, value]) => ["-H", `${name}:${value}`]);
    const options = ["--noproxy", "*", "--max-time", "5", "-so", "/dev/null", "-w", "%{http_code}"];
    return Number((await execute("curl", [...options, ...lines, ...flags, this.origin + path])).stdout);
  }
}

/** Opens a tab with its own window and cookies. */
export async function newTab() {
  const tab = new Tab(await (await browser.createBrowserContext()).newPage());
  tabs.push(tab);
  tab.page.setDefaultTimeout(60_000);
  await tab.page.evaluateOnNewDocument(() => {
    addEventListener("securitypolicyviolation", (event) => console.error(`CSP: ${event.violatedDirective} ${event.blockedURI}`));
  });
  return tab;
}

/** Runs the steps with a tab that is not signed in, and exits. */
export async function scenario(steps) {
  browser = await load("puppeteer-core").launch({ executablePath: "/usr/bin/chromium", args: FLAGS, pipe: true, defaultViewport: DESKTOP });
  try {
    if (process.env.SANDBOX) await once(start(process.env.ROOST, "ui", "--forward").stdout, "readable");
    await steps(await newTab());
  } catch (error) {
    faults.push(error);
    for (const tab of tabs.filter(({ page }) => !page.isClosed())) faults.push(`--- ${tab.page.url()}\n${(await tab.text().catch(String)).slice(0, 4000)}`);
  }
  const code = faults.length ? 1 : 0;
  for (const fault of new Set(faults)) console.error(fault);
  await browser.close();
  process.exit(code);
}
