// What the page does when many tabs are open, and when its server dies.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";

import { launch } from "./browser.mjs";
import { Cluster, until } from "./cluster.mjs";

/** A browser opens six connections to a server over HTTP/1.1. */
const TABS = 8;

let cluster, browser, server;

before(async () => {
  cluster = await Cluster.start();
  const leader = await cluster.leader();
  server = ["s1", "s2", "s3"].find((name) => name !== leader);
  browser = await launch();
}, { timeout: 90_000 });
after(async () => { await browser?.close(); cluster?.stop(); });

const open = async (context, path) => {
  const page = await context.newPage();
  await page.goto(cluster.url(server, path), { waitUntil: "load", timeout: 10_000 });
  return page;
};

test("eight tabs follow their runs at once, and the server answers all of them", async () => {
  const context = await browser.newContext();
  context.setDefaultTimeout(20_000);
  // The runs wait halfway until this file exists, so that they outlast a slow browser.
  const signal = cluster.file("go-on");
  const command = `for n in $(seq 60); do echo line $n; sleep 0.2
if [ $n = 30 ]; then for _ in $(seq 180); do [ -e '${signal}' ] || sleep 1; done; fi; done`;
  for (let n = 0; n < TABS; n += 1) {
    await cluster.job(`job-${n}`, command, { tags: { zone: "south:1" } });
    await cluster.call(server, "POST", `v1/jobs/job-${n}/run`);
  }
  const pages = [];
  for (let n = 0; n < TABS; n += 1) {
    const [row] = await cluster.call(server, "GET", `v1/jobs/job-${n}/executions`);
    pages.push(await open(context, `jobs/job-${n}/runs/${row.id}`));
  }
  // Each of them goes on, some by turns.
  await Promise.all(pages.map((page) => page.locator("#output", { hasText: "line 30\n" }).waitFor({ timeout: 40_000 })));
  const now = await open(context, "");
  await now.locator("#running", { hasText: "job-7" }).waitFor();
  await cluster.call(server, "POST", "v1/pause?reason=lunch");
  await Promise.all(pages.map((page) => page.locator("#notices", { hasText: "lunch" }).waitFor()));
  // The first screen lists it among the problems.
  await now.getByText("lunch").first().waitFor();
  await cluster.call(server, "POST", "v1/unpause");
  writeFileSync(signal, "");
  await Promise.all(pages.map((page) => page.getByText("Run ended: succeeded").waitFor({ timeout: 60_000 })));
  for (const page of pages) {
    const lines = (await page.locator("#output").textContent()).trim().split("\n");
    assert.deepEqual(lines, Array.from({ length: 60 }, (_, n) => `line ${n + 1}`));
  }
  await context.close();
});

test("every screen says how old it is while its server does not answer", async () => {
  const context = await browser.newContext();
  context.setDefaultTimeout(20_000);
  const paths = ["", "jobs", "jobs/job-0", "timeline", "cluster", "settings", "audit", "new"];
  const pages = [];
  for (const path of paths) pages.push(await open(context, path));
  await pages[0].locator("#cluster-state", { hasText: "3 of 3 servers answer" }).waitFor();
  cluster.kill(server);
  for (const [at, page] of pages.entries()) {
    await page.getByText("The server does not answer").waitFor({ timeout: 5_000 });
    await page.getByText(/Last updated: .+, \d+ s ago/).waitFor();
    assert.equal(await page.locator("body.stale").count(), 1, paths[at]);
  }
  cluster.spawn(server);
  for (const page of pages) await page.locator("body:not(.stale)").waitFor();
  await pages[0].locator("#cluster-state", { hasText: "3 of 3 servers answer" }).waitFor();
  await context.close();
});

test("over HTTPS a browser speaks HTTP/2, and is signed in as before", async () => {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  const tls = await cluster.startWithTls();
  const page = await context.newPage();
  await page.goto(tls.url, { waitUntil: "load" });
  const protocols = await page.evaluate(() => performance.getEntries().map((it) => it.nextHopProtocol).filter(Boolean));
  assert.deepEqual([...new Set(protocols)], ["h2"]);
  await page.goto(`${tls.url}settings`);
  await page.locator("#new-token").getByLabel("Name").fill("ada");
  await page.getByRole("button", { name: "Create token" }).click();
  await page.locator("#created", { hasText: "Token ada created" }).waitFor();
  // HTTP/2 sends each cookie by itself.
  await context.addCookies([{ name: "another", value: "one", url: tls.url }]);
  await page.goto(`${tls.url}jobs`);
  await page.getByText("Signed in as ada").waitFor();
  await until("it is closed", async () => (await context.request.get(`${tls.url}health`)).ok());
  await context.close();
});
