// A provider of OpenID Connect, by which ada and eve can sign in.
import { createServer } from "node:http";
import { Provider } from "oidc-provider";

const PEOPLE = { ada: ["staff", "ops"], eve: ["guests"] };

/** Answers at `issuer` for the client with these `redirects`, until it is closed. `more` replaces settings. */
export const start = async (issuer, id, secret, redirects, more = {}) => {
  const provider = new Provider(issuer, {
    clients: [{ client_id: id, client_secret: secret, redirect_uris: redirects }],
    claims: { openid: ["sub"], profile: ["name"], email: ["email"], groups: ["groups"], roles: ["realm_access"] },
    cookies: { keys: ["only for tests"] },
    pkce: { required: () => true },
    findAccount: (_, name) => ({
      accountId: name,
      claims: () => ({ sub: name, email: `${name}@example.com`, groups: PEOPLE[name] ?? [], realm_access: { roles: PEOPLE[name] } }),
    }),
    ...more,
  });
  const { hostname, port } = new URL(issuer);
  const server = createServer(provider.callback());
  await new Promise((done) => { server.listen(Number(port), hostname, done); });
  return server;
};
