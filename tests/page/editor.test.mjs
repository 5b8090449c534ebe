// Writing and starting a job in Chromium: the YAML editor with its graph, owners, and the run dialog.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";

import { button, confirm, inspectBoth, launch, picture, readYaml, tidy, user, visit, writeYaml } from "./browser.mjs";
import { Cluster, until } from "./cluster.mjs";

const PIPELINE = `# Ask the data team first.
name: orders
schedule: 30 2 * * *
params: { region: eu }
steps:
  - name: extract
    results: [rows]
    executor_config: { command: "echo '# no comment'" }
  - name: load
    parents: [extract]
    if: { result: extract.rows, above: 0 }
    executor_config: { command: load }
  - name: alarm
    parents: [load]
    run_on: failure
    executor: http
    executor_config:
      url: https://example.com/alarm
`;
let cluster, browser, context;

const open = (path) => visit(context, cluster.url("s1", path));
const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const openPipeline = async () => {
  const page = await open("new");
  await button(page, "YAML").click();
  await writeYaml(page, PIPELINE);
  await shows(page, "#would", "succeeded");
  return page;
};

before(async () => {
  cluster = await Cluster.start();
  browser = await launch();
  context = await user(browser);
}, { timeout: 90_000 });
after(async () => { await browser?.close(); cluster?.stop(); });
afterEach(() => tidy(context));

test("the graph follows the text, a click lets a step fail, and an error is marked in its line", async () => {
  const page = await openPipeline();
  await button(page, "extract, succeeded").click();
  await shows(page, ".notes", "load blocked");
  await button(page, "alarm, succeeded").waitFor();
  await inspectBoth(page, "editor");
  await button(page, "extract, failed").press("Space");
  await page.getByLabel("extract.rows").fill("0");
  await button(page, "load, left out").waitFor();

  await writeYaml(page, PIPELINE.replace("[extract]", "[<img src=x>]"));
  await shows(page, "#remarks", /Line 10: .*unknown step "<img/);
  assert.equal((await page.locator(".cm-lintRange-error").allTextContents()).join(""), "parents: [<img src=x>]");
  await button(page, "Line 10").click();
  await shows(page, ".cm-activeLineGutter", "10");
  await picture(page, "editor-error");
  await page.keyboard.press("Shift+Home");
  await page.keyboard.type("parents: extract # why? /c");
  await page.locator("#what-if:not([inert])").waitFor();
  assert.match(await readYaml(page), /^ {4}parents: extract # why\? \/c$/m);
});

test("completion knows the keys and values at the cursor, and the names in the job", async () => {
  const page = await openPipeline();
  for (const [start, typed, offered] of [
    ["", "concu", "concurrency"],
    ["step_defaults:\n  ", "cw", "cwd"],
    ["    depends_on: ", "[load, e", "extract"],
    ["timezone: ", "Vienn", "Europe/Vienna"],
    ["      ", "expectC", "expectCode"],
    ["    undoes:\n      - ", "l", "load"],
    ["    undoes: ", "[load, e", "extract"],
    ["    if: ", "{ result: e", "extract.rows"],
    ["    for_each: ", "{ p", "param"],
    ["      body: ", "${param:", "region"],
    ["  - ", "may", "may_fail"],
  ]) {
    await writeYaml(page, PIPELINE + start);
    await page.keyboard.type(typed);
    await page.getByRole("option", { name: offered, exact: true, selected: true }).waitFor();
  }
  await picture(page, "editor-completion");
  await page.getByRole("option", { name: "may_fail" }).click();
  assert.equal(await readYaml(page), `${PIPELINE}  - may_fail: `);
});

test("neither the form nor a save drops comments without a warning", async () => {
  const page = await openPipeline();
  await button(page, "Form").click();
  await confirm(page, "Cancel");
  await button(page, "Review and save").click();
  await shows(page, "#ask", "1 comment will not be saved");
  await picture(page, "editor-comments");
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download the YAML" }).click()]);
  assert.equal(readFileSync(await download.path(), "utf8"), PIPELINE);
  await confirm(page, "Cancel");
  await button(page, "Form").click();
  await confirm(page, "Switch to the form");
  await page.getByLabel("Owner").fill("data");
  await button(page, "Review and save").click();
  await confirm(page, "Save");
  await page.waitForURL("**/jobs/orders");
});

test("the header selects the jobs of a search, and an edit warns of their repository", async () => {
  for (const name of ["shop-a", "shop-b", "other"]) await cluster.job(name, "true", { managed_by: "git/shop" });
  const page = await open("jobs/shop-a/edit");
  await shows(page, "#managed", "Managed by git/shop");
  await picture(page, "editor-managed");
  await page.goto(cluster.url("s1", "jobs"));
  await page.getByLabel("Search").fill("shop-");
  await shows(page, "#count", "2 of");
  await page.getByLabel("Select all shown").check();
  await button(page, "Edit").click();
  await page.locator("#bulk").getByLabel("Owner").fill("Ada");
  await shows(page, "#bulk .notice", "shop-a and 1 more: Managed by git/shop");
});

test("the run dialog shows the present defaults, keeps a rejected input, and runs what it shows", async () => {
  const save = (days) => cluster.job("purge", "echo ${param:scope} ${param:days} $NOTE", {
    tags: { role: "web" }, params: { scope: { default: "all", pattern: "[a-z]+" }, days },
  });
  await save(7);
  const page = await open("jobs/purge");
  await button(page, "Run now").click();
  await page.getByLabel("scope").fill("No!");
  await page.getByText("Settings for one run").click();
  await page.getByLabel("env", { exact: true }).fill("NOTE=once");
  await save(30);
  await until("the new default is shown", async () => await page.getByLabel("days").inputValue() === "30");
  await button(page, "Start run").click();
  await shows(page, "#run [role=alert]", "scope");
  await picture(page, "run-rejected");
  await page.getByLabel("scope").fill("staging");
  await button(page, "Start run").click();
  await page.getByRole("link", { name: "Open run" }).click();
  await shows(page, "#output", "staging 30 once");
  assert.equal((await cluster.call("s1", "GET", "v1/jobs/purge/executions")).length, 1);
});
