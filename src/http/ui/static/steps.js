// Pages of runs with steps and of backfills: they move between events too.
import { soon } from "./fresh.js";

/** How often a page with a running clock is renewed, in milliseconds. */
const EVERY = 2_000;
setInterval(() => { if (document.querySelector("[data-moves]")) soon(); }, EVERY);

// The button of a backfill or a rerun starts the plan that is shown, so it goes once the form says something else.
document.getElementById("period")?.addEventListener("input", () => document.getElementById("plan")?.classList.add("outdated"));
