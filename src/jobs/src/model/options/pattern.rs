//! Matches the values of parameters against regular expressions: [`Pattern`].
//!
//! The syntax is that of the crate `regex`, but no automaton is built. That of `\w{1,64}` has 3 MB,
//! since `\w` stands for the letters of all scripts, and would be used for a few bytes. Instead,
//! each part of the expression maps the positions at which it can begin to those at which it ends.

use std::collections::BTreeSet;

use regex::RegexBuilder;
use regex_automata::util::look::{Look, LookMatcher};
use regex_syntax::hir::{Class, Hir, HirKind, Repetition};

use crate::collections::insertion::InsertAll as _;
use crate::executors::Quoted;

/// The most bytes of a pattern. Parsing takes 6 KB for each `\w`.
const PATTERN_LEN_MAX: usize = 16 << 10;

/// The most steps for all values of one run. Usual patterns take less than ten for a character.
const STEPS_MAX: usize = 2_000_000;

/// The most bytes of an automaton that version 0.5.0 builds.
const OLD_SIZE_MAX: usize = 1 << 20;

/// A parsed regular expression.
pub(super) struct Pattern(Hir);

/// The number of steps that matching has taken.
#[derive(Default)]
pub(super) struct Steps(usize);

impl Pattern {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        regex_syntax::parse(text).map(Self).map_err(|error| {
            let error = error.to_string();
            let why = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("the pattern {} is not valid: {why}", Quoted::new(text))
        })
    }

    /// Checks a pattern that is to be saved.
    pub(super) fn check(text: &str) -> Result<(), String> {
        match text.len() {
            0..=PATTERN_LEN_MAX => Self::parse(text).map(drop),
            len => {
                Err(format!("the pattern has {len} bytes: at most {PATTERN_LEN_MAX} are allowed"))
            }
        }
    }

    /// Returns whether a leader of version 0.5.0 would refuse each value for this pattern.
    pub(super) fn is_after_0_5(text: &str) -> bool {
        let build = || RegexBuilder::new(&format!("^(?:{text})$")).size_limit(OLD_SIZE_MAX).build();
        !text.is_empty() && build().is_err()
    }

    /// Returns whether the whole text matches, or `None` beyond [`STEPS_MAX`].
    pub(super) fn matches(&self, text: &str, steps: &mut Steps) -> Option<bool> {
        Some(Search { text, steps }.ends(&self.0, &[0])?.contains(&text.len()))
    }
}

struct Search<'a> {
    text: &'a str,
    steps: &'a mut Steps,
}

impl Search<'_> {
    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps.0 += steps;
        (self.steps.0 <= STEPS_MAX).then_some(())
    }

    /// Returns the sorted positions at which `part` can end if it begins at one of `starts`. The
    /// parser limits the depth.
    fn ends(&mut self, part: &Hir, starts: &[usize]) -> Option<Vec<usize>> {
        self.spend(1 + starts.len())?;
        let (text, each) = (self.text, starts.iter().copied());
        Some(match part.kind() {
            HirKind::Empty => starts.to_vec(),
            HirKind::Literal(literal) => {
                let found = each.filter(|at| text.as_bytes()[*at..].starts_with(&literal.0));
                found.map(|at| at + literal.0.len()).collect()
            }
            HirKind::Class(class) => {
                let after = |at: usize| {
                    let next = text.get(at..)?.chars().next()?;
                    contains(class, next).then_some(at + next.len_utf8())
                };
                each.filter_map(after).collect()
            }
            HirKind::Look(look) => {
                let look = Look::from_repr(look.as_repr())?;
                each.filter(|at| LookMatcher::new().matches(look, text.as_bytes(), *at)).collect()
            }
            HirKind::Capture(group) => self.ends(&group.sub, starts)?,
            HirKind::Concat(parts) => {
                let mut reached = starts.to_vec();
                for part in parts {
                    reached = self.ends(part, &reached)?;
                    if reached.is_empty() {
                        break;
                    }
                }
                reached
            }
            HirKind::Alternation(parts) => {
                let mut all = BTreeSet::new();
                for part in parts {
                    all.extend(self.ends(part, starts)?);
                }
                self.spend(all.len())?;
                all.into_iter().collect()
            }
            HirKind::Repetition(repetition) => self.repeat(repetition, starts.to_vec())?,
        })
    }

    fn repeat(&mut self, it: &Repetition, mut reached: Vec<usize>) -> Option<Vec<usize>> {
        for _ in 0..it.min {
            let next = self.ends(&it.sub, &reached)?;
            if next == reached {
                break;
            }
            reached = next;
        }
        let mut all: BTreeSet<usize> = reached.iter().copied().insert_all();
        for _ in it.min..it.max.unwrap_or(u32::MAX) {
            if reached.is_empty() {
                break;
            }
            reached = self.ends(&it.sub, &reached)?;
            self.spend(reached.len())?;
            // A position that fewer repetitions have reached leads to nothing new.
            reached.retain(|at| all.insert(*at));
        }
        Some(all.into_iter().collect())
    }
}

fn contains(class: &Class, wanted: char) -> bool {
    match class {
        Class::Unicode(class) => {
            let at = class.ranges().partition_point(|range| range.end() < wanted);
            class.ranges().get(at).is_some_and(|range| range.start() <= wanted)
        }
        // The parser allows only ASCII here.
        Class::Bytes(class) => {
            class.iter().any(|it| (char::from(it.start())..=char::from(it.end())).contains(&wanted))
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    fn matches(pattern: &str, text: &str) -> Option<bool> {
        Pattern::parse(pattern).unwrap().matches(text, &mut Steps::default())
    }

    fn one_of(random: &mut StdRng, all: &'static str) -> &'static str {
        all.split(' ').nth(random.random_range(0..all.split(' ').count())).unwrap()
    }

    fn draw(random: &mut StdRng, depth: u32) -> String {
        if depth == 0 {
            let all = r"a a b ab  . . [^a] [a-\xe4] (?i:\xc4) (?-u:\w) \s ^ $ \b \B (?m:$) \< \>";
            return one_of(random, all).to_owned();
        }
        let (left, right) = (draw(random, depth - 1), draw(random, depth - 1));
        let (between, times) = (one_of(random, "| "), one_of(random, "  * + ? *? {2} {1,2} {2,}"));
        format!("({left}{between}{right}){times}")
    }

    #[test]
    fn agrees_with_the_crate_regex() {
        let (random, mut matched) = (&mut StdRng::seed_from_u64(1), 0);
        for number in 0..400 {
            let pattern = draw(random, 1 + number % 3);
            let compiled = regex::Regex::new(&format!("^(?:{pattern})$")).unwrap();
            for len in 0..24 {
                let text: String =
                    (0..len % 6).map(|_| one_of(random, "a a b \u{e4} \n")).collect();
                let right = compiled.is_match(&text);
                assert_eq!(matches(&pattern, &text), Some(right), "{pattern} {text:?}");
                matched += usize::from(right);
            }
        }
        assert!((1_000..8_000).contains(&matched), "{matched}");
    }

    #[test]
    fn usual_patterns_take_the_longest_value_and_others_are_stopped() {
        let long = "a".repeat(16 << 10);
        for pattern in [r"[\w.-]{1,20000}", r"(\w+\s?)*", ".*a.*", "((a*)*)*", r"(\w+,)*\w+"] {
            assert_eq!(matches(pattern, &long), Some(true), "{pattern}");
        }
        assert_eq!(matches(r"\w{1,255}", &long), Some(false));
        assert_eq!(matches(r"(a?){20000}", &long), None);
        assert!(Pattern::check(&format!("{long}a")).is_err() && Pattern::check("a)(b").is_err());
    }
}
