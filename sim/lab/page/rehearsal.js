// The dialog that rehearses the jobs of a backup. The file only goes to a worker.
import { connect, load } from "./connection.js";
import { $, download, element, notify } from "./dom.js";

/** The largest backup in MiB. The module has 4 GiB for the file and the states of all servers. */
const BACKUP_MAX = 256;

const form = $("rehearsal-form");
let connection;

const valueOf = ({ type, value, checked }) => {
  if (type === "checkbox") return checked;
  if (type === "number") return Number(value);
  if (type === "textarea") return value.split("\n").map((line) => line.trim()).filter(Boolean);
  return value.trim() || null;
};

/** The fields have the names of the options of a rehearsal. */
const options = () =>
  Object.fromEntries([...form.querySelectorAll("[name]:not([type=file])")].map((field) => [field.name, valueOf(field)]));

const chosenBackup = async () => {
  const [file] = form.elements.backup.files;
  if (!file) throw new Error("no backup is chosen. Choose a file, or use the sample.");
  if (file.size > BACKUP_MAX * 2 ** 20) {
    throw new Error(`${file.name} has more than ${BACKUP_MAX} MiB. Use cronclave-sim rehearse for it.`);
  }
  return new Uint8Array(await file.arrayBuffer());
};

/** Stops the rehearsal in progress, and goes on with `next` if there is one. */
const setConnection = (next) => {
  connection?.close();
  connection = next;
  $("cancel").hidden = $("progress").hidden = !next;
  $("progress").value = 0;
};

form.onsubmit = async (event) => {
  event.preventDefault();
  notify($("rehearsal-error"));
  $("report").replaceChildren();
  $("save-report").hidden = true;
  try {
    const backup = await (event.submitter === $("use-sample") ? load("sample.jsonl") : chosenBackup());
    setConnection(connect((progress) => { $("progress").value = progress; }));
    const { page } = await connection.ask({ rehearse: options() }, backup);
    $("report").append(element("iframe", { title: "Report", sandbox: "allow-scripts", srcdoc: page }));
    $("report").scrollIntoView({ block: "nearest" });
    Object.assign($("save-report"), { hidden: false, onclick: () => download("rehearsal.html", page) });
  } catch (error) {
    notify($("rehearsal-error"), `Cannot rehearse: ${error.message}`);
  }
  setConnection();
};

$("cancel").onclick = () => setConnection();
