// Shows the output of a program as a terminal does: with colours, and with the last state of lines
// that were rewritten. Escape codes other than colours, erasing and cursor moves are dropped.
// @ts-nocheck

/** Maximum numbers of lines and of characters in the page. Older lines are removed. */
const LINES_MAX = 10_000;
const CHARS_MAX = 1_000_000;
/** Longer lines are broken. */
const LINE_MAX = 20_000;
/** Number of last lines that a program can still rewrite. */
const HEIGHT = 100;

/** A control sequence with its parameters and letter, a string such as a title, another code, or text (ECMA-48). */
const TOKEN = /\x1b\[([0-?]*)[ -/]*([@-~])|\x1b[\]P_^][^\x07\x1b\n]*(?:\x07|\x1b\\)?|\x1b[ -/]*[0-~]|[\0-\x08\n-\x1f\x7f]|([^\0-\x08\n-\x1f\x7f]+)/g;
/** A code whose end has not arrived yet. */
const UNFINISHED = /\x1b(?:\[[ -?]{0,64}|[\]P_^][^\x07\x1b\n]{0,2000}\x1b?|[ -/]{0,4})$/;

/** The 16 basic colours, light enough for text on the dark background. */
const BASIC = ["#8b9793", "#ff8f84", "#7fdc9f", "#f2cd6f", "#8ab9ff", "#e3a1f5", "#72d9de", "#dde5e1",
  "#9aa6a2", "#ffb0a8", "#a5f0bd", "#ffe49b", "#b3d1ff", "#f1c4fc", "#a3eef1", "#ffffff"];
const STYLES = {
  1: { fontWeight: "700" }, 2: { opacity: ".75" }, 3: { fontStyle: "italic" }, 4: { textDecoration: "underline" },
  9: { textDecoration: "line-through" }, 22: { fontWeight: "", opacity: "" }, 23: { fontStyle: "" },
  24: { textDecoration: "" }, 29: { textDecoration: "" }, 39: { color: "" }, 49: { background: "" },
};

/** One of xterm's 256 colours. */
const indexed = (n) => {
  if (n < 16) return BASIC[n];
  const level = (unit) => [0, 95, 135, 175, 215, 255][Math.floor((n - 16) / unit) % 6];
  return `rgb(${n > 231 ? Array(3).fill(n * 10 - 2_312) : [36, 6, 1].map(level)})`;
};

/** The style after the parameters of an SGR code; `undefined` for plain text. */
const styled = (before, parameters) => {
  const codes = parameters.replace(/8:2::/g, "8:2:").split(/[;:]/).map(Number);
  let style = before;
  while (codes.length) {
    const code = codes.shift();
    const [tens, digit] = [Math.floor(code / 10), code % 10];
    if (![3, 4, 9, 10].includes(tens) || digit === 9) {
      style = code ? { ...style, ...STYLES[code] } : undefined;
      continue;
    }
    let color = BASIC[digit + (tens > 4 ? 8 : 0)];
    if (digit === 8) color = codes.shift() === 5 ? indexed(codes.shift()) : `rgb(${codes.splice(0, 3)})`;
    style = { ...style, ...(tens % 2 ? { color } : { background: `color-mix(in srgb, ${color} 30%, transparent)` }) };
  }
  return style;
};

const draw = ({ element, chars, styles }) => {
  element.textContent = "";
  for (let from = 0, to = 1; from < chars.length; to += 1) {
    if (to < chars.length && styles[to] === styles[from]) continue;
    const text = Array.from(chars.slice(from, to), (char) => char ?? " ").join("");
    const part = styles[from] ? element.appendChild(document.createElement("span")) : element;
    Object.assign(part.style, styles[from]);
    part.append(text);
    from = to;
  }
  element.append("\n");
};

/** Writes into an element, with a child for each line. */
export class Terminal {
  #place;
  #lines = [];
  #row = 0;
  #column = 0;
  #style;
  #rest = "";
  #changed = new Set();
  /** The number that the next text has in the plain output, and the last number that a line got. */
  #number;
  #numbered = 0;

  /** `skipped` lines of the output come before the text that is written. */
  constructor(place, skipped = 0) {
    [this.#place, this.#number] = [place, skipped + 1];
    place.textContent = "";
  }

  /** Number of lines of the output before the first one in the page. */
  get dropped() {
    return (this.#lines.find((line) => line.number)?.number ?? 1) - 1;
  }

  /** Adds output. @returns {HTMLElement[]} the lines that have changed. */
  write(more) {
    const all = this.#rest + more;
    this.#rest = all.match(UNFINISHED)?.[0] ?? "";
    for (const [token, parameters, letter, text] of all.slice(0, all.length - this.#rest.length).matchAll(TOKEN)) {
      if (text) this.#print(text);
      else if (letter) this.#control(letter, parameters);
      else if (token === "\n") { this.#feed(); this.#number += 1; }
      else if (token === "\r") this.#column = 0;
      else if (token === "\b") this.#control("D", "");
    }
    this.#trim();
    const changed = [...this.#changed];
    this.#changed.clear();
    for (const line of changed) {
      line.element ??= this.#place.appendChild(document.createElement("span"));
      if (line.number) [line.element.id, line.element.dataset.line] = [`L${line.number}`, line.number];
      draw(line);
    }
    return changed.map((line) => line.element);
  }

  /** The line of the cursor, which is about to change. */
  #line() {
    if (!this.#lines[this.#row]) {
      // The rest of a long line has no number of its own.
      this.#lines[this.#row] = { number: this.#number > this.#numbered && this.#number, chars: [], styles: [] };
      this.#numbered = this.#number;
    }
    this.#changed.add(this.#lines[this.#row]);
    return this.#lines[this.#row];
  }

  #feed() {
    this.#line();
    [this.#row, this.#column] = [this.#row + 1, 0];
  }

  #print(text) {
    let line = this.#line();
    for (const char of text) {
      if (this.#column >= LINE_MAX) { this.#feed(); line = this.#line(); }
      line.chars[this.#column] = char;
      line.styles[this.#column] = this.#style;
      this.#column += 1;
    }
  }

  #control(letter, parameters) {
    if (/[<-?]/.test(parameters)) return;
    const given = Math.min(Number.parseInt(parameters, 10) || 0, 500);
    const count = given || 1;
    if (letter === "m") this.#style = styled(this.#style, parameters);
    if ("AF".includes(letter)) this.#row = Math.max(0, this.#lines.length - HEIGHT, this.#row - count);
    if ("BE".includes(letter)) this.#row = Math.min(this.#lines.length, this.#row + count);
    this.#column = Math.max(0, { C: this.#column + count, D: this.#column - count, E: 0, F: 0, G: count - 1 }[letter] ?? this.#column);
    if (letter === "K" && given === 1) this.#line().chars.fill(" ", 0, this.#column + 1);
    else if (letter === "K") this.#line().chars.splice(given ? 0 : this.#column);
  }

  #trim() {
    let [first, chars] = [this.#lines.length, 0];
    while (first > 0 && chars < CHARS_MAX && this.#lines.length - first < LINES_MAX) {
      first -= 1;
      chars += this.#lines[first].chars.length;
    }
    for (const line of this.#lines.splice(0, first)) {
      line.element?.remove();
      this.#changed.delete(line);
    }
    this.#row = Math.max(0, this.#row - first);
  }
}
