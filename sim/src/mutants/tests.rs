//! Tests of what is planted, and of what is told about it.

use super::edits::apply;
use super::places::{find, test_modules};
use super::*;

/// A file with these lines in a function, with all faults in it, and their names.
fn planted(body: &str) -> (String, Vec<String>) {
    let source = format!("fn f() {{ {body} }}");
    let places = find("src/core/src/node/a.rs", &source, &mut 1).unwrap();
    let planted = apply(&source, &places).text;
    assert!(syn::parse_file(&planted).is_ok(), "{planted}");
    let names =
        places.iter().map(|place| place.name.replace("src/core/src/node/a.rs f: ", "")).collect();
    let inner = planted.strip_prefix("fn f() { ").and_then(|text| text.strip_suffix(" }"));
    (inner.unwrap().replace("crate::switch::is", "is"), names)
}

#[test]
fn a_comparison_takes_its_bound_in_or_leaves_it_out() {
    let (text, names) = planted("a < b + c");
    assert_eq!(names, ["`a < b + c` with `<=`", "`b + c` with `-`"]);
    let sum = "(match ((b ), ( c)) { (l, r) => if is(2) { l - r } else { l + r } })";
    let expected = format!(
        "(match (&(a ), &( {sum})) {{ (l, r) => if is(1) {{ l <= r }} else {{ l < r }} }})"
    );
    assert_eq!(text, expected);
}

#[test]
fn a_chain_of_conditions_is_changed_without_doubling_it() {
    let (text, names) = planted("a && b || c == d");
    assert_eq!(names[..2], ["`a && b || c == d` with `&&`", "`a && b` with `||`"]);
    let and = "(if (a ) != is(2) { b} else { is(2) })";
    assert_eq!(text, format!("(if ({and} ) == is(1) {{ ((c == d) != is(3))}} else {{ !is(1) }})"));
}

#[test]
fn statements_are_left_out_and_guards_skipped() {
    let (text, names) = planted("if a.b() { return; } a.c(); x = 1; let y = 2;");
    assert_eq!(names, ["`if a.b()` never taken", "`a.c();` left out", "`x = 1;` left out"]);
    let guard = "if (a.b()) && !is(1) { return; }";
    let rest = "if !is(2) { a.c(); } if !is(3) { x = 1; } let y = 2;";
    assert_eq!(text, format!("{guard} {rest}"));
    let (text, _) = planted("if let Some(x) = a { x.b() } else if c { 2 } else { 3 }");
    let expected = "if let Some(x) = a && !is(1) { x.b() } else if ((c) != is(2)) { 2 } else { 3 }";
    assert_eq!(text, expected);
}

#[test]
fn numbers_and_bounds_are_moved() {
    let (text, names) = planted("a.min(b(30))");
    assert_eq!(names, ["`a.min(b(30))` with `max`", "`30` is 31"]);
    let thirty = "(if is(2) { 31 } else { 30 })";
    let arms = "{ (l, r) => if is(1) { l.max(r) } else { l.min(r) } }";
    assert_eq!(text, format!("(match ((a), (b({thirty}))) {arms})"));
}

#[test]
fn constants_patterns_and_tests_are_left_alone() {
    let source = "
        const A: u8 = 1 + 1;
        const fn b(a: u8) -> bool { a < 1 }
        #[cfg(test)]
        fn c(a: u8) -> bool { a < 1 }
        fn d(a: u8) -> [u8; 1 + 1] { assert!(a < 1); match a { 0..=3 => [0; 1 + 1], _ => [a; 2] } }
        #[cfg(test)]
        mod tests { fn e(a: u8) -> bool { a < 1 } }
        #[cfg(test)]
        mod outside;
        mod inside;
    ";
    assert_eq!(find("src/core/src/node/a.rs", source, &mut 1).unwrap(), []);
    assert_eq!(test_modules(source).unwrap(), ["outside"]);
}

#[test]
fn branches_of_known_faults_are_left_alone() {
    let (_, names) = planted("if is_planted(F) { a(); } else { b(); }");
    assert_eq!(names, ["`b();` left out"]);
    let (_, names) = planted("if !is_planted(F) { a(); } if x && is_planted(F) { b(); }");
    assert_eq!(names, ["`a();` left out"]);
    let (_, names) = planted("c == d || is_planted(F)");
    assert_eq!(names, ["`c == d` with `!=`"]);
    let (_, names) = planted("match is_planted(F) { true => a(1), false => b(2) }");
    assert_eq!(names, ["`2` is 3"]);
    let (_, names) = planted("match x { A if is_planted(F) => a(1), _ => b(2) }");
    assert_eq!(names, ["`2` is 3"]);
    let (_, names) = planted("is_planted(F).then_some(a(30))");
    assert_eq!(names, [""; 0]);
}

#[test]
fn the_same_change_twice_in_a_function_has_two_names() {
    let (_, names) = planted("(a < b, a < b)");
    assert_eq!(names, ["`a < b` with `<=`", "`a < b` with `<=` #2"]);
}

#[test]
fn faults_are_excused_with_a_reason() {
    let text = "# head\na: `b`\nc: `d`\n    They are\n    the same.\n\ne\n    So is this.\n";
    let excuses = read_excuses(text).unwrap();
    assert_eq!(excuses.keys().collect::<Vec<_>>(), ["a: `b`", "c: `d`", "e"]);
    assert_eq!(excuses["c: `d`"], "They are the same. ");
    assert!(read_excuses("a\n    Because.\nb\n").unwrap_err().starts_with("b is excused"));
}

#[test]
fn table_lists_modules_checkers_and_what_is_missing() {
    let source = "fn f() { a(); b(); c(); d(); e(); }";
    let places = find("src/core/src/node/a.rs", source, &mut 1).unwrap();
    let by = Fate::Simulator("run ledger".to_owned());
    let fates = [Fate::Tests, by, Fate::Unseen, Fate::Unreached, Fate::Unseen];
    let trials: Vec<(&Place, Fate)> = places.iter().zip(fates.clone()).collect();
    let excuses = BTreeMap::from([(places[4].name.clone(), "A reason.".to_owned())]);
    let expected = "\
module      faults  tests  simulator  unseen  excused  unreached  found
all              5      1          1       1        1          1    50 %
node             5      1          1       1        1          1    50 %
run ledger: 1
reached and unseen:
  src/core/src/node/a.rs:1 src/core/src/node/a.rs f: `c();` left out
not reached:
  src/core/src/node/a.rs:1 src/core/src/node/a.rs f: `d();` left out
";
    assert_eq!(report(&trials, &excuses), expected);
    let lines: Vec<String> =
        trials.iter().map(|(place, fate)| format!("{}\t{}", word(fate), place.name)).collect();
    let read = read_fates(&lines.join("\n"));
    assert_eq!(places.iter().map(|place| read[&place.name].clone()).collect::<Vec<_>>(), fates);
}

#[test]
fn a_sample_has_a_share_of_every_module() {
    const MODULES: [&str; 6] = ["consensus", "dispatch", "jobs", "membership", "node", "state"];
    let mut next = 1;
    let mut places = Vec::new();
    for module in MODULES {
        let source = "fn f() { a(); b(); c(); d(); e(); f(); g(); h(); i(); j(); }";
        places.extend(find(&format!("src/core/src/{module}/a.rs"), source, &mut next).unwrap());
    }
    let options = Options {
        count: Some(10),
        modules: Vec::new(),
        sample: 1,
        seeds: 1,
        jobs: 1,
        again: false,
        blind: None,
        workspace: PathBuf::new(),
        dir: PathBuf::new(),
    };
    let modules: Vec<&str> = sample(&places, &options).iter().map(|place| place.module()).collect();
    assert_eq!(modules, MODULES.map(|module| [module; 2]).concat());
    let one = Options { count: None, modules: vec!["jobs".to_owned()], ..options };
    let chosen = |options| choose(&places, &Default::default(), &options).map(|it| it.len());
    assert_eq!(chosen(one.clone()), Ok(10));
    for (options, reason) in [
        (Options { modules: vec!["jobs".to_owned(), "job".to_owned()], ..one.clone() }, "\"job\""),
        (Options { again: true, ..one.clone() }, "--again"),
        (Options { count: Some(0), ..one }, "--count"),
    ] {
        assert!(chosen(options).is_err_and(|it| it.contains(reason)), "{reason}");
    }
}
