// Runs a job that is not saved, as a temporary job. So the real one keeps its status, its history and
// its child jobs untouched.
// @ts-nocheck
import { call, jobPath, request } from "./api.js";
import { make, said } from "./dom.js";
import { followOutput } from "./fresh.js";
import { Terminal } from "./terminal.js";

const dialog = document.getElementById("trial");
const [status, output] = [dialog.querySelector("[role=status]"), dialog.querySelector("pre")];

const follow = (execution) => {
  const terminal = new Terminal(output);
  status.replaceChildren(make("span.mark.mark-running", {}, "running"));
  followOutput(`${execution}/output?follow`, ({ name, data }) => {
    const { text, outcome } = JSON.parse(data ?? "{}");
    if (name === "output") terminal.write(text);
    if (name === "end") status.replaceChildren(make(`span.mark.mark-${outcome}`, {}, outcome), ` ${text ?? ""}`);
    output.scrollTop = output.scrollHeight;
  });
};

/** Runs the action of a job once, and shows its output until the dialog is closed. */
export const testRun = async (job) => {
  const { name } = await call("POST", "editor/test-run", job);
  const path = `v1/${jobPath(name)}`;
  let execution;
  // These calls are sent even if the tab is closing.
  const cancel = () => execution && fetch(`${execution}/cancel`, { method: "POST", keepalive: true }).catch(() => undefined);
  const remove = () => fetch(path, { method: "DELETE", keepalive: true }).catch(() => undefined);
  const isRunning = () => status.querySelector(".mark-running");
  // A job that still runs is kept, since its run could not be cancelled after it is deleted.
  const leave = () => (isRunning() ? cancel() : remove());
  addEventListener("pagehide", leave);
  try {
    execution = `${path}/executions/${(await request("POST", `${path}/run`)).run}`;
    follow(execution);
    dialog.showModal();
    await new Promise((closed) => { dialog.onclose = closed; });
    if (isRunning()) await cancel();
  } finally {
    removeEventListener("pagehide", leave);
    followOutput();
    if (!(await remove())?.ok) said("The temporary job could not be deleted.", make("a", { href: jobPath(name) }, "Open job"));
  }
};
