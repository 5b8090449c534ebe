// Times, numbers and terms as all views show them.

/** The simulator counts microseconds. */
export const SECOND = 1_000_000;

export const seconds = (micros) => (micros / SECOND).toFixed(3);

/** Returns a length of time with as many digits as a reader needs. */
export const duration = (micros) => `${Number((micros / SECOND).toFixed(micros < SECOND / 10 ? 3 : 1))} s`;

export const list = new Intl.ListFormat("en-GB");

export const count = (number, noun) => `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;

/** Returns `length` numbers from `first` on. */
export const numbers = (length, first = 0) => Array.from({ length }, (_, at) => first + at);

const TERM_COLOURS = ["#f2a9c4", "#b9d98a", "#7fd6b9", "#f6c667", "#8fc0f2", "#d5a8ff"];

export const termColour = (term) => TERM_COLOURS[term % TERM_COLOURS.length];
