// A field for YAML: CodeMirror in the colours of the page.
import * as cm from "./codemirror.min.js";

/** @typedef {{ severity: "error" | "warning", line: number | null, text: string }} Remark */

const theme = cm.EditorView.theme({
  "&": { height: "100%", fontSize: ".8125rem" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.6" },
  ".cm-content": { caretColor: "var(--ink)" },
  ".cm-gutters": { background: "var(--paper)", color: "var(--quiet)", border: "0" },
  ".cm-activeLineGutter": { background: "var(--line)", color: "var(--ink)" },
  ".cm-tooltip, .cm-panels, .cm-textfield, .cm-button": { background: "var(--card)", color: "var(--ink)", borderColor: "var(--edge)" },
  ".cm-tooltip": { borderRadius: "6px", maxWidth: "min(32rem, 90vw)" },
  ".cm-tooltip.cm-tooltip-autocomplete > ul": { fontFamily: "var(--mono)", maxHeight: "15em" },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { padding: "3px 8px" },
  ".cm-tooltip-autocomplete ul li[aria-selected]": { background: "var(--accent)", color: "var(--on-accent)" },
});

const colours = cm.HighlightStyle.define([
  { tag: cm.tags.propertyName, color: "var(--busy)" },
  { tag: cm.tags.string, color: "var(--good)" },
  { tag: cm.tags.labelName, color: "var(--warn)" },
  { tag: cm.tags.comment, color: "var(--quiet)", fontStyle: "italic" },
]);

export class YamlEditor {
  #view;

  /**
   * @param {HTMLElement} host
   * @param {{ label: string, complete: import("./codemirror.min.js").CompletionSource, onChange: (isTyped: boolean) => void }} options
   */
  constructor(host, { label, complete, onChange }) {
    const keys = [cm.closeBracketsKeymap, cm.defaultKeymap, cm.historyKeymap, cm.searchKeymap, { key: "Tab", run: cm.acceptCompletion }, cm.indentWithTab];
    this.#view = new cm.EditorView({
      // Only in a shadow root does CodeMirror need no inline style sheet, which the Content-Security-Policy forbids.
      parent: host.attachShadow({ mode: "open" }),
      extensions: [
        cm.yaml(), theme, cm.syntaxHighlighting(colours), cm.highlightSpecialChars(),
        cm.lineNumbers(), cm.lintGutter(), cm.highlightActiveLineGutter(),
        cm.history(), cm.closeBrackets(), cm.autocompletion({ override: [complete], icons: false }), cm.keymap.of(keys.flat()),
        cm.EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
        cm.EditorView.updateListener.of(({ docChanged, transactions }) => {
          if (docChanged) onChange(!transactions.every((it) => it.isUserEvent("load")));
        }),
      ],
    });
  }

  get text() {
    return this.#view.state.doc.toString();
  }

  set text(insert) {
    const to = this.#view.state.doc.length;
    this.#view.dispatch({ changes: { from: 0, to, insert }, userEvent: "load", annotations: cm.Transaction.addToHistory.of(to > 0) });
  }

  /** Marks the lines of these remarks, and no others. @param {Remark[]} remarks */
  mark(remarks) {
    const marks = remarks.flatMap(({ severity, line, text }) => (line ? [{ ...this.#range(line), severity, message: text }] : []));
    this.#view.dispatch(cm.setDiagnostics(this.#view.state, marks));
  }

  /** Puts the cursor into a line. @param {number} line */
  goTo(line) {
    this.#view.dispatch({ selection: { anchor: this.#range(line).to }, scrollIntoView: true });
    this.#view.focus();
  }

  /** The text of a line without its indentation. @param {number} line */
  #range(line) {
    const { doc } = this.#view.state;
    const { to, text } = doc.line(Math.min(line, doc.lines));
    return { from: to - text.trimStart().length, to };
  }
}
