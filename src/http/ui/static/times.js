// Times as they are in this browser.
// @ts-nocheck

const full = new Intl.DateTimeFormat(undefined, { dateStyle: "full", timeStyle: "long" });

/** The time zone of this browser. */
export const zone = full.resolvedOptions().timeZone;

/** A time in the one format that all pages use: 2026-12-24 02:30:00. */
export const told = (at) => {
  const two = (...numbers) => numbers.map((it) => String(it).padStart(2, "0"));
  return `${two(at.getFullYear(), at.getMonth() + 1, at.getDate()).join("-")} ${two(at.getHours(), at.getMinutes(), at.getSeconds()).join(":")}`;
};

/** Converts the times in UTC within a text of the server. */
export const localizeText = (text) => text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (iso) => (Date.parse(iso) ? told(new Date(iso)) : iso));

/** Shows how long each pause still lasts. */
export const countDown = (root) => {
  for (const timer of root.querySelectorAll("[data-until]")) {
    const left = Math.max(0, Math.ceil((new Date(timer.dataset.until) - Date.now()) / 1_000));
    const [d, h, min] = [left / 86_400, left / 3_600 % 24, left / 60 % 60].map(Math.floor);
    if (d) timer.textContent = `${d} d ${h} h left`;
    else timer.textContent = h ? `${h} h ${min} min left` : `${min} min ${left % 60} s left`;
  }
};

/** Shows the times in a part of the page as they are here. */
export const localize = (root) => {
  for (const time of root.querySelectorAll("time:not([title])")) {
    const at = new Date(time.dateTime);
    if (!Number.isNaN(at.getTime())) [time.title, time.textContent] = [full.format(at), told(at)];
  }
  for (const label of root.querySelectorAll("[data-zone-label]")) label.textContent = zone;
  for (const tip of root.querySelectorAll("[data-at]")) tip.textContent = `${told(new Date(tip.dataset.at))}, ${tip.dataset.text}`;
  // Only sentences of the server: parameters and output are in elements of their own.
  for (const { childNodes } of root.querySelectorAll("strong.title, .cause > span, td.text, .answer, .tiles .sub")) {
    for (const node of childNodes) if (node.nodeType === Node.TEXT_NODE) node.data = localizeText(node.data);
  }
  countDown(root);
};

/** A time in a field is that of this browser, and is sent as UTC. */
export const localizeFields = () => {
  const shift = (at, sign) => new Date(at.getTime() + sign * at.getTimezoneOffset() * 60_000);
  for (const field of document.querySelectorAll("[data-time]")) {
    const at = new Date(`${field.value}Z`);
    if (!Number.isNaN(at.getTime())) field.value = shift(at, -1).toISOString().slice(0, 19);
    field.form.querySelector("[data-zone]").textContent = "";
    field.form.addEventListener("formdata", (event) => {
      event.formData.set(field.name, new Date(field.value).toISOString());
    });
  }
};
