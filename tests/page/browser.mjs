// Chromium, and the checks that every screen has to pass.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

export const launch = () => chromium.launch({
  executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium-headless-shell",
  args: ["--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
});

/** The browser of a user in Vienna. */
export const user = async (browser, options) => {
  const context = await browser.newContext({ locale: "en-GB", timezoneId: "Europe/Vienna", viewport: { width: 1_440, height: 900 }, ...options });
  context.setDefaultTimeout(20_000);
  return context;
};

/** Errors in the browser since the last test. */
const faults = [];

export const visit = async (context, url) => {
  const page = await context.newPage();
  page.on("pageerror", (error) => faults.push(`${url}: ${error.message}`));
  page.on("console", (line) => {
    // A server that is killed while it is asked, or that rejects an input, is no fault of the page.
    const isExpected = /ERR_(CONNECTION|INCOMPLETE|EMPTY)|status of 40[019]/.test(line.text());
    // The page of a job can be updated once more while the job is deleted.
    const isDeleted = /status of 404/.test(line.text()) && /:8080\/jobs\/[\w-]+$/.test(line.location().url);
    if (["error", "warning"].includes(line.type()) && !isExpected && !isDeleted) faults.push(`${url}: ${line.text()}`);
  });
  await page.goto(url, { waitUntil: "load" });
  return page;
};

/** Closes all pages, and fails if the browser has reported an error. */
export const tidy = async (context) => {
  // Closing a page that is just reloading may never end.
  for (const page of context.pages()) await Promise.race([page.close(), sleep(10_000, null, { ref: false })]);
  assert.deepEqual(faults.splice(0), [], "the browser complained");
};

export const button = (within, name) => within.getByRole("button", { name, exact: true });

/** Presses a button of the dialog that asks before a change. */
export const confirm = (page, name) => button(page.locator("#ask"), name).click();

/** Stores the picture of a screen in the folder SHOTS, and in `other` below it with the other colour scheme. */
const store = async (page, name) => {
  const isDark = await page.evaluate(() => matchMedia("(prefers-color-scheme: dark)").matches);
  await page.screenshot({ path: `${process.env.SHOTS}/${name}.png` });
  await page.emulateMedia({ colorScheme: isDark ? "light" : "dark" });
  await page.screenshot({ path: `${process.env.SHOTS}/other/${name}.png`, animations: "disabled" });
  await page.emulateMedia({ colorScheme: isDark ? "dark" : "light" });
};

/** Checks that a screen fits its window, and stores its picture if SHOTS is set. */
export const picture = async (page, name) => {
  if (process.env.SHOTS) await store(page, name);
  const wide = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  assert.ok(wide <= 0, `${name} is ${wide} px too wide`);
};

/** The same, and checks the screen with axe-core. */
export const inspect = async (page, name) => {
  await picture(page, name);
  if (!await page.evaluate(() => "axe" in globalThis)) await page.evaluate(axe);
  const { violations } = await page.evaluate(() => globalThis.axe.run({ preload: false, resultTypes: ["violations"] }));
  assert.deepEqual(violations.map((it) => `${name}: ${it.id}, ${it.nodes[0].html}`), []);
};

/** Checks a screen at the width of a desk and of a phone. */
export const inspectBoth = async (page, name) => {
  assert.equal(await page.locator("main img").count(), 0);
  await inspect(page, `${name}-desk`);
  await page.setViewportSize({ width: 390, height: 844 });
  await page.emulateMedia({ colorScheme: "dark" });
  await inspect(page, `${name}-phone`);
  await page.setViewportSize({ width: 1_440, height: 900 });
  await page.emulateMedia({ colorScheme: "light" });
};

/** The text in the YAML editor, which has to be short enough for all its lines to be drawn. */
export const readYaml = async (page) => {
  await page.getByLabel("YAML (all settings)").waitFor();
  return (await page.locator(".cm-line").allTextContents()).join("\n");
};

/** Pastes a text over that in the YAML editor. */
export const writeYaml = async (page, text) => {
  const editor = page.getByLabel("YAML (all settings)");
  await editor.waitFor();
  await editor.press("ControlOrMeta+a");
  await editor.evaluate((it, pasted) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/plain", pasted);
    it.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
  }, text);
};
