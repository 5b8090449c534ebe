// What the page costs with many jobs, measured in Chromium: `make bench-page`.
//
// N_JOBS is how many jobs there are, MINUTES how long the first screen is left open while runs start
// and end.
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";

import { Cluster } from "./cluster.mjs";

const count = Number(process.env.N_JOBS ?? 100_000);
const minutes = Number(process.env.MINUTES ?? 5);
/** So many jobs run once a second while the screen is open. */
const BUSY = 5;
/** How long the list is scrolled, as fast as the browser goes. */
const SCROLLED = 20_000;

const print = (what, value) => console.log(`${what.padEnd(58)} ${value}`);
const kib = (bytes) => `${Math.round(bytes / 1024)} KiB`;

const cluster = await Cluster.start();
const rests = { executor: "shell", executor_config: { command: "true" }, owner: "Ada" };
const jobs = Array.from({ length: count }, (_, n) => ({
  name: `nightly-${String(n).padStart(6, "0")}`, schedule: `0 ${n % 60} 3 * * *`, metadata: { team: `team-${n % 40}` }, ...rests,
}));
const begun = Date.now();
const form = new FormData();
form.set("file", new Blob([JSON.stringify(jobs)]), "jobs.json");
const stored = await fetch(cluster.url("s1", "v1/restore"), { method: "POST", body: form });
if (!stored.ok) throw new Error(`${stored.status} ${await stored.text()}`);
await stored.arrayBuffer();
print(`${count} jobs stored`, `${((Date.now() - begun) / 1_000).toFixed(1)} s`);

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--enable-precise-memory-info"] });
const context = await browser.newContext({ viewport: { width: 1_440, height: 900 } });

const open = async (path) => {
  const page = await context.newPage();
  const debug = await context.newCDPSession(page);
  await debug.send("Network.enable");
  const sent = { bytes: 0 };
  debug.on("Network.loadingFinished", (event) => { sent.bytes += event.encodedDataLength; });
  await page.goto(cluster.url("s1", path), { waitUntil: "load" });
  return { page, debug, sent };
};

// A browser that has just started takes longer for its first page.
await (await open("settings")).page.close();
for (const path of ["jobs", "jobs?q=nightly-09&_sort=owner", "jobs?label=team%3Dteam-7", "", "timeline", "month", "runs?to=in+1d", "nodes/s1"]) {
  const { page, sent } = await open(path);
  await page.waitForFunction(() => performance.getEntriesByName("first-contentful-paint").length);
  const shown = await page.evaluate(() => {
    const [answer] = performance.getEntriesByType("navigation");
    const [paint] = performance.getEntriesByName("first-contentful-paint");
    return { asked: answer.responseStart - answer.requestStart, painted: paint.startTime - answer.responseStart };
  });
  print(`/${path}: answer begins, then the first paint`, `${shown.asked.toFixed(0)} ms, ${shown.painted.toFixed(0)} ms`);
  await sleep(500);
  print(`/${path}: sent with scripts and styles`, kib(sent.bytes));
  await page.close();
}

{
  const { page } = await open("jobs");
  const scrolled = await page.evaluate(async (lasts) => {
    const gaps = [];
    const end = performance.now() + lasts;
    let last = performance.now();
    while (last < end) {
      scrollBy(0, 400);
      const now = await new Promise(requestAnimationFrame);
      gaps.push(now - last);
      last = now;
    }
    gaps.sort((a, b) => a - b);
    return { rows: document.querySelectorAll("#list [data-key] input").length, p99: gaps[Math.floor(gaps.length * 0.99)], max: gaps.at(-1) };
  }, SCROLLED);
  print(`scrolled through ${scrolled.rows} rows: 99 % of frames, the longest`, `${scrolled.p99.toFixed(0)} ms, ${scrolled.max.toFixed(0)} ms`);
  await page.close();
}

for (let n = 0; n < BUSY; n += 1) await cluster.job(`busy-${n}`, "echo done", { schedule: "@every 1s" });
const { page, debug, sent } = await open("");
const heap = async () => {
  await debug.send("HeapProfiler.collectGarbage");
  return page.evaluate(() => performance.memory.usedJSHeapSize);
};
await sleep(10_000);
const [first, before] = [await heap(), sent.bytes];
await sleep(minutes * 60_000);
print(`open for ${minutes} min with ${BUSY} runs a second: its memory`, `${kib(first)}, then ${kib(await heap())}`);
print("sent to it meanwhile, a minute", kib((sent.bytes - before) / minutes));
await browser.close();
cluster.stop();
