// Jobs with steps in Chromium: a run, its approval and its repeat, parameters, and a backfill.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";

import { button, confirm, inspect, inspectBoth, launch, picture, tidy, user, visit } from "./browser.mjs";
import { Cluster, until } from "./cluster.mjs";

const HOSTILE = "<img src=x onerror=alert(1)>\"'&";
let cluster, browser, context;

const step = (name, command, more) => ({ name, executor_config: { shell: "true", command }, ...more });
const save = (job) => cluster.call("s1", "POST", "v1/jobs", { schedule: "30 2 * * *", timezone: "Europe/Vienna", executor: "steps", ...job });
const open = (path) => visit(context, cluster.url("s1", path));
const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const isWithin = async (page, ...selectors) => {
  const [a, b] = await Promise.all(selectors.map((it) => page.locator(it).first().boundingBox()));
  return a.x >= b.x && a.y >= b.y && a.x + a.width <= b.x + b.width && a.y + a.height <= b.y + b.height;
};

before(async () => {
  cluster = await Cluster.start();
  await save({
    name: "nightly",
    params: { regions: { default: ["eu", "us"], description: HOSTILE }, mode: { of: ["changes", "full"], default: "changes" }, limit: 5 },
    steps: [
      step("start-db", "echo started"),
      step("extract", "sleep 1; echo extracted"),
      // Only the first element succeeds, until the second file exists.
      step("transform", `mkdir ${cluster.file("first")} || test -e ${cluster.file("mended")}`, { parents: ["extract"], for_each: { param: "regions" }, at_once: 1 }),
      { name: "confirm", parents: ["transform"], if: { param: "mode", is: "full" }, executor: "approval", executor_config: { question: `Replace all tables? ${HOSTILE}` } },
      step("load", "echo loaded", { parents: ["start-db", "transform", "confirm"] }),
      step("stop-db", "echo stopped", { run_on: "always", undoes: ["start-db"] }),
    ],
  });
  browser = await launch();
  context = await user(browser);
}, { timeout: 90_000 });
after(async () => { await browser?.close(); cluster?.stop(); });
afterEach(() => tidy(context));

test("the editor saves a job with steps from its form, and keeps the steps", async () => {
  const saved = await cluster.call("s1", "GET", "v1/jobs/nightly");
  const page = await open("jobs/nightly/edit");
  await page.getByLabel("YAML (all settings)").waitFor();
  await button(page, "Form").click();
  await page.getByLabel("Owner").fill("data");
  await button(page, "Review and save").click();
  await confirm(page, "Save");
  await page.waitForURL("**/jobs/nightly");
  const { owner, steps, params } = await cluster.call("s1", "GET", "v1/jobs/nightly");
  assert.deepEqual([owner, steps, params], ["data", saved.steps, saved.params]);
});

test("a run with parameters fails, is repeated, and is approved on the overview", async () => {
  const page = await open("jobs/nightly");
  await button(page, "Run now").click();
  await page.getByLabel("regions").fill(`eu\n${HOSTILE}\nasia`);
  await page.getByLabel("mode").selectOption("full");
  await page.getByLabel("For the day").fill("2024-12-24");
  await inspectBoth(page, "run-dialog");
  await button(page, "Start run").click();
  await page.getByRole("link", { name: "Open run" }).click();
  await shows(page, "#step tr", HOSTILE);
  await page.locator("#repeat").waitFor();
  await shows(page, "#graph [aria-current]", "transform, 2 of 3 failed");
  await shows(page, "#first-error", "File exists");
  await inspectBoth(page, "steps-failed");
  await page.locator("#graph [data-key=extract]").click();
  await shows(page, "#output", "extracted");
  await page.locator('#facts time[datetime^="2024-12-24T01:30"]').waitFor();
  assert.ok(await page.locator("#first-error").isHidden());
  await page.goBack();
  await shows(page, "#output", "File exists");

  writeFileSync(cluster.file("mended"), "");
  await page.locator("#repeat").click();
  await shows(page, "#again", "transform: 2 of 3 items");
  await inspectBoth(page, "steps-repeat");
  await button(page, "Rerun 5 steps").click();
  await shows(page, "#approvals", HOSTILE);
  await shows(page, "#steps", "Kept from round 1");
  await inspectBoth(page, "steps-approval");

  const overview = await open("");
  await inspectBoth(overview, "steps-overview");
  await button(overview, "Approve").click();
  await overview.getByLabel("Reason (optional)").fill("checked");
  await confirm(overview, "Approve");
  await page.bringToFront();
  await shows(page, "h1", "succeeded");
  await shows(page, "#steps", "checked");
});

test("a failed call names the step that has really failed, and the graphs lead to its run and back", async () => {
  const insert = `test \${param:region} != us || { echo 'error: table is full'; echo bye; exit 19; }`;
  await cluster.job("import", "true");
  await save({ name: "load-region", schedule: "@manually", params: { region: "eu" }, steps: [step("insert", insert)] });
  await save({
    name: "warehouse",
    steps: [
      { name: "load", executor: "job", executor_config: { job: "load-region", params: { region: "${run:item}" } }, for_each: ["eu", "us"] },
      { name: "imported", parents: ["load"], executor: "wait", executor_config: { job: "import" } },
      { name: "sign-off", parents: ["imported"], executor: "approval" },
      ...Array.from({ length: 18 }, (_, n) => step(`report-${n}`, "true", { parents: [n < 2 ? "sign-off" : `report-${n - 2}`] })),
    ],
  });
  await cluster.call("s1", "POST", "v1/jobs/warehouse/run?wait=20s", { for: "2024-12-24" });
  await cluster.call("s1", "POST", "v1/jobs/warehouse/run?wait=20s&whole", { for: "2024-12-24" });
  const page = await open("jobs/warehouse");
  await shows(page, "#troubles", /step insert of job load-region has failed for us: exit code 19\s*error: table is full/);
  await inspectBoth(page, "call-job");
  await page.locator("#graph [data-key=load]").click({ position: { x: 20, y: 15 } });
  await shows(page, "#cause samp", "error: table is full");
  await shows(page, "#step [data-key=us] samp", "error: table is full");
  assert.equal(await page.locator("#shares").textContent(), "1 failed, 20 blocked");
  assert.ok(await isWithin(page, ".graph svg", ".graph"), "the graph is cut off");
  assert.ok((await page.locator(".graph text").first().boundingBox()).height >= 13, "the names are too small");
  const looks = await page.locator(".graph [data-key]").evaluateAll((all) => all.slice(0, 4).map((it) => it.querySelector(".icon")?.getAttribute("d")));
  assert.equal(new Set(looks).size, 4);
  assert.equal((await page.locator(".graph .arrows").getAttribute("d")).split("z").length - 1, 20);
  assert.deepEqual((await page.locator("main time").allTextContents()).filter((it) => !/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d$/.test(it)), []);
  await inspectBoth(page, "call-run");
  await page.locator("#opens-load").click();
  await shows(page, "#facts", /trigger: call.*Called by the step load of warehouse.*region=us/s);
  await inspectBoth(page, "call-called");
  await page.locator("#caller").getByRole("link", { name: "warehouse" }).click();
  await page.getByLabel("Pages of the job").getByRole("link", { name: "Runs" }).click();
  await page.waitForURL("**/jobs/warehouse/runs");
  assert.deepEqual([await page.locator("#past tbody tr").count(), await page.locator(".nights thead a").count()], [2, 1]);
  await inspectBoth(page, "call-runs");
  await page.locator("#past .way").first().getByRole("link", { name: "insert" }).click();
  await shows(page, "#output", "table is full");

  await page.goto(cluster.url("s1", "workflows"));
  assert.deepEqual(await page.locator(".graph [data-key]").count(), 3);
  assert.equal(await page.locator(".graph .line:is(.on-call, .on-wait)").count(), 2);
  await inspectBoth(page, "call-workflows");
});

test("a problem counts runs apart from their attempts, and folds away once the job has recovered", async () => {
  await cluster.job("flaky", `test -e ${cluster.file("steady")}`, { tags: { role: "web" }, retries: 2, retry_backoff: "0s" });
  await cluster.run("flaky");
  const page = await open("jobs/flaky");
  await shows(page, "#troubles", "failed once, in 3 attempts");
  writeFileSync(cluster.file("steady"), "");
  await cluster.run("flaky");
  await page.getByText("Recovered problems: 1").waitFor();
  assert.ok(await page.locator(".problem").isHidden());
});

test("among 200 steps the running and then the failed one is open, and the graph fits, zooms and is searched", async () => {
  const long = "load-the-orders-of-all-regions-into-the-warehouse-and-check-them";
  const rest = Array.from({ length: 198 }, (_, n) => step(`part-${n}`, "true", { parents: [n < 18 ? long : `part-${n - 18}`] }));
  const wait = `echo waiting; timeout 60 sh -c 'until test -e ${cluster.file("go")}; do sleep 0.2; done'`;
  const fail = step(long, "echo error: attempt $CRONCLAVE_ATTEMPT; exit 1", { parents: ["first"], retries: 1, retry_backoff: "1s" });
  await save({ name: "large", steps: [...rest, step("first", wait), fail] });
  const page = await open("jobs/large");
  await button(page, "Run now").click();
  await button(page, "Start run").click();
  await page.getByRole("link", { name: "Open run" }).click();
  await shows(page, "#output", "waiting");
  writeFileSync(cluster.file("go"), "");
  await shows(page, "#output", /^error: attempt 2\s*$/);
  await page.locator("#repeat").waitFor();
  await page.getByRole("link", { name: "Round 1, attempt 1" }).click();
  await shows(page, "#output", "attempt 1");
  await page.getByRole("link", { name: "Line 1" }).click();
  await page.reload();
  await shows(page, ".linked", "attempt 1");

  assert.ok(await isWithin(page, `.graph text:text-is("${long}")`, ".graph [aria-current] rect"), "the name is cut");
  await picture(page, "steps-large");
  assert.ok(!await isWithin(page, ".graph svg", ".graph"));
  await button(page, "Fit").click();
  assert.ok(await isWithin(page, ".graph svg", ".graph"));
  await button(page, "Zoom in").click();
  assert.ok(!await isWithin(page, ".graph svg", ".graph"));
  const graph = () => page.locator(".graph svg").boundingBox();
  const small = await graph();
  await page.locator(".graph").hover({ position: { x: 120, y: 200 } });
  await page.keyboard.down("Control");
  await page.mouse.wheel(0, -100);
  await page.keyboard.up("Control");
  await until("the wheel has zoomed", async () => (await graph()).width > small.width);
  const large = await graph();
  await page.mouse.down();
  await page.mouse.move(20, 500);
  await page.mouse.up();
  assert.ok((await graph()).x < large.x, "a drag does not move the graph");
  await page.getByLabel("Find a step").fill("PART-197");
  await page.keyboard.press("Enter");
  await shows(page, "#step h2", "part-197 blocked");
  assert.ok(await isWithin(page, ".graph [aria-current]", ".graph"));
  assert.ok(await page.locator("#log").isHidden());
  await page.locator("#steps").getByRole("link", { name: long }).click();
  await shows(page, "#step h2", long);
  await page.getByRole("link", { name: "Rerun from here" }).click();
  await button(page, "Rerun 199 steps").waitFor();
});

test("a backfill is planned on a calendar, paused, resumed and cancelled", async () => {
  const page = await open("jobs/nightly/backfill");
  await page.getByLabel("First day").fill("2024-12-20");
  await page.getByLabel("Last day").fill("2025-01-20");
  assert.equal(await page.locator("#plan .actions").isVisible(), false, "the old plan can be started");
  await button(page, "Show plan").click();
  // The run for the 24th had other parameters, so it does not count.
  await button(page, "Start 32 runs").click();
  await shows(page, "#progress", /[1-9] of 32 runs succeeded/);
  await button(page, "Pause").click();
  await button(page, "Resume").waitFor();
  await inspectBoth(page, "steps-backfill");
  await button(page, "Resume").click();
  await shows(page, "#progress", "running");
  await button(page, "Cancel").click();
  await confirm(page, "Cancel backfill");
  await shows(page, "#progress", "Last backfill");
  await inspectBoth(await open("jobs/nightly"), "steps-job");
});

test("a bad night is rerun from its group of problems, and the rest is marked as done", async () => {
  const due = new Date(Date.now() + 5_000);
  const night = { schedule: `${due.getUTCSeconds()} ${due.getUTCMinutes()} ${due.getUTCHours()} * * *`, timezone: "UTC" };
  const check = `test -e ${cluster.file("repaired")} || { echo 'error: no database'; exit 3; }`;
  await Promise.all([
    ...["orders", "rates", "stock"].map((name) => cluster.job(name, check, night)),
    save({ name: "payroll", ...night, steps: [step("pay", "exit 4", { results: ["receipt"] }), step("book", "true", { parents: ["pay"] })] }),
  ]);
  await cluster.job("bill", "true", { parents: ["orders", "rates"] });
  const page = await open("");
  const rerun = page.locator(".problem", { hasText: "3 jobs" }).getByRole("link", { name: "Rerun" });
  await rerun.waitFor({ timeout: 30_000 });
  await until("the night to end", async () => (await cluster.call("s1", "GET", "v1/report")).counts.pending === 0);
  await inspect(page, "rerun-overview");
  await rerun.click();
  await shows(page, "#runs", "after orders, rates");
  await inspectBoth(page, "rerun-plan");
  await button(page.locator("#runs tr", { hasText: "stock" }), "Mark as done").click();
  await page.getByLabel("Note").fill(HOSTILE);
  await confirm(page, "Mark as done");
  writeFileSync(cluster.file("repaired"), "");
  await button(page, "Start 3 runs").click();
  await shows(page, "#total", "3 of 3 runs succeeded");
  await inspectBoth(page, "rerun-progress");

  const [{ id }] = await cluster.call("s1", "GET", "v1/jobs/payroll/runs");
  await page.goto(cluster.url("s1", `jobs/payroll/runs/${id}`));
  await button(page, "Mark as done").click();
  await page.getByLabel("Note").fill(HOSTILE);
  await page.getByLabel("Result receipt").fill("R7");
  await inspect(page, "mark-done");
  await confirm(page, "Mark as done");
  await shows(page, "#steps [data-key=book]", "succeeded");
  await shows(page, "#steps [data-key=pay]", HOSTILE);
});
