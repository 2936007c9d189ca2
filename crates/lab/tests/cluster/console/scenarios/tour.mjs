// Saves a screenshot of every page in the directory ROOST_SCREENSHOTS: light, dark and on a phone.
import { mkdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { DESKTOP, PHONE, scenario } from "../support/browser.mjs";
import { roost } from "../support/cluster.mjs";
import { addExamples } from "../support/examples.mjs";

const directory = process.env.ROOST_SCREENSHOTS ?? "screenshots";
const LAYOUTS = [["light", "light", DESKTOP], ["dark", "dark", DESKTOP], ["phone", "light", PHONE]];

async function save(tab, path) {
  const { pathname, searchParams } = new URL(path, tab.origin);
  const name = [...pathname.split("/"), searchParams.get("tab")].filter(Boolean).join("-") || "overview";
  if ((await tab.all("#connection")).length) await tab.live();
  if ((await tab.all("#log, #terminal")).length) await sleep(1500);
  for (const [layout, theme, viewport] of LAYOUTS) {
    await tab.theme(theme);
    await tab.page.setViewport(viewport);
    await tab.page.screenshot({ path: `${directory}/${name}-${layout}.png`, fullPage: true });
  }
}

mkdirSync(directory, { recursive: true });
await addExamples();
await roost("job add tiny 1 --name mailer --detach -- /bin/sh -c", "echo SMTP_HOST is not set >&2; exit 1");
await scenario(async (tab) => {
  await tab.open("/sign-in");
  await save(tab, "/sign-in");
  await tab.signIn();
  await tab.sees("mailer", ".notice");
  await tab.crawl((path) => save(tab, path));
  // The first links lead to the failing job. These pages have more to show.
  for (const path of ["/job?name=web", "/container?name=web/1", "/logs?name=web", "/terminal?name=web/1", "/"]) {
    await tab.open(path);
    // The notice is absent while a new instance starts.
    if (path === "/") await tab.sees("pause", ".notice");
    await save(tab, path);
  }
});
