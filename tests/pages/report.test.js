// The report of `sim run --report`, as a reader uses it. `.ci/report` opens the reports of large runs.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { TIMEOUT, isOnScreen, newFolder, newPage, program } from "./harness.js";

const folder = newFolder();
writeFileSync(join(folder, "calls.txt"), `
cluster 4
run 5 s
partition half | rest
ask n0 -> n3 10 every 100 ms within 1 s
run 20 s
repair
expect agreement within 1 min
run 10 s
`);
execFileSync(program("sim"), ["run", "calls.txt", "--seed", "1", "--report", "calls.html"], { cwd: folder, timeout: TIMEOUT });

async function open(test, fragment) {
  const page = await newPage(test, { viewport: { width: 1280, height: 720 } });
  await page.goto(`${pathToFileURL(join(folder, "calls.html"))}#${fragment}`);
  return page;
}

const timeOf = async (page) => parseFloat(await page.locator("#clock").innerText());

test("a report passes its own check", async (t) => {
  assert.equal(await (await open(t, "check")).title(), "check passed");
});

test("a report lists the calls that fail during a partition, and counts those without room", async (t) => {
  const page = await open(t, "t=20&node=0");
  const lines = await page.locator(".mail li").allInnerTexts();
  assert.equal(lines.filter((line) => /request to n3: the call fails after/.test(line)).length, 8, lines.join("\n"));
  assert.equal(lines.at(-1), "and 2 earlier");
});

test("the moments have each death, the first contact and the agreement", async (t) => {
  const moments = await (await open(t, "")).locator("#moments").innerText();
  for (const text of ["n0 is dead", "n1 is dead", "n2 is dead", "n3 is dead", "first contact after the cut", "all nodes agree again"]) {
    assert.ok(moments.includes(text), `no "${text}" in ${moments}`);
  }
});

test("a long table of moments counts what it does not list, and lists it on request", async (t) => {
  const page = await newPage(t);
  const milestones = JSON.stringify(Array.from({ length: 700 }, (_, at) => [at, "dead", "a death"])).slice(1, -1);
  const html = readFileSync(join(folder, "calls.html"), "utf8");
  await page.setContent(html.replace('"milestones":[', `$&${milestones},`).replace('"momentsOmitted":0', '"momentsOmitted":5'));
  await page.getByText("more: show the next ones").click();
  const lines = await page.locator("#moments td:last-child").allInnerTexts();
  assert.equal(lines.filter((line) => line === "a death").length, 700);
  assert.equal(lines.at(-1), "and 5 more, for which this page has no room");
});

test("a step to the next moment keeps the chosen node", async (t) => {
  const page = await open(t, "t=0&node=2");
  await page.locator("#next").click();
  assert.ok(await timeOf(page) > 0);
  assert.equal(await page.locator("#node").inputValue(), "2");
});

test("a click on the time of a moment shows it in the player", async (t) => {
  const page = await open(t, "t=0");
  const time = page.locator("#moments button").last();
  await time.click();
  assert.equal(await page.locator("#clock").innerText(), await time.innerText());
  assert.ok(await isOnScreen(page.locator("#ring")));
});

for (const control of ["next", "slider", "ring"]) {
  test(`the keys work as their hint says after a click on #${control}`, async (t) => {
    const page = await open(t, "t=0&node=1");
    await page.locator(`#${control}`).click();
    const before = await timeOf(page);
    await page.keyboard.press("ArrowRight");
    assert.ok(await timeOf(page) > before + 0.1);
    await page.keyboard.press("ArrowDown");
    assert.equal(await page.locator("#node").inputValue(), "2");
    // Without frames, the player cannot reach the end and stop by itself.
    await page.evaluate(() => { window.requestAnimationFrame = () => 0; });
    await page.keyboard.press("Space");
    assert.equal(await page.locator("#play").getAttribute("aria-label"), "Pause");
  });
}
