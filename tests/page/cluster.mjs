// Three real servers and an agent, with jobs as people have them.
import { execFileSync, spawn } from "node:child_process";
import { mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export const binary = process.env.CRONCLAVE ?? new URL("../../target/debug/cronclave", import.meta.url).pathname;

/** Asks until `ask` gives something. */
export const until = async (what, ask, patience = 40_000) => {
  const end = Date.now() + patience;
  for (;;) {
    const found = await ask().catch(() => undefined);
    if (found) return found;
    if (Date.now() > end) throw new Error(`waited in vain until ${what}`);
    await sleep(100);
  }
};

/** By whom people sign in, and what they know the cluster by. */
export const PROVIDER = { issuer: "http://127.72.0.9:8080", id: "cronclave", secret: "a secret: 100 %" };

export class Cluster {
  #dir = mkdtempSync(join(tmpdir(), "cronclave-page-"));
  #nodes = new Map();

  static async start() {
    const cluster = new Cluster();
    process.once("exit", () => cluster.stop());
    for (const name of ["s1", "s2", "s3", "worker"]) cluster.spawn(name);
    await until("a leader is there and all are alive", async () => {
      const members = await cluster.call("s1", "GET", "v1/members");
      return members.filter((member) => member.statusText === "alive").length === 4 && cluster.leader();
    });
    return cluster;
  }

  spawn(name) {
    const number = ["s1", "s2", "s3", "worker"].indexOf(name) + 1;
    const role = name === "worker" ? ["--tag", "role=web", "--tag", "zone=north"]
      : ["--server", "--bootstrap-expect", "3", "--tag", "zone=south"];
    const log = openSync(join(this.#dir, `${name}.log`), "a");
    const args = ["agent", ...role, "--node-name", name, "--bind-addr", `127.72.0.${number}`,
      "--http-addr", `127.72.0.${number}:8080`, "--data-dir", join(this.#dir, name),
      "--retry-join", "127.72.0.1", "--retry-join", "127.72.0.2", "--retry-join", "127.72.0.3",
      "--encrypt", "AAECAwQFBgcICQoLDA0ODw==", "--oidc-issuer", PROVIDER.issuer, "--oidc-client-id", PROVIDER.id,
      "--oidc-client-secret", PROVIDER.secret, "--oidc-page", this.url(name), "--oidc-role", "ops=operator"];
    this.#nodes.set(name, spawn(binary, args, { stdio: ["ignore", log, log] }));
  }

  /** Starts a server of its own that answers over HTTPS. */
  async startWithTls() {
    const [cert, key] = ["cert.pem", "key.pem"].map((name) => join(this.#dir, name));
    execFileSync("openssl", ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2",
      "-subj", "/CN=127.72.0.5", "-addext", "subjectAltName=IP:127.72.0.5", "-keyout", key, "-out", cert], { stdio: "ignore" });
    const log = openSync(join(this.#dir, "tls.log"), "a");
    const args = ["agent", "--server", "--bootstrap-expect", "1", "--node-name", "tls", "--bind-addr", "127.72.0.5",
      "--http-addr", "127.72.0.5:8443", "--data-dir", join(this.#dir, "tls"), "--http-cert-file", cert, "--http-key-file", key];
    this.#nodes.set("tls", spawn(binary, args, { stdio: ["ignore", log, log] }));
    const url = "https://127.72.0.5:8443/";
    const leads = () => execFileSync("curl", ["-skf", "-m", "5", `${url}v1/leader`], { stdio: "ignore" });
    await until("the server with HTTPS leads", async () => { leads(); return true; });
    return { url };
  }

  /** The path of a file that is deleted with the cluster. */
  file(name) {
    return join(this.#dir, name);
  }

  kill(name) {
    this.#nodes.get(name).kill("SIGKILL");
    this.#nodes.delete(name);
  }

  stop() {
    for (const name of [...this.#nodes.keys()]) this.kill(name);
    const remove = () => rmSync(this.#dir, { recursive: true, force: true, maxRetries: 3, retryDelay: 100 });
    try {
      remove();
    } catch {
      // A supervisor writes a file when its agent is gone. Node's own retries do not list the folder again.
      remove();
    }
  }

  url(name, path = "") {
    return `http://127.72.0.${["s1", "s2", "s3", "worker"].indexOf(name) + 1}:8080/${path}`;
  }

  async call(name, method, path, body) {
    const answer = await fetch(this.url(name, path), {
      method,
      body: body && JSON.stringify(body),
      signal: AbortSignal.timeout(20_000),
    });
    const text = await answer.text();
    if (!answer.ok) throw new Error(`${method} ${path}: ${answer.status} ${text}`);
    return text && JSON.parse(text);
  }

  async leader() {
    for (const name of this.#nodes.keys()) {
      const leader = await this.call(name, "GET", "v1/leader").catch(() => undefined);
      if (leader) return leader.Name;
    }
    return undefined;
  }

  /** Stores a job whose command a shell runs. */
  job(name, command, more = {}) {
    const shell = { executor: "shell", executor_config: { shell: "true", command } };
    return this.call("s1", "POST", "v1/jobs", { name, schedule: "@manually", ...shell, ...more });
  }

  /** Runs a job, and gives its execution once it has ended. */
  async run(name) {
    return this.call("s1", "POST", `v1/jobs/${name}/run?wait=20s`);
  }
}
