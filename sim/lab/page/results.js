// Shows the score and the verdict.
import { $, element, notify, setText, update } from "./dom.js";
import { duration } from "./format.js";
import { FATES, scoreOf, verdictOf } from "./score.js";

const partOf = ({ name, number, time }) => {
  // A sign stands for marks on the timeline.
  const [sign, colour] = (number && FATES[name]) || [];
  const words = time ? [`${name} `, element("b", {}, time)] : [element("b", {}, number.toLocaleString("en")), ` ${name}`];
  const part = element("li", { style: colour ? `--tone: ${colour}` : "" }, ...words);
  if (sign) part.dataset.sign = sign;
  return part;
};

export const drawResults = (run, { isChallenge }) => {
  const parts = scoreOf(run);
  update($("score"), parts, () => parts.map(partOf));
  const verdict = verdictOf(run);
  const outlook = run.verdictAt
    ? `It follows when the cluster has settled, from ${duration(run.verdictAt)} on.`
    : "Break something, and it follows a few seconds later.";
  const { title = "Verdict", mood = "", text = outlook, note = "" } = verdict ?? {};
  const result = run.score.twice ? "You win" : "Not won";
  $("verdict").dataset.mood = mood;
  setText($("verdict-title"), isChallenge && verdict ? `${result} · ${title}` : title);
  // The time of the outlook moves, which a screen reader should not announce.
  $("verdict").ariaLive = verdict ? "polite" : "off";
  setText($("verdict-text"), text);
  notify($("verdict-note"), note);
};
