//! Merges two edits of the YAML text of a job, line by line: [`merge`].

use std::ops::Range;

use serde_json::{Map, Value};
use similar::{Algorithm, DiffTag, capture_diff_slices};

use crate::yaml;
use crate::yaml_edit::edited;

/// The lines before, between and after the two sides of a conflict.
const MARKERS: [&str; 3] = ["<<<<<<< saved version", "=======", ">>>>>>> your version"];

/// The lines that one side has in place of some lines of the base.
struct Hunk<'a> {
    /// 0 for the saved version, 1 for the user's.
    side: usize,
    base: Range<usize>,
    lines: &'a [&'a str],
}

/// Returns a text with the changes that lead from `base` to `theirs` and to `mine`. Where they
/// contradict each other, it has both between markers: see [`has_conflict`]. It has the line ends
/// of `mine`, and no byte order mark.
pub fn merge(base: &str, theirs: &str, mine: &str) -> String {
    let texts = [base, theirs, mine].map(|it| it.trim_start_matches('\u{feff}'));
    let mut merged = merged_text(texts);
    // Lines that are far apart can still be about the same field.
    if let [Ok(base), Ok(theirs), Ok(mine)] = texts.map(yaml::parse)
        && (has_conflict(&merged)
            || !yaml::parse(&merged).is_ok_and(|it| keeps_both([&base, &theirs, &mine, &it])))
    {
        merged = match conflicting_fields(texts, [&base, &theirs, &mine]) {
            Some(text) => text,
            None if has_conflict(&merged) => merged,
            None => side_by_side(texts[1], texts[2]),
        };
    }
    if mine.contains("\r\n") { merged.replace('\n', "\r\n") } else { merged }
}

/// Merges everything but the fields that both sides have changed, and has markers around those. So
/// the choice of a side does not take back the other changes of the other side.
fn conflicting_fields(texts: [&str; 3], [base, theirs, mine]: [&Value; 3]) -> Option<String> {
    let gives_way = |text: &str, own: &Value, other: &Value| {
        edited(text, std::slice::from_ref(own), &[without_conflicts(base, other, own)])
    };
    let saved = merged_text([texts[0], texts[1], gives_way(texts[2], mine, theirs).as_str()]);
    let own = merged_text([texts[0], gives_way(texts[1], theirs, mine).as_str(), texts[2]]);
    let is_clear = saved != own && !has_conflict(&saved) && !has_conflict(&own);
    is_clear.then(|| side_by_side(&saved, &own))
}

/// Returns `own` with the values of `base` wherever `other` has changed them in another way.
fn without_conflicts(base: &Value, other: &Value, own: &Value) -> Value {
    if other == base || own == base || own == other {
        return own.clone();
    }
    match (base, other, own) {
        (Value::Object(old), Value::Object(_), Value::Object(new)) => {
            let mut fields = Map::new();
            for key in old.keys().chain(new.keys()) {
                let value = without_conflicts(&base[key], &other[key], &own[key]);
                if !value.is_null() || new.get(key) == Some(&value) {
                    fields.insert(key.clone(), value);
                }
            }
            Value::Object(fields)
        }
        (Value::Array(old), Value::Array(others), Value::Array(new))
            if old.len() == others.len() && old.len() == new.len() =>
        {
            (0..old.len()).map(|at| without_conflicts(&old[at], &others[at], &new[at])).collect()
        }
        _ => base.clone(),
    }
}

/// Returns the lines of two texts, with markers at each place where they differ.
fn side_by_side(theirs: &str, mine: &str) -> String {
    let (theirs, mine) = (Vec::from_iter(theirs.lines()), Vec::from_iter(mine.lines()));
    let mut all: Vec<&str> = Vec::new();
    for step in capture_diff_slices(Algorithm::Myers, &theirs, &mine) {
        let (tag, old, new) = step.as_tag_tuple();
        if tag == DiffTag::Equal {
            all.extend_from_slice(&mine[new]);
        } else {
            all.extend(conflict(&theirs[old], &mine[new]));
        }
    }
    all.join("\n") + "\n"
}

/// Merges the lines of a base and two sides.
fn merged_text(texts: [&str; 3]) -> String {
    let lines = texts.map(|it| Vec::from_iter(it.lines()));
    merged_lines(&lines[0], [&lines[1], &lines[2]]).join("\n") + "\n"
}

/// Returns whether a text has a marker of a conflict.
pub fn has_conflict(text: &str) -> bool {
    text.lines().any(|line| [MARKERS[0], MARKERS[2]].contains(&line.trim_end()))
}

fn merged_lines<'a>(base: &'a [&'a str], sides: [&'a [&'a str]; 2]) -> Vec<&'a str> {
    let mut hunks = Vec::new();
    for (side, lines) in sides.into_iter().enumerate() {
        for step in capture_diff_slices(Algorithm::Myers, base, lines) {
            let (tag, old, new) = step.as_tag_tuple();
            if tag != DiffTag::Equal {
                hunks.push(Hunk { side, base: old, lines: &lines[new] });
            }
        }
    }
    hunks.sort_by_key(|hunk| (hunk.base.start, hunk.base.end));
    let (mut all, mut done, mut rest) = (Vec::new(), 0, &hunks[..]);
    while let Some(first) = rest.first() {
        let (mut range, mut count) = (first.base.clone(), 1);
        // Lines that both have added at one place do not overlap, and both are kept.
        let joins = |range: &Range<usize>, it: &Hunk<'_>| {
            it.base.start < range.end || (it.base == *range && it.lines == first.lines)
        };
        while let Some(next) = rest.get(count).filter(|it| joins(&range, it)) {
            (range.end, count) = (range.end.max(next.base.end), count + 1);
        }
        let (group, later) = rest.split_at(count);
        let [theirs, mine] = [0, 1].map(|side| version(base, &range, group, side));
        all.extend(&base[done..range.start]);
        all.extend(match &base[range.clone()] {
            old if theirs == old || theirs == mine => mine,
            old if mine == old => theirs,
            _ => conflict(&theirs, &mine),
        });
        (done, rest) = (range.end, later);
    }
    all.extend(&base[done..]);
    all
}

/// Returns the lines that a side has in place of a range of the base.
fn version<'a>(
    base: &[&'a str],
    range: &Range<usize>,
    hunks: &[Hunk<'a>],
    side: usize,
) -> Vec<&'a str> {
    let (mut all, mut done) = (Vec::new(), range.start);
    for hunk in hunks.iter().filter(|hunk| hunk.side == side) {
        all.extend(base.get(done..hunk.base.start).unwrap_or_default());
        all.extend(hunk.lines);
        done = hunk.base.end;
    }
    all.extend(base.get(done..range.end).unwrap_or_default());
    all
}

/// Returns the lines of both sides, with markers around those that differ.
fn conflict<'a>(theirs: &[&'a str], mine: &[&'a str]) -> Vec<&'a str> {
    let start = theirs.iter().zip(mine).take_while(|(a, b)| a == b).count();
    let (head, theirs, mine) = (&mine[..start], &theirs[start..], &mine[start..]);
    let end = theirs.iter().rev().zip(mine.iter().rev()).take_while(|(a, b)| a == b).count();
    let (theirs, (mine, tail)) = (&theirs[..theirs.len() - end], mine.split_at(mine.len() - end));
    [head, &MARKERS[..1], theirs, &MARKERS[1..2], mine, &MARKERS[2..], tail].concat()
}

/// Returns whether a merged value has all that either side has changed, and nothing else.
fn keeps_both(all @ [base, theirs, mine, merged]: [&Value; 4]) -> bool {
    if theirs == base || theirs == mine {
        return merged == mine;
    }
    if mine == base {
        return merged == theirs;
    }
    let [Some(base), Some(theirs), Some(mine), Some(merged)] = all.map(entries) else {
        // Both have changed other lines of a script, or of a list.
        let has_lines =
            |it: &&Value| it.is_array() || it.as_str().is_some_and(|it| it.contains('\n'));
        return all.iter().all(has_lines);
    };
    let maps = [&base, &theirs, &mine, &merged];
    let mut keys = maps.into_iter().flat_map(Map::keys);
    keys.all(|key| keeps_both(maps.map(|it| it.get(key).unwrap_or(&Value::Null))))
}

/// Returns the fields of a map, or the entries of a list by their names.
fn entries(value: &Value) -> Option<Map<String, Value>> {
    let Some(list) = value.as_array() else { return value.as_object().cloned() };
    list.iter().map(|it| Some((it.get("name")?.to_string(), it.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: &str = "name: a\nschedule: b\ncommand: c\n";

    #[test]
    fn changes_of_other_lines_are_merged() {
        let theirs = "# Never on Sunday\nname: a\nschedule: b\ncommand: d\ndisabled: true\n";
        let mine = "name: a\r\nschedule: e\r\ncommand: c\r\nretries: 1\r\n";
        let both = theirs.replace("schedule: b", "schedule: e") + "retries: 1\n";
        assert_eq!(merge(BASE, theirs, mine), both.replace('\n', "\r\n"));
        assert_eq!(merge(BASE, theirs, theirs), theirs);
    }

    #[test]
    fn changes_of_one_line_are_shown_side_by_side() {
        let merged = merge(BASE, &BASE.replace(": b", ": d"), &BASE.replace(": b", ": e"));
        let sides =
            "<<<<<<< saved version\nschedule: d\n=======\nschedule: e\n>>>>>>> your version";
        assert_eq!(merged, BASE.replace("schedule: b", sides));
        assert!(has_conflict(&merged) && yaml::parse(&merged).is_err());
    }

    #[test]
    fn changes_beside_a_conflict_are_not_a_part_of_it() {
        let theirs = "name: a\nschedule: d\ncommand: e\n";
        let merged = merge(BASE, theirs, &BASE.replace(": c", ": f"));
        let sides = "<<<<<<< saved version\ncommand: e\n=======\ncommand: f\n>>>>>>> your version";
        assert_eq!(merged, theirs.replace("command: e", sides));
    }

    #[test]
    fn lines_that_do_not_overlap_can_still_contradict_each_other() {
        let (first, last) = (format!("retries: 1\n{BASE}"), format!("{BASE}retries: 2\n"));
        assert!(has_conflict(&merge(BASE, &first, &last)));
        let one = "steps:\n- name: a\n  command: b\n";
        let two = format!("{one}- name: c\n  command: d\n");
        assert!(has_conflict(&merge(&two, one, &format!("{two}  retries: 1\n"))));
    }
}
