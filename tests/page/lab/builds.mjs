// The two builds of the simulator that the tests compare. LAB names another folder of the lab, SIM another program.
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const target = fileURLToPath(new URL("../../../target", import.meta.url));

export const folder = process.env.LAB ?? join(target, "lab-test");

/** Returns the output of the native simulator. */
export const native = (...args) => {
  const { stdout, stderr, error } = spawnSync(process.env.SIM ?? join(target, "debug/cronclave-sim"), args, { encoding: "utf8" });
  if (error || stderr) throw error ?? new Error(stderr);
  return stdout;
};

/** Returns its output for the text of a plan. */
export const replay = (plan, ...args) => {
  const dir = mkdtempSync(join(tmpdir(), "cronclave-lab-"));
  try {
    writeFileSync(join(dir, "plan"), plan);
    return native("replay", join(dir, "plan"), ...args);
  } finally {
    rmSync(dir, { recursive: true });
  }
};

export const hashIn = (text) => text.match(/ hash ([0-9a-f]{16})/)[1];
