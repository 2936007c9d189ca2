// Saves a screenshot of every page in the directory ROOST_SCREENSHOTS: light, dark and on a phone, first of an empty cluster.
import { setTimeout as sleep } from "node:timers/promises";
import { scenario } from "../support/browser.mjs";
import { roost } from "../support/cluster.mjs";
import { addExamples } from "../support/examples.mjs";

const directory = process.env.ROOST_SCREENSHOTS ?? "screenshots";
/** Pages that the crawl omits, or that it shows only for the failing job. */
const EXAMPLES = [
  "/", "/job?name=web", "/container?name=web/1", "/logs?name=web", "/terminal?name=web/1", "/containers?usage=cpu",
  "/objects?kind=network", "/stack?name=blog", "/stack?name=shop", "/audit?verify=true", "/do/job-rollback?name=web",
];

async function save(tab, path, prefix = "") {
  const { pathname, searchParams } = new URL(path, tab.origin);
  const name = [...pathname.split("/"), searchParams.get("tab")].filter(Boolean).join("-") || "overview";
  if ((await tab.all("#connection")).length) await tab.live();
  if ((await tab.all("#log, #terminal")).length) await sleep(1500);
  await tab.screenshots(prefix + name, directory);
}

await scenario(async (tab) => {
  await tab.open("/sign-in");
  await save(tab, "/sign-in");
  await tab.signIn();
  for (const href of await tab.all("nav a", "href")) {
    await tab.page.goto(href);
    await save(tab, href, "empty-");
  }
  await addExamples();
  await roost("job add tiny 1 --name mailer --detach -- /bin/sh -c", "echo SMTP_HOST is not set >&2; exit 1");
  await tab.open("/");
  await tab.sees("mailer", ".notice");
  await tab.crawl((path) => save(tab, path));
  for (const path of EXAMPLES) {
    await tab.open(path);
    await save(tab, path, "example-");
  }
  // A container outside a job has actions of its own.
  await tab.open("/container?name=wiki");
  for (const href of await tab.all('.title [href^="/do/"]', "href")) {
    await tab.page.goto(href);
    await save(tab, href);
  }
});
