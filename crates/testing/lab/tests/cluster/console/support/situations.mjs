// Runs independent situations, each in a new tab that is signed in. SITUATION selects some by a regular expression.
import { newTab, scenario } from "./browser.mjs";
import { checkEach, stopwatch } from "./cluster.mjs";

export function situations(all) {
  const names = Object.keys(all).filter((name) => new RegExp(process.env.SITUATION ?? "").test(name));
  return scenario(() => checkEach(names, async (name) => {
    const tab = await newTab(), passed = stopwatch();
    try {
      await tab.signIn();
      await all[name](tab);
      passed(name);
    } catch (error) {
      throw new Error(`${error.message}\n${(await tab.text().catch(String)).slice(0, 1000)}`, { cause: error });
    } finally {
      if (!tab.page.browserContext().closed) await tab.page.browserContext().close();
    }
  }));
}
