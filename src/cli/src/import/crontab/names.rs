//! Names the lines of a crontab: by the comment above them, or by the script that they run.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use crate::import::found::{Found, Machine, slug};
use crate::import::shell_text::is_among;

/// Length in characters after which a name gets no further word.
const NAME_LEN_MAX: usize = 48;

/// Maximum number of words in a comment that serves as a name. A longer one is an explanation.
const TITLE_WORDS_MAX: usize = 8;

/// Commands that check or prepare something before the actual work.
const PREPARATIONS: &str =
    "[ [[ . cd command elif export fi for if set sleep source test umask which";

/// Keywords, interpreters and other programs that are followed by the actual program.
const WRAPPERS: &str = "bash bundle chronic dash do else env exec flock ionice java nice node \
    nohup perl php python ruby run-parts sh sudo then time timeout zsh";

/// Words of comments that only repeat the schedule or label the columns.
const TIME_WORDS: &str = "a am and at clock command daily day days dom dow each every five h hour \
    hourly hours m midnight min minute minutes mon month monthly night o of on once pm run runs \
    ten the user week weekday weekly monday tuesday wednesday thursday friday saturday sunday";

/// Endings of scripts, which a name does not need.
const ENDINGS: &str = "bash jar js php pl py rb sh";

/// Returns the title in the comments directly above a line, if they are one.
pub(super) fn title<'a>(comments: &[&'a str]) -> Option<&'a str> {
    let is_frame = |c: char| c.is_whitespace() || "#-=.:".contains(c);
    let texts = comments.iter().map(|line| line.trim_matches(is_frame));
    let mut texts = texts.filter(|text| !text.is_empty());
    let last = texts.next_back()?;
    let marks = ["Ansible:", "Puppet Name:", "Chef Name:"];
    if let Some(name) = marks.iter().find_map(|mark| last.strip_prefix(mark)) {
        return Some(name.trim());
    }
    let is_code = last.contains(['*', '=', '/']) || last.starts_with('@');
    let is_subject = |word: &str| !word.is_empty() && !is_among(&word.to_lowercase(), TIME_WORDS);
    let is_title = texts.next().is_none()
        && !is_code
        && last.split_whitespace().count() <= TITLE_WORDS_MAX
        && last.split(|c: char| !c.is_alphabetic()).any(is_subject);
    is_title.then_some(last)
}

/// Names all jobs. Those that would get the same name also get the argument in which they differ.
pub(super) fn assign(all: &mut [Found], stem: &str, machine: &Machine) {
    let stem = if is_among(stem, "crontab anacrontab stdin") { String::new() } else { short(stem) };
    let words: Vec<Vec<String>> = all.iter().map(|found| command_words(&found.runs)).collect();
    let mut groups: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (at, found) in all.iter().enumerate() {
        let letters = |text: &str| text.chars().filter(|c| c.is_alphabetic()).count();
        // Job names do not have the letters of all languages.
        let is_kept = |title: &&str| letters(title) > 0 && letters(&slug(title)) == letters(title);
        let title = found.job["displayname"].as_str().filter(is_kept).map(slug);
        let own = title.or_else(|| words[at].first().cloned()).unwrap_or_else(|| "job".to_owned());
        let name = if own.starts_with(&stem) { own } else { format!("{stem}-{own}") };
        groups.entry(short(&name)).or_default().push(at);
    }
    for (base, group) in groups {
        let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
        for word in group.iter().flat_map(|at| words[*at].iter().collect::<BTreeSet<_>>()) {
            *counts.entry(word).or_default() += 1;
        }
        let name = |at: &usize| {
            let own = words[*at].iter().filter(|word| counts[word] < group.len());
            own.min_by_key(|word| counts[word])
                .map_or_else(|| base.clone(), |it| format!("{base}-{it}"))
        };
        let names: Vec<String> = group.iter().map(name).collect();
        for (at, name) in group.iter().zip(&names) {
            let is_alone = names.iter().filter(|other| *other == name).count() == 1;
            all[*at].other_name = is_alone.then(|| machine.qualify(name));
            all[*at].job["name"] = json!(name);
        }
    }
}

/// Converts a text to a name of at most [`NAME_LEN_MAX`] characters.
fn short(text: &str) -> String {
    let mut name = slug(text);
    if let Some((at, _)) = name.char_indices().nth(NAME_LEN_MAX) {
        name.truncate(name[..at].rfind('-').unwrap_or(at));
    }
    name
}

/// Returns the program that does the work of a command and its arguments, as parts of names.
fn command_words(command: &str) -> Vec<String> {
    let parts = command.split([';', '&', '|']).map(|part| {
        let words = part.split(['>', '<', '#']).next().unwrap_or(part).split_whitespace();
        let words = words.map(|word| word.trim_matches(['\'', '"', '(', ')', '{', '}', '!']));
        let words: Vec<&str> = without_wrappers(words).collect();
        if words.first().is_none_or(|first| is_among(first, PREPARATIONS)) {
            return Vec::new();
        }
        // A request is named after its URL. Options and their values may be passwords.
        let url = words.iter().find(|word| word.contains("://"));
        let program =
            url.filter(|_| is_among(file_name(words[0]), "curl wget")).unwrap_or(&words[0]);
        let is_plain = |pair: &&[&str]| {
            let is_option = pair[1].starts_with('-') && !pair[1].starts_with("--");
            let is_value = pair[0].starts_with('-') && !pair[1].starts_with(['-', '/']);
            !is_option && !is_value && !pair[1].contains('=')
        };
        let arguments = words.windows(2).filter(is_plain).map(|pair| pair[1]);
        [*program].into_iter().chain(arguments).map(name_part).filter(|it| !it.is_empty()).collect()
    });
    parts.flatten().collect()
}

/// Skips the words before the actual program: wrappers with their options, and variables.
fn without_wrappers<'a>(words: impl Iterator<Item = &'a str>) -> impl Iterator<Item = &'a str> {
    // The last wrapper, and whether a lock file or a user is still to come.
    let (mut wrapper, mut awaits_value) = ("", false);
    words.skip_while(move |word| {
        let program = file_name(word).trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
        if is_among(program, WRAPPERS) {
            (wrapper, awaits_value) = (program, program == "flock");
            return true;
        }
        awaits_value |= wrapper == "sudo" && *word == "-u";
        word.is_empty()
            || word.starts_with(|c: char| c.is_ascii_digit() || c == '-')
            || word.contains('=')
            || (word.starts_with('$') && !word.contains('/'))
            || std::mem::take(&mut awaits_value)
    })
}

fn file_name(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or(path)
}

/// Returns the host of a URL, or the name of a file. The rest of a URL may be secret.
fn name_part(word: &str) -> String {
    if let Some((_, rest)) = word.split_once("://") {
        let host = rest.split(['/', '?']).next().and_then(|it| it.rsplit('@').next());
        return short(host.unwrap_or_default());
    }
    let name = file_name(word);
    let script = name.rsplit_once('.').filter(|(_, ending)| is_among(ending, ENDINGS));
    short(script.map_or(name, |(stem, _)| stem))
}
