// The browser, and the programs that it shows. `.ci/run test pages` builds them.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { after } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";

// Bound of each wait, in milliseconds. Only a failing test reaches it.
export const TIMEOUT = 60_000;
export const PHONE = { width: 390, height: 844 };

export const program = (name) => join(process.env.PROGRAMS ?? resolve(import.meta.dirname, "../../target/debug"), name);

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim(),
  args: ["--disable-gpu", "--disable-quic"],
});
const root = mkdtempSync(join(tmpdir(), "pages-"));
after(async () => {
  await browser.close();
  rmSync(root, { recursive: true, force: true });
});

export const newFolder = () => mkdtempSync(join(root, "test-"));

// Returns a page that is closed after the test. An exception in its script fails the test.
export async function newPage(test, options) {
  const page = await browser.newPage(options);
  const errors = [];
  page.setDefaultTimeout(TIMEOUT);
  page.on("pageerror", (error) => errors.push(error));
  test.after(async () => {
    await page.close();
    assert.deepEqual(errors, []);
  });
  return page;
}

// Repeats a function until it no longer throws, and returns its result.
export async function eventually(attempt) {
  const deadline = performance.now() + TIMEOUT;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > deadline) throw error;
      await sleep(100);
    }
  }
}

export const isOnScreen = (locator) => locator.evaluate((element) => {
  const { top, bottom } = element.getBoundingClientRect();
  return top >= 0 && top < bottom && bottom <= innerHeight;
});
