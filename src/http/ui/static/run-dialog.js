// The dialog that runs a job: with parameters, for another day, or with other settings.
import { jobPath, request } from "./api.js";
import { entries, messageOf } from "./dom.js";
import { one } from "./elements.js";
import { once, report } from "./page.js";

const dialog = one("#run", HTMLDialogElement);
const form = one("form", HTMLFormElement, dialog);
const problem = one("[role=alert]", HTMLElement, dialog);

/** Returns the edited fields of one kind. The server knows the exact values of the others. @param {"param" | "setting"} kind */
const edited = (kind) => {
  /** @type {NodeListOf<HTMLInputElement>} */
  const fields = form.querySelectorAll(`[data-${kind}]`);
  const values = [...fields].filter((it) => it.value !== it.defaultValue)
    .map(({ dataset, value }) => [dataset[kind], "lines" in dataset ? entries(value, "\n") : value]);
  return values.length ? Object.fromEntries(values) : undefined;
};

const start = async () => {
  const { job = "" } = form.dataset;
  const path = `v1/${jobPath(job)}/run?replace`;
  const body = { params: edited("param"), executor_config: edited("setting"), for: new FormData(form).get("for") || undefined };
  try {
    report(`Run of ${job} requested`, path, await request("POST", path, body));
    dialog.close();
  } catch (error) {
    [problem.textContent, problem.hidden] = [messageOf(error), false];
    // The user may have closed it meanwhile.
    dialog.showModal();
    problem.scrollIntoView({ block: "center" });
  }
};
form.addEventListener("submit", (event) => {
  event.preventDefault();
  once(form, start);
});

/** Opens the dialog with the defaults of the job, so that no value of an earlier run hides in it. */
export const openRunDialog = () => {
  form.reset();
  problem.hidden = true;
  dialog.showModal();
};
