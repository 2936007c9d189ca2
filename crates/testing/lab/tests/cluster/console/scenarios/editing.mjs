// Variables, stack files, secrets and configs keep what the user wrote, and each preview shows what would change.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { json, roost, until } from "../support/cluster.mjs";
import { situations } from "../support/situations.mjs";

const addJob = (name, ...flags) => roost(`job add tiny 0 --name ${name}`, ...flags, "--", "sleep", "9999");
const variables = async (job) => (await json(`job show ${job}`)).template.containers[0].env;
const file = (value) => `# Our shop\nservices:\n  app:\n    image: tiny # pinned\n    command: [sleep, "9999"]\n    stop_grace_period: 0s\n    environment: {A: "${value}"}\n`;

async function edit(tab, stack) {
  await tab.open(`/do/stack-apply?name=${stack}&edit=true`);
  return tab.all(".editor textarea", "value");
}

async function deploy(tab, fields, outcome = "succeeded") {
  await tab.submit(fields);
  await tab.sees(outcome, "#status");
}

await situations({
  async "an edit keeps untouched values, and another user's change"(tab) {
    const kept = { LINES: "\none\r\ntwo\rthree\n", EQUALS: "a=b==", EMPTY: "", ODD: "\u0085 \u202e</textarea>", DB_PASSWORD: "sesame" };
    await addJob("rows", ...Object.entries({ ...kept, MODE: "test", TYPO: "1", OTHER: "1" }).flatMap((pair) => ["--env", pair.join("=")]));
    await tab.open("/job?name=rows");
    assert.doesNotMatch(await tab.text(), /sesame/);
    await tab.follow("Change variables");
    await roost("job upgrade rows --env OTHER=2");
    await tab.fill({ MODE: "live\nnow" }, "value");
    await tab.page.click("#remove-TYPO");
    assert.match(await tab.preview(), /- +TYPO=1\n- +MODE=test\n\+ +MODE=live/);
    await tab.screenshots("variables");
    await tab.submit();
    assert.deepEqual(await variables("rows"), { ...kept, MODE: "live\nnow", OTHER: "2" });
  },

  async "a pasted file gives the same variables as the command line"(tab) {
    const many = Array.from({ length: 120 }, (_, index) => `V${index}=${index}`);
    const text = ["\ufeff# Settings", "", '  QUOTED="a b"', "HASH=a#b=$HOME", ...many].join("\r\n");
    writeFileSync("pasted.env", text);
    await Promise.all([addJob("typed", "--env-file", "pasted.env"), addJob("pasted")]);
    await tab.open("/do/job-variables?name=pasted");
    await tab.fill({ env: "A=1\nexport B=2" });
    await tab.page.click("[value=run]");
    await tab.sees(/^2$/, ".gutter .bad");
    await tab.fill({ env: text });
    await tab.page.click("[value=run]");
    await tab.sees(/line 3: the quotes are part of the value[^]*Done/, "#result");
    assert.deepEqual(await variables("pasted"), await variables("typed"));
    await tab.follow("Continue", "Next");
    await tab.sees("51 to 100 of 122");
    await tab.follow("Change variables");
    await tab.counts(122, ".variable");
  },

  async "a stack keeps its file and its variables through errors and rollbacks"(tab) {
    await tab.open("/do/stack-apply");
    await deploy(tab, { name: "kept", file: file("${A}"), variables: "A=1" });
    const first = await edit(tab, "kept");
    assert.deepEqual([first, await tab.all(".notice")], [[file("${A}"), "A=1"], []]);
    await tab.fill({ file: file(2).replace("command", "comand") });
    await tab.page.click("[value=run]");
    await tab.sees(/^5$/, ".gutter .bad");
    await tab.screenshots("editor");
    assert.deepEqual(await edit(tab, "kept"), first);
    const broken = file(2).replace("sleep", "/bin/missing");
    await deploy(tab, { file: broken }, "failed");
    assert.deepEqual(await edit(tab, "kept"), first);
    await tab.follow("Edit revision 2");
    assert.deepEqual(await tab.all("#field-file", "value"), [broken]);
    await deploy(tab, { file: file(3) });
    await roost("stack undo kept");
    assert.deepEqual(await edit(tab, "kept"), first);
    await tab.submit({ file: `${first[0]}# Only a comment\n` });
    assert.match((await edit(tab, "kept"))[0], /Only a comment/);
  },

  async "files from the command line are shown, and an edit cannot empty their variables"(tab) {
    const files = { "compose.yaml": file("${WORD}"), "compose.override.yaml": "services: {app: {environment: {B: b}}}\n", ".env": "WORD=sesame" };
    mkdirSync("local", { recursive: true });
    for (const [name, text] of Object.entries(files)) writeFileSync(`local/${name}`, text);
    await roost("compose --project-directory local up -d");
    assert.deepEqual(await edit(tab, "local"), [files["compose.yaml"], files["compose.override.yaml"], ""]);
    await tab.page.click("[value=run]");
    await tab.sees(/WORD.* is not set/, "#result");
    await tab.fill({ variables: files[".env"] });
    await tab.page.click("[value=preview]");
    await tab.sees("No object would change", "#result");
  },

  async "the editor shows what a file would undo"(tab) {
    writeFileSync("tuned.yaml", '# Tuned\njobs: {tuned: {image: tiny, count: 0, command: [sleep, "9999"]}}\n');
    await roost("apply -f tuned.yaml --stack tuned");
    await roost("job upgrade tuned --env BY_HAND=1");
    assert.match((await edit(tab, "tuned"))[0], /^# Tuned/);
    await tab.sees(/- +env.BY_HAND: 1/, ".diff");
    await tab.screenshots("editor-drift");
    await tab.follow("Edit the current objects instead");
    assert.match(await tab.preview(), /No object would change/);
  },

  async "secrets and configs reach a container, and are restored"(tab) {
    writeFileSync("dos.ini", "a=1\r\nb=2\r\nc=3\r\n");
    await roost("config add dos dos.ini");
    await tab.follow("Secrets", "Create a secret");
    await tab.fill({ name: "key", content: "sesame é\nline" });
    assert.doesNotMatch(await tab.preview() + await tab.text("#command"), /sesame/);
    await tab.submit();
    assert.doesNotMatch(await tab.page.content(), /sesame/);
    await roost("run -d --name reader --secret key --config source=dos,target=/dos --stop-timeout 0 tiny sleep 9999");
    const reads = (path, text) => until(text, async () => (await roost(`exec reader -- cat ${path}`)) === text);
    await reads("/run/secrets/key", "sesame é\nline");
    await tab.follow("Configs", "dos", "Change");
    await tab.fill({ content: "a=1\nb=5\nc=3\n" });
    assert.match(await tab.preview(), /- +2 +b=2\n\+ +2 +b=5\s*$/);
    await tab.submit();
    await reads("/dos", "a=1\r\nb=5\r\nc=3");
    await tab.follow("Restore");
    await tab.submit();
    await reads("/dos", "a=1\r\nb=2\r\nc=3");
  },

  async "the main action fits the state, and previews show old and new values"(tab) {
    await addJob("states", "--memory", "64M");
    await roost("job upgrade states --memory 96M");
    for (const [action, fields, expected] of [
      ["scale", { count: 2 }, /- +Instances: 0\n\+ +Instances: 2/],
      ["upgrade", { memory: "32M" }, /- +memory: 96.*\n\+ +memory: 32M/],
      ["rollback", {}, /- .*memory: 96M\n\+ .*memory: 64M/],
    ]) {
      await tab.open(`/do/job-${action}?name=states`);
      await tab.fill(fields);
      assert.match(await tab.preview(), expected);
    }
    await tab.open("/job?name=states");
    assert.equal(await tab.mainAction(), "Scale");
    await tab.page.click("#more summary");
    await tab.screenshots("menu");
    await tab.follow("Stop");
    await tab.submit();
    assert.equal(await tab.mainAction(), "Start");
  },
});
