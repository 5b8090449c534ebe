// Creates tokens. The first one closes the cluster to all callers without one, so whoever creates it
// here keeps a way in.
// @ts-nocheck
import { call } from "./api.js";
import { asked, said } from "./dom.js";
import { refresh } from "./fresh.js";

const form = document.getElementById("new-token");

/** Creates a token, and shows it. @returns {Promise<string>} the token. */
const create = async (fields) => {
  const { token, name, warning } = await call("POST", "v1/tokens", JSON.stringify(fields));
  const line = document.createElement("p");
  line.className = "notice";
  const secret = document.createElement("output");
  [secret.className, secret.textContent] = ["mono", token];
  line.append(`Token ${name} created. Copy it now, it is not shown again: `, secret);
  document.getElementById("created").append(line);
  if (warning) said(warning);
  return token;
};

/** A name for an admin token that replaces none. */
const freeName = (other) => {
  const taken = [other, ...[...document.querySelectorAll("#tokens tbody th")].map((it) => it.textContent)];
  let name = "admin";
  for (let n = 2; taken.includes(name); n += 1) name = `admin-${n}`;
  return name;
};

/** Signs this browser in. */
const signIn = async (token) => {
  await fetch("login", { method: "POST", body: new URLSearchParams({ token }), redirect: "manual" });
};

const submit = async (fields) => {
  const lacksAdmin = document.querySelector("#lacks-admin p") !== null;
  const isAdmin = fields.role === "admin";
  if (lacksAdmin && !isAdmin) {
    const text = "No token has the role admin. Once there is a token, this page requires one, and nobody could "
      + "administer the cluster here. So an admin token is created for you first, and this browser is signed in with it.";
    if (!(await asked(text, "Create both tokens"))) return;
    await signIn(await create({ name: freeName(fields.name), role: "admin" }));
  }
  const token = await create(fields);
  if (lacksAdmin && isAdmin) await signIn(token);
  said("Token created");
  // The next token is no admin token by accident.
  form.elements.name.value = "";
  form.elements.role.selectedIndex = 0;
  refresh();
};

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const fields = Object.fromEntries([...new FormData(form)].filter(([, value]) => value !== ""));
  const { team } = form.elements.role.selectedOptions[0].dataset;
  if (team) fields.team = team;
  try { await submit(fields); } catch (error) { said(error.message); }
});
