//! Finds the sections of the manual that have all words of a search: [`find`].

use std::cmp::Reverse;

use super::markdown::{Page, Section};

/// Maximum number of results that are shown.
const HITS_MAX: usize = 30;

/// A word counts at most this often in a section, so that long sections do not always win.
const REPEATS_MAX: usize = 5;

/// Length of an excerpt in bytes, and how many of them come before the first word that was found.
const EXCERPT_LEN: usize = 240;
const EXCERPT_LEAD: usize = 80;

/// A section that was found.
pub(super) struct Hit<'a> {
    pub(super) page: &'a Page,
    pub(super) section: &'a Section,
    /// The pieces of an excerpt, each with whether it was searched for.
    pub(super) excerpt: Vec<(String, bool)>,
}

/// Returns the best results, and the number of all.
pub(super) fn find<'a>(pages: &'a [Page], query: &str) -> (Vec<Hit<'a>>, usize) {
    let query = folded(query);
    let words: Vec<&str> = query.split_whitespace().filter_map(trimmed).collect();
    if words.is_empty() {
        return (Vec::new(), 0);
    }
    let sections = pages.iter().flat_map(|page| page.sections.iter().map(move |it| (page, it)));
    let mut found: Vec<_> =
        sections.filter_map(|(page, it)| Some((score(page, it, &words)?, page, it))).collect();
    found.sort_by_key(|(score, ..)| Reverse(*score));
    let hits = found.iter().take(HITS_MAX);
    let hits =
        hits.map(|(_, page, section)| Hit { page, section, excerpt: excerpt(section, &words) });
    (hits.collect(), found.len())
}

/// Returns a text of the same length in which `Disk full`, `disk_full` and `disk-full` are equal.
fn folded(text: &str) -> String {
    text.to_ascii_lowercase().replace(['_', '-'], " ")
}

/// Returns a word without the quotes and the punctuation that come with a pasted message.
fn trimmed(word: &str) -> Option<&str> {
    Some(word.trim_matches(|it| "\"'`,.:;?!()".contains(it))).filter(|word| !word.is_empty())
}

/// Returns how well a section matches, or `None` if it lacks a word. Its heading counts most, then
/// the words in their order, then the title of its page.
fn score(page: &Page, section: &Section, words: &[&str]) -> Option<usize> {
    let [title, heading, text] =
        [&page.title, &section.heading, &section.text].map(|it| folded(it));
    let (mut score, mut is_its_own) = (0, false);
    for word in words {
        let own =
            10 * usize::from(heading.contains(word)) + text.matches(word).take(REPEATS_MAX).count();
        let all = own + 3 * usize::from(title.contains(word));
        if all == 0 {
            return None;
        }
        (score, is_its_own) = (score + all, is_its_own || own > 0);
    }
    let phrase = words.join(" ");
    // A row of a table that begins with the words defines them, as a heading does.
    let is_defined = heading == phrase || text.contains(&format!("\n{phrase} |"));
    let is_phrase = heading.contains(&phrase) || text.contains(&phrase);
    // "SSO" is also a part of "processor", which is a worse match.
    let begins_words = words.iter().all(|word| {
        [&title, &heading, &text].iter().any(|text| {
            text.match_indices(word).any(|(at, _)| !text[..at].ends_with(char::is_alphanumeric))
        })
    });
    score += 20 * usize::from(begins_words);
    is_its_own.then_some(score + 40 * usize::from(is_defined) + 15 * usize::from(is_phrase))
}

/// Returns a part of the first line that has most of the words.
fn excerpt(section: &Section, words: &[&str]) -> Vec<(String, bool)> {
    let phrase = words.join(" ");
    let rank = |line: &&str| {
        let line = folded(line);
        let count = words.iter().filter(|word| line.contains(**word)).count();
        Reverse((count, line.starts_with(&phrase), line.contains(&phrase)))
    };
    let lines = section.text.lines().map(|line| line.trim_matches([' ', '|']));
    let line = lines.filter(|line| !line.is_empty()).min_by_key(rank).unwrap_or_default();
    let lower = folded(line);
    let first = lower.find(&phrase).or_else(|| words.iter().filter_map(|it| lower.find(it)).min());
    let from = line.floor_char_boundary(first.unwrap_or_default().saturating_sub(EXCERPT_LEAD));
    let to = line.floor_char_boundary(from + EXCERPT_LEN);
    let mut pieces: Vec<(String, bool)> = Vec::new();
    pieces.extend((from > 0).then(|| ("\u{2026}".to_owned(), false)));
    let mut marked_to = 0;
    for (at, letter) in line[from..to].char_indices() {
        let begun = words.iter().filter(|word| lower[from + at..].starts_with(**word));
        marked_to = begun.map(|word| at + word.len()).fold(marked_to, usize::max);
        match pieces.last_mut().filter(|(_, is_marked)| *is_marked == (at < marked_to)) {
            Some((text, _)) => text.push(letter),
            None => pieces.push((letter.to_string(), at < marked_to)),
        }
    }
    pieces.extend((to < line.len()).then(|| ("\u{2026}".to_owned(), false)));
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    fn results(text: &str, query: &str) -> Vec<String> {
        let shown = |hit: Hit<'_>| {
            let piece = |(text, is_marked)| if is_marked { format!("[{text}]") } else { text };
            let excerpt: String = hit.excerpt.into_iter().map(piece).collect();
            format!("{}: {excerpt}", hit.section.anchor)
        };
        find(&[Page::render("a.md", text)], query).0.into_iter().map(shown).collect()
    }

    #[test]
    fn section_about_the_words_comes_before_one_that_mentions_them() {
        let text = "# Page\nA disk.\n## Other\nNo.\n\nA full Disk.\n## disk_full\nFree space.";
        let expected = ["disk_full: Free space.", "other: A [full] [Disk]."];
        assert_eq!(results(text, "\"Disk full:\""), expected);
        assert!(results(text, "disk quorum").is_empty() && results(text, "- ?").is_empty());
    }

    #[test]
    fn excerpt_is_cut_between_characters() {
        let filler = "\u{20ac}".repeat(200);
        let [hit] = &results(&format!("# A\n{filler}word{filler}"), "word")[..] else { panic!() };
        assert!(hit.contains("\u{20ac}[word]\u{20ac}") && hit.len() < 300, "{hit}");
    }
}
