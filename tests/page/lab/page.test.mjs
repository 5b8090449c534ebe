// The lab, tried in Chromium as people use it. SHOTS=DIR stores the pictures of docs/internals/lab.md there.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { extname, join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { chromium } from "playwright-core";

import { folder, hashIn, replay } from "./builds.mjs";

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const TYPES = { ".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml" };
const HOST = "127.42.0.2";

/** Serves the lab below a path, as a site with documentation would. */
const server = createServer(async ({ url }, response) => {
  const name = url.match(/^\/docs\/lab\/([\w.-]+)$/)?.[1] ?? "";
  const body = await readFile(join(folder, name)).catch(() => null);
  response.writeHead(body ? 200 : 404, { "content-type": TYPES[extname(name)] ?? "application/octet-stream" }).end(body);
});

let browser, page, site;
/** What went wrong in the browser since the last test. */
const faults = [];

before(async () => {
  await once(server.listen(0, HOST), "listening");
  site = `http://${HOST}:${server.address().port}/docs/lab/index.html`;
  const args = ["--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium-headless-shell", args });
  page = await browser.newPage({ viewport: { width: 1366, height: 680 }, hasTouch: true, permissions: ["clipboard-read", "clipboard-write"] });
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => faults.push(error.message));
  page.on("console", (line) => line.type() === "error" && faults.push(line.text()));
  page.on("request", (request) => {
    if (request.method() !== "GET" || !request.url().includes(HOST)) faults.push(`a request to ${request.url()}`);
  });
});
after(async () => { await browser?.close(); server.close(); });
afterEach(() => assert.deepEqual(faults.splice(0), [], "the browser complained"));

const see = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const button = (name) => page.getByRole("button", { name, exact: true });
const seeTime = (at) => see('#cluster[aria-busy="false"] #clock', new RegExp(`^${at.toFixed(3)} s`));
const open = async (experiment, at) => {
  await page.goto(`${site}#experiment=${experiment}&t=${at}`);
  await seeTime(at);
};
const seek = async (at) => {
  await page.fill("#time", String(at));
  await seeTime(at);
};

/** Checks accessibility and width, and takes the picture. */
const inspect = async (name, fullPage = true) => {
  if (process.env.SHOTS) await page.screenshot({ path: `${process.env.SHOTS}/lab-${name}.png`, fullPage, animations: "disabled" });
  await page.evaluate(axe);
  const { violations } = await page.evaluate(() => {
    document.getAnimations().forEach((animation) => animation.finish());
    return axe.run({ iframes: false });
  });
  assert.deepEqual(violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`), []);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "it is too wide");
};

test("it starts by itself, and each button breaks and repairs", async () => {
  await page.goto(site);
  await see("#reason", "leads term");
  await button("Pause").click();
  await page.locator('.node[data-state="follower"]').first().click();
  for (const [fault, effect, repair] of [
    ["Kill", "is down", "Restart"],
    ["Freeze", "is frozen", "Resume"],
    ["Cut all links", "is cut off", "Reconnect"],
    ["Fill disk", "disk full", "Repair disk"],
    ["Clock +1 hour", "clock +1 h", "Correct clock"],
    ["Wipe disk", "disk wiped", "Repair all"],
  ]) {
    await button(fault).click();
    await see("#cluster", effect);
    await button(repair).click();
    await page.locator("#cluster", { hasNotText: effect }).waitFor();
  }
  await page.locator(".link").first().click();
  await see("#events", "cut n1 n2");
});

test("the keyboard kills the leader and steps, and the link shows the same moment", async () => {
  await open("leader-dies", 2.5);
  await page.keyboard.press("k");
  await see("#health", /2 of 3 answer.*until a leader is elected/s);
  await page.keyboard.press("s");
  await see("#events li:first-child", "without a leader");
  await page.keyboard.press("4");
  await see("#node-title", "Agent n4");
  await button("Cut the link to n1").press("Enter");
  await see("#events", "cut n4 n1");
  await seek(4);
  const shown = await page.innerText("#details");
  await button("Copy link").press("Enter");
  await button("Copied").waitFor();
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), page.url());
  await page.reload();
  await seeTime(4);
  assert.equal(await page.innerText("#details"), shown);
  await seek(2);
  await see("#headline", "3 of 3");
});

test("the link of a failing run replays its violation", async () => {
  const output = replay("plan 1\nmutant vote-not-awaited\nt=4 end", `--lab=${site}`);
  await page.goto(output.match(/^lab: (.*&t=\d+)$/m)[1]);
  await see("#title", "Replay");
  await page.selectOption("#speed", "Max");
  await button("Play").click();
  await see("#verdict", output.match(/^violated .*?: (.*) \(at/m)[1]);
  assert.equal(hashIn(await page.innerText("#verdict")), hashIn(output));
  await page.selectOption("#speed", "1");
});

test("wrong links and plans are explained as text", async () => {
  for (const [fragment, text] of [["plan=<b>x</b>", '"<b>x</b>"'], ["experiment=x", "no experiment"], ["t=soon", "not a time"]]) {
    await page.goto(`${site}#${fragment}`);
    await see("#error", text);
  }
  await button("Edit plan").click();
  await page.fill("#plan-text", "plan 1\nt=1 explode n1\nt=2 end");
  await button("Run plan").click();
  await see("#plan-error", "line 2");
  await page.fill("#plan-text", "plan 1 # a comment; & more\nservers 2\nt=9 end");
  await button("Run plan").click();
  await page.waitForURL(/#plan=plan\+1;servers\+2;t=9.000\+end$/);
});

test("sizes can be chosen and tried", async () => {
  await button("Cluster size").click();
  await page.selectOption("#servers", "7");
  await see('#quorums [aria-current="true"]', /^743/);
  await button("Try 1 server").click();
  await see("#title", "1 server, a quorum of 1");
  await button("Pause").click();
  await seek(5);
  await see("#headline", "no quorum");
});

test("an experiment ends with a verdict, and the challenge can be won against the bug", async () => {
  await open("leader-dies", 1);
  await page.selectOption("#speed", "4");
  await button("Play").click();
  await see("#verdict", /Of \d+ runs due, .*none ran twice; the failover took/);
  await see("#score", /\d+ due\d+ ran0 twice.*failover/);
  await button("The same, with a bug").click();
  await button("Show a solution").click();
  await see("#verdict", /You win.*started twice/s);
  await page.selectOption("#speed", "1");
});

test("a backup is rehearsed in the browser", async () => {
  await button("Rehearse my jobs").click();
  await page.setInputFiles("[name=backup]", { name: "notes.txt", mimeType: "text/plain", buffer: Buffer.from("hello") });
  await button("Rehearse").click();
  await see("#rehearsal-error", /backup/);
  await page.setInputFiles("[name=backup]", join(folder, "sample.jsonl"));
  await page.fill("[name=from]", "2026-12-24 01:59");
  await page.fill("[name=hours]", "0.04");
  await page.fill("[name=kill]", " leader@02:00\n\n");
  await button("Rehearse").click();
  await page.frameLocator("iframe").locator("body", { hasText: /is killed.*nightly-export/s }).waitFor();
  await inspect("rehearsal", false);
  await page.keyboard.press("Escape");
});

test("it is accessible and fits, on a desk and on a phone", async () => {
  await open("partition", 6.3);
  await page.mouse.click(1, 1);
  await inspect("desk");
  assert.ok(await page.evaluate(() => document.documentElement.scrollHeight <= innerHeight), "it is too high");
  await page.setViewportSize({ width: 390, height: 844 });
  await page.emulateMedia({ colorScheme: "dark" });
  await open("clock", 7.2);
  await page.locator(".node").nth(2).tap();
  await see("#node-title", "Server n3");
  await page.locator("#cluster").evaluate((cluster) => scrollTo(0, cluster.offsetTop - 12));
  await inspect("phone", false);
});
