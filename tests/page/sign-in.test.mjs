// @ts-check
// Sign-in with a real provider of OpenID Connect in several configurations. It needs no browser.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { binary, PROVIDER, until } from "./cluster.mjs";
import { start } from "./provider.mjs";

const HOST = "127.72.0.6";
const PAGE = `http://${HOST}:8080/`;

/**
 * Follows the redirects of a sign-in, and submits the forms of the provider.
 * @param {string} login
 * @returns {Promise<string>} the text of the refusal, or the status of a read and of a call for admins
 */
const signIn = async (login) => {
  /** @type {Map<string, string>} */
  const cookies = new Map();
  /** @type {(url: string, body?: URLSearchParams) => Promise<Response>} */
  const call = async (url, body) => {
    const headers = { cookie: [...cookies.values()].join("; "), connection: "close" };
    const answer = await fetch(url, { method: body ? "POST" : "GET", body, headers, redirect: "manual" });
    for (const line of answer.headers.getSetCookie()) cookies.set(line.split("=")[0], line.split(";")[0]);
    const next = answer.headers.get("location");
    return next ? call(new URL(next, url).href) : answer;
  };
  let answer = await call(`${PAGE}login/provider`);
  for (const prompt of ["login", "consent"]) answer = await call(answer.url, new URLSearchParams({ prompt, login }));
  if (!cookies.has("cronclave")) return answer.text();
  return `${(await call(`${PAGE}v1/jobs`)).status} ${(await call(`${PAGE}v1/tokens`)).status}`;
};

/** The configuration of a provider that has the roles only in its access tokens, as Keycloak has by default. */
const LIKE_KEYCLOAK = {
  claims: { openid: ["sub"] },
  features: {
    userinfo: { enabled: false },
    resourceIndicators: {
      defaultResource: () => PAGE,
      getResourceServerInfo: () => ({ scope: "", accessTokenFormat: "jwt" }),
    },
  },
  /** @type {(context: unknown, token: { accountId: string }) => object} */
  extraTokenClaims: (_, { accountId }) => ({ realm_access: { roles: accountId === "ada" ? ["ops"] : [] } }),
};

/** @type {(method: string) => object} */
const only = (method) => ({ clientAuthMethods: [method], clientDefaults: { token_endpoint_auth_method: method } });

/** @type {[name: string, claim: string, secret: string, configuration: object][]} */
const CASES = [
  ["nested roles from userinfo", "realm_access.roles", PROVIDER.secret, {}],
  ["nested roles in the ID token", "realm_access.roles", PROVIDER.secret, { features: { userinfo: { enabled: false } } }],
  ["nested roles in the access token", "realm_access.roles", PROVIDER.secret, LIKE_KEYCLOAK],
  ["the secret in the form", "groups", PROVIDER.secret, only("client_secret_post")],
  ["a public client", "groups", "", only("none")],
];

for (const [name, claim, secret, configuration] of CASES) {
  test(`sign-in with ${name}`, async (context) => {
    const provider = await start(PROVIDER.issuer, PROVIDER.id, secret || undefined, [`${PAGE}login/back`], configuration);
    // This provider accepts a secret in the header even if it does not offer that.
    if (name.endsWith("in the form")) {
      provider.prependListener("request", (request) => { if (request.url === "/token") delete request.headers.authorization; });
    }
    const dir = mkdtempSync(join(tmpdir(), "cronclave-sign-in-"));
    const server = spawn(binary, ["agent", "--server", "--bootstrap-expect", "1", "--node-name", "one", "--profile", "local",
      "--bind-addr", HOST, "--http-addr", `${HOST}:8080`, "--data-dir", dir, "--oidc-issuer", PROVIDER.issuer,
      "--oidc-client-id", PROVIDER.id, "--oidc-client-secret", secret, "--oidc-page", PAGE, "--oidc-claim", claim,
      "--oidc-role", "ops=operator"], { stdio: "ignore" });
    const ended = once(server, "exit");
    context.after(async () => {
      server.kill("SIGKILL");
      provider.close().closeAllConnections();
      await ended;
      rmSync(dir, { recursive: true, force: true, maxRetries: 20 });
    });
    await until("the server is ready", async () => (await fetch(`${PAGE}health?ready`)).ok);
    assert.equal(await signIn("ada"), "200 403");
    assert.match(await signIn("eve"), /has no access: none of the groups/);
  });
}
