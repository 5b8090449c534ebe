// Calls to the server.
// @ts-nocheck
import { refresh } from "./fresh.js";

/** Number of calls that are sent at a time for a list of jobs. */
const AT_ONCE = 4;

export const jobPath = (name) => `jobs/${encodeURIComponent(name)}`;

/**
 * Sends a call. An error has the reason as its message, and the JSON of the answer as `value`. If
 * the sign-in has expired, a change is sent again after the user has signed in.
 */
export const request = async (method, path, body, type = "application/json") => {
  const headers = body === undefined ? {} : { "content-type": type };
  const send = () => fetch(path, { method, headers, body: typeof body === "object" ? JSON.stringify(body) : body }).catch(() => {
    throw new Error("The server does not answer. It is unknown whether the action was carried out.");
  });
  let answer = await send();
  if (answer.status === 401) {
    refresh();
    if (method !== "GET" && await (await import("./sign-in.js")).signIn()) answer = await send();
  }
  if (answer.status === 401) throw new Error("You are signed out. Sign in, and try again.");
  const value = await answer.json().catch(() => ({}));
  if (!answer.ok) throw Object.assign(new Error(value.error ?? `${answer.status} ${answer.statusText}`), { value });
  return { value, run: answer.headers.get("x-cronclave-run") };
};

/** Sends a call, and returns the JSON of its answer. */
export const call = async (...all) => (await request(...all)).value;

/** Does `work` for each name. @returns {Promise<string[]>} the errors. */
export const each = async (names, work) => {
  const [failed, left] = [[], [...names]];
  const worker = async () => {
    for (let name = left.shift(); name !== undefined; name = left.shift()) {
      try { await work(name); } catch (error) { failed.push(`${name}: ${error.message}`); }
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  return failed;
};
