// The live page of `swim run --http`, with real nodes.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, get } from "node:http";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { promisify } from "node:util";
import { PHONE, TIMEOUT, eventually, isOnScreen, newFolder, newPage, program } from "./harness.js";

// Nodes on Unix sockets, which no other process can take during a restart.
class Cluster {
  folder = newFolder();

  static async create(test) {
    const cluster = Object.assign(new Cluster(), { test });
    await cluster.command("keygen", "key");
    return cluster;
  }

  get options() {
    return { cwd: this.folder, env: { HOME: this.folder, XDG_RUNTIME_DIR: this.folder } };
  }

  command(...args) {
    return promisify(execFile)(program("swim"), args, { ...this.options, timeout: TIMEOUT });
  }

  async start(name, ...args) {
    const path = (suffix) => join(this.folder, `${name}.${suffix}`);
    const child = spawn(program("swim"), [
      "run", "--json", "--cluster", "shop", "--name", name, "--key-file", "key", "--preset", "local", "--bind", `unix:${path("peers")}`,
      "--rpc", path("rpc"), "--state", path("state"), "--http", "127.0.0.1:0", "--http-channel-values", ...args,
    ], { ...this.options, stdio: ["ignore", "pipe", "inherit"] });
    const exited = once(child, "exit");
    const kill = () => (child.kill("SIGKILL"), exited);
    this.test.after(kill);
    const lines = [];
    createInterface(child.stdout).on("line", (line) => lines.push(line));
    const { addr } = await eventually(() => lines.map((line) => JSON.parse(line)).find(({ event }) => event === "http") ?? assert.fail(lines.join("\n")));
    return {
      child, kill, url: `http://${addr}`, seed: `unix:${path("peers")}`,
      command: (...words) => eventually(() => this.command(...words, "--rpc", path("rpc"))),
      state: async () => (await fetch(`http://${addr}/state`, { signal: AbortSignal.timeout(TIMEOUT) })).json(),
    };
  }
}

// Gives the page one address across restarts of its node. It can hold the page's requests, and refuse them.
class Gateway {
  heldPath = null;
  held = [];
  // Returns the reason of a 503 for a path, or nothing.
  refusal = () => undefined;

  static async start(test, node) {
    const gateway = Object.assign(new Gateway(), { node });
    const server = createServer((request, response) => gateway.handle(request, response)).listen(0, "127.0.0.1");
    test.after(() => server.close().closeAllConnections());
    await once(server, "listening");
    return Object.assign(gateway, { url: `http://127.0.0.1:${server.address().port}/` });
  }

  handle(request, response) {
    const [path] = request.url.split("?");
    const forward = () => get(this.node.url + request.url, (answer) => {
      answer.on("error", () => response.destroy()).pipe(response.writeHead(answer.statusCode, answer.headers));
    }).on("error", () => response.destroy());
    const reason = this.refusal(path);
    if (reason) response.writeHead(503, { "Content-Type": "text/plain; charset=utf-8" }).end(`${reason}\n`);
    else if (path === this.heldPath) this.held.push(forward);
    else forward();
  }

  // Forwards the requests that are held, and waits until the page sends the next one for this path.
  async holdNext(path) {
    this.release();
    this.heldPath = path;
    await eventually(() => assert.ok(this.held.length > 0));
  }

  release() {
    this.heldPath = null;
    for (const forward of this.held.splice(0)) forward();
  }
}

// Reads all at once, so that no poll comes in between.
const view = (page) => page.evaluate(() => {
  const text = (selector) => document.querySelector(selector).innerText;
  return {
    title: document.title,
    status: document.querySelector("#freshness")?.innerText,
    isGrey: getComputedStyle(document.querySelector("main")).opacity < 1,
    members: text("#members tbody"),
    channels: document.querySelector("#channels tbody").textContent,
    locks: text("#locks"),
    rate: Number(text("#rate").replace(",", "")),
    eventTimes: [...document.querySelectorAll("#events time")].map((time) => time.dateTime),
  };
});

// Waits until the page is current, and passes a check.
const current = (page, check = () => {}) => eventually(async () => {
  const seen = await view(page);
  assert.ok(!seen.isGrey && /^\d+ /.test(seen.title), JSON.stringify(seen));
  check(seen);
  return seen;
});

async function open(test, node, options) {
  const [page, gateway] = await Promise.all([newPage(test, options), Gateway.start(test, node)]);
  await page.clock.install();
  await page.goto(gateway.url);
  await current(page);
  return { page, gateway };
}

test("after a restart between two polls, the page shows nothing of the earlier process as current", async (t) => {
  const cluster = await Cluster.create(t);
  const bob = await cluster.start("bob", "--set", "colour=red");
  const alice = await cluster.start("alice", "--join", bob.seed);
  const { page, gateway } = await open(t, alice);
  const before = await current(page, ({ members }) => assert.match(members, /colour=red/));

  await gateway.holdNext("/state");
  await alice.kill();
  await bob.command("set", "colour=blue");
  const restarted = gateway.node = await cluster.start("alice", "--join", bob.seed);
  await eventually(async () => assert.match(JSON.stringify((await restarted.state()).members), /blue/));
  // The number of the last event must not give the restart away.
  for (const name of ["one", "two", "three"]) await restarted.command("event", name);

  await gateway.holdNext("/state");
  const between = await view(page);
  assert.ok(between.isGrey && between.title === "Out of date · shop", JSON.stringify(between));

  gateway.release();
  const after = await current(page);
  assert.match(after.members, /colour=blue/);
  assert.ok(after.rate >= 0, `${after.rate} messages a second`);
  assert.ok(before.eventTimes.length > 0 && after.eventTimes.length > 0);
  assert.deepEqual(after.eventTimes.filter((time) => before.eventTimes.includes(time)), []);
});

test("the page of a stopped or dead node shows the age of its data, wherever a phone has scrolled", async (t) => {
  const alice = await (await Cluster.create(t)).start("alice");
  const { page } = await open(t, alice, { viewport: { ...PHONE, height: 400 } });
  await page.locator("footer").scrollIntoViewIfNeeded();
  assert.ok(await isOnScreen(page.locator("#age")) && !(await isOnScreen(page.locator("h1"))));

  alice.child.kill("SIGSTOP");
  await page.clock.fastForward(4000);
  const stopped = await view(page);
  assert.ok(stopped.isGrey && stopped.title === "Out of date · shop", JSON.stringify(stopped));
  assert.match(stopped.status, /^Out of date: .* Updated \d+ (s|min) ago/);

  alice.child.kill("SIGCONT");
  await current(page);
  await alice.kill();
  await eventually(async () => assert.match((await view(page)).status, /^Out of date: the node does not respond/));
  assert.ok(await isOnScreen(page.locator("#freshness")));
});

test("the time for which a device was asleep counts for the age of the data", async (t) => {
  const { page, gateway } = await open(t, await (await Cluster.create(t)).start("alice"));
  await gateway.holdNext("/state");
  // Only the date advances, as in a suspend.
  await page.evaluate(() => {
    const now = Date.now;
    Date.now = () => now() + 7_200_000;
  });
  await eventually(async () => assert.match((await view(page)).status, /^Out of date: .* Updated 2 h ago/));
});

test("the page shows the reason of a 503 as text, and no old data as current", async (t) => {
  const alice = await (await Cluster.create(t)).start("alice");
  await alice.command("state", "set", "mode", "first");
  const { page, gateway } = await open(t, alice);
  await current(page, ({ channels }) => assert.match(channels, /first/));
  const says = (pattern) => eventually(async () => {
    const seen = await view(page);
    assert.match(seen.status, pattern);
    return seen;
  });

  gateway.refusal = (path) => path === "/state" && "<b>joining</b>";
  assert.ok((await says(/^Out of date: the response is 503 \(<b>joining<\/b>\)/)).isGrey);
  await page.reload();
  await says(/^No data yet: the response is 503/);
  gateway.refusal = () => undefined;
  await current(page);

  gateway.refusal = (path) => path.startsWith("/channels") && "joining";
  await alice.command("state", "set", "mode", "second");
  const { title, channels } = await says(/^Incomplete: the state channels are unknown, because the response is 503 \(joining\)/);
  assert.deepEqual([title, channels], ["Incomplete · shop", ""]);
  gateway.refusal = () => undefined;
  await current(page, ({ channels }) => assert.match(channels, /second/));
});

test("locks show their age while their voters are slow, and the reason of a 503", async (t) => {
  const { page, gateway } = await open(t, await (await Cluster.create(t)).start("alice", "--lock-voters", "alice"));
  await current(page, ({ locks }) => assert.match(locks, /No lock is held/));
  await gateway.holdNext("/locks");
  // On a busy machine, the request can time out first.
  await current(page, ({ locks }) => assert.match(locks, /updated \d+ s ago|The holders are unknown/));
  gateway.refusal = (path) => path === "/locks" && "joining";
  gateway.release();
  await current(page, ({ locks }) => assert.match(locks, /The holders are unknown: the response is 503 \(joining\)/));
});

test("a tap shows a long tag whole, and all lines of a channel", async (t) => {
  const alice = await (await Cluster.create(t)).start("alice", "--set", `note=${"long ".repeat(40)}end`);
  await alice.command("state", "set", "motd", "1\n2\n3\n4\n5\n6");
  const { page } = await open(t, alice, { viewport: PHONE, hasTouch: true });
  for (const value of [page.locator("#members .tag", { hasText: "note=" }), page.locator("#channels .value")]) {
    const isCut = () => value.evaluate((it) => it.scrollWidth > it.clientWidth || it.scrollHeight > it.clientHeight);
    assert.ok(await isCut());
    await value.tap();
    assert.ok(!(await isCut()));
  }
  assert.equal(await page.locator("#channels .value").innerText(), "1\n2\n3\n4\n5\n6");
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
});
