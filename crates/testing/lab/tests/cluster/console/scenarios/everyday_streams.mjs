// Logs and terminals cope with restarts, unusual output, long pastes, closed tabs and images without a shell.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { roost, until } from "../support/cluster.mjs";
import { situations } from "../support/situations.mjs";

const run = (name, script = ":") => roost(`run -d --name ${name} --stop-timeout 0 tiny /bin/sh -c`, `${script}; exec sleep 9999`);
const lines = (tab) => tab.page.$$eval("#log > *", (rows) => rows.map((row) => row.textContent.slice(row.firstChild.textContent.length)));

await situations({
  async "a log continues after a restart, without repeats"(tab) {
    await run("again", "echo >>/srv/runs; echo run $(wc -l </srv/runs)");
    await tab.open("/logs?name=again");
    await tab.sees("run 1", "#log");
    await roost("restart again");
    await tab.sees("run 2", "#log");
    await roost("stop again");
    await tab.sees("End of the log", "#log-status");
    await roost("start again");
    await tab.sees("run 3", "#log");
    assert.deepEqual(await lines(tab), ["run 1", "run 2", "run 3"]);
    await tab.sees("Connected", "#log-status");
  },

  async "a job's log continues after an upgrade"(tab) {
    await roost("job add tiny 1 --name next --env V=1 --stop-timeout 0 -- /bin/sh -c", "echo version $V; sleep 9999");
    await tab.open("/logs?name=next");
    await tab.sees("version 1", "#log");
    await roost("job upgrade next --env V=2 --monitor 0");
    await tab.sees("version 2", "#log");
    assert.deepEqual(await lines(tab), ["version 1", "version 2"]);
  },

  async "long lines keep their characters"(tab) {
    await run("long", String.raw`yes 語 | head -n 50000 | tr -d '\n'; echo; echo -ne '\xc3'; sleep 1; echo -e '\xa9 end'`);
    await tab.open("/logs?name=long");
    await tab.sees("é end", "#log");
    const file = await tab.page.$eval("[download]", async (link) => (await fetch(link.href)).text());
    assert.equal(file.match(/語/g).length, 50_000);
    assert(!(await tab.text("#log")).includes("\ufffd"));
  },

  async "output that is meant for a terminal is readable"(tab) {
    await run("colour", String.raw`echo -e 'dos\r\n\n10%\r100%\n\033[2J\033[1;32mINFO\033[0m \033[38;5;196mready\nbad \xff\nend'`);
    await tab.open("/logs?name=colour");
    await tab.sees("end", "#log");
    await tab.sees("\\u{1b}[2JINFO ready", "#log");
    const colours = await tab.page.$$eval("#log samp", (parts) => parts.map((part) => `${part.textContent} ${getComputedStyle(part).color}`));
    assert.deepEqual(colours, ["INFO rgb(88, 208, 145)", "ready rgb(255, 138, 143)"]);
    await tab.page.click("#log-plain");
    assert.deepEqual(await lines(tab), ["dos", "", "10%\n100%", "INFO ready", "bad \ufffd", "end"]);
  },

  async "a long paste arrives whole"(tab) {
    await run("paste");
    await tab.open("/terminal?name=paste");
    await tab.shell("echo $((6 * 7)) ready; head -n 40000 | md5sum");
    await tab.sees("42 ready", ".xterm-rows");
    const text = Array.from({ length: 40_000 }, (_, index) => `${index} “é” ${"x".repeat(90)}\n`).join("");
    await tab.page.$eval(".xterm textarea", (field, text) => {
      const clipboardData = new DataTransfer();
      clipboardData.setData("text/plain", text);
      field.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
    }, text);
    await tab.sees(createHash("md5").update(text).digest("hex"), ".xterm-rows", 120);
  },

  async "leaving a terminal ends its programs"(tab) {
    await run("left");
    for (const leave of [() => tab.follow("Jobs"), () => tab.page.close()]) {
      await tab.open("/terminal?name=left");
      await tab.shell("sleep 4242");
      await until("the program", async () => (await roost("exec left -- ps")).includes("sleep 4242"));
      await leave();
      await until("its end", async () => !/sleep 4242| sh$/m.test(await roost("exec left -- ps")));
    }
  },

  async "a missing shell is explained"(tab) {
    await run("bare");
    await roost("exec bare -- rm /bin/sh");
    await tab.open("/terminal?name=bare");
    await tab.sees('"sh" is not in the container', ".xterm-rows");
    await tab.sees("exited with code 127", "#terminal-status");
  },
});
