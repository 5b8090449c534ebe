// Times as they are in this browser.
// @ts-nocheck

const format = (options) => new Intl.DateTimeFormat(undefined, options);
const day = format({ weekday: "short", day: "numeric", month: "short" });
const year = format({ dateStyle: "medium" });
const seconds = format({ timeStyle: "medium" });
const minutes = format({ timeStyle: "short" });
const full = format({ dateStyle: "full", timeStyle: "long" });

/** The time zone of this browser. */
export const zone = day.resolvedOptions().timeZone;

/** A time in words, with the day only if it is another one. In a `brief` one, the day replaces the seconds. */
export const told = (at, isBrief = false) => {
  const now = new Date();
  const isToday = at.toDateString() === now.toDateString();
  const clock = (at.getSeconds() && (isToday || !isBrief) ? seconds : minutes).format(at);
  if (isToday) return clock;
  return `${(Math.abs(at - now) < 180 * 86_400_000 ? day : year).format(at)}, ${clock}`;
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
    if (!Number.isNaN(at.getTime())) [time.title, time.textContent] = [full.format(at), told(at, root.matches?.("#rows, tbody:not([id])") || !!time.closest("#list"))];
  }
  for (const label of root.querySelectorAll("[data-zone-label]")) label.textContent = zone;
  for (const tip of root.querySelectorAll("[data-at]")) tip.textContent = `${told(new Date(tip.dataset.at))}, ${tip.dataset.text}`;
  for (const text of root.querySelectorAll("strong.title, .cause span")) text.textContent = localizeText(text.textContent);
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
