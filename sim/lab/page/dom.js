// Helpers for elements. Texts are never read as HTML: plans come from links.

export const $ = (id) => document.getElementById(id);

/** Creates an element with properties and children. */
export const element = (tag, properties, ...children) => {
  const created = Object.assign(document.createElement(tag), properties);
  created.append(...children);
  return created;
};

const shown = new WeakMap();

/** Replaces the children of `parent` by those of `build()`, unless it already shows the same `data`. */
export const update = (parent, data, build) => {
  const key = JSON.stringify(data);
  if (shown.get(parent) === key) return;
  shown.set(parent, key);
  parent.replaceChildren(...build());
};

/** Sets a text only if it differs, so that screen readers do not repeat it. */
export const setText = (parent, text) => update(parent, text, () => [text]);

/** Shows a notice, or hides it if there is no text. */
export const notify = (notice, text = "") => {
  notice.hidden = !text;
  setText(notice, text);
};

/** Clears a canvas, and returns its context with the size in CSS pixels. */
export const clearCanvas = (canvas) => {
  const { clientWidth: width, clientHeight: height } = canvas;
  const [across, down] = [width, height].map((length) => Math.round(length * devicePixelRatio));
  if (canvas.width !== across || canvas.height !== down) Object.assign(canvas, { width: across, height: down });
  const pen = canvas.getContext("2d");
  pen.reset();
  pen.scale(devicePixelRatio, devicePixelRatio);
  return { pen, width, height };
};

/** Offers a text as a file. */
export const download = (name, text) => {
  const href = URL.createObjectURL(new Blob([text]));
  element("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
};
