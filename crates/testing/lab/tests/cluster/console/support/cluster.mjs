// Runs commands against the scenario's cluster, and waits for conditions.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";

const { ROOST, SANDBOX } = process.env;
export const SERVE = ["/bin/httpd", "-f", "-vv", "-p", "80", "-h", "/www"];
export const serverDir = (server) => `/var/lib/roost-sandbox/${SANDBOX}/${server}`;

export function execute(program, args) {
  return new Promise((resolve) => {
    const done = (error, stdout, stderr) => resolve({ code: error ? error.code : 0, stdout, output: stdout + stderr });
    execFile(program, args, { timeout: 180_000, maxBuffer: 1 << 26 }, done).stdin.end();
  });
}

/** Starts a program that ends with the scenario. */
export const start = (...argv) => spawn("setpriv", ["--pdeathsig", "TERM", ...argv], { stdio: ["ignore", "pipe", "inherit"] });

/** Runs a command that must succeed. Only the first argument is split into words. */
export async function roost(line, ...words) {
  const { code, stdout, output } = await execute(ROOST, [...line.split(" "), ...words]);
  assert.equal(code, 0, `roost ${line} ${words.join(" ")}\n${output}`);
  return stdout.trim();
}

export const json = async (line) => JSON.parse(await roost(`${line} -o json`));
export const sandbox = (verb, ...words) => roost(`sandbox ${verb} --name ${SANDBOX}`, ...words);
export const addWeb = (count) => roost(`job add tiny ${count} --name web --health-http 80/ --stop-timeout 0 --`, ...SERVE);

/** Repeats a check until it returns a true value, and returns that. An exception counts as false. */
export async function until(what, check, seconds = 60) {
  let cause;
  for (const deadline = Date.now() + seconds * 1000; Date.now() < deadline; await sleep(50)) {
    try {
      const value = await check();
      if (value) return value;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error(`waited ${seconds} s for ${what}`, { cause });
}

/** Returns a function that prints the time since this call. */
export function stopwatch() {
  const began = Date.now();
  return (what) => console.log(`${what}: ${Date.now() - began} ms`);
}

/** Runs a check for every item, and then reports all that failed. */
export async function checkEach(items, check) {
  const failures = [];
  for (const item of items) await check(item).catch((error) => failures.push(`${item}: ${error.message}`));
  assert(!failures.length, failures.join("\n\n"));
}
