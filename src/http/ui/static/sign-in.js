// Signs in again without leaving the page. So every draft stays, and the browser stores none.
// @ts-nocheck
import { make } from "./dom.js";
import { refresh } from "./fresh.js";

const pageOf = async (answer) => new DOMParser().parseFromString(await answer.text(), "text/html");

const ask = async () => {
  const token = make("input", { type: "password", required: true, autocomplete: "current-password" });
  const [error, provider] = [make("p.bad", { role: "alert" }), make("p")];
  const form = make("form.fields", {}, make("h2", {}, "Sign in again"), make("p.quiet", {}, "Your sign-in has ended. What you have typed is kept."),
    provider, make("label", {}, "Token", token), error,
    make("div.row", {}, make("button", { type: "button", onclick: () => dialog.close() }, "Cancel"), make("button.strong", {}, "Sign in")));
  const dialog = make("dialog", { id: "again", ariaLabel: "Sign in again" }, form);
  const done = () => dialog.close("yes");
  form.onsubmit = async (event) => {
    event.preventDefault();
    const answer = await fetch("login", { method: "POST", body: new URLSearchParams({ token: token.value }), redirect: "manual" }).catch(() => undefined);
    if (answer?.type === "opaqueredirect") done();
    else error.textContent = (answer && (await pageOf(answer)).querySelector("main p")?.textContent) ?? "The server does not answer.";
  };
  // The provider's pages open in another tab. The next update of this one shows that it has worked.
  fetch("./").then(pageOf).then((page) => {
    const link = page.querySelector("a[href^='login/provider']");
    if (link) provider.append(make("a.button", { href: "login/provider", target: "_blank" }, link.textContent));
  }, () => undefined);
  document.addEventListener("fresh", done);
  document.body.append(dialog);
  dialog.showModal();
  await new Promise((closed) => { dialog.onclose = closed; });
  document.removeEventListener("fresh", done);
  dialog.remove();
  refresh();
  return dialog.returnValue === "yes";
};

let asking;
/** Asks the user to sign in. Calls at the same time share one dialog. @returns {Promise<boolean>} */
export const signIn = () => {
  asking ??= ask().finally(() => { asking = undefined; });
  return asking;
};
