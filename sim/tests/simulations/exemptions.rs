//! Checkers let pass only what the manual allows.

use cronclave_sim_engine::check::exemptions::Exemption;
use cronclave_sim_engine::run::{Look, World, run};

/// Returns a page of the manual as one line, without emphasis and the targets of links.
fn text_of(page: &str) -> String {
    let path = format!("{}/../docs/{page}.md", env!("CARGO_MANIFEST_DIR"));
    let source = std::fs::read_to_string(path).expect("the page exists").replace("**", "");
    let mut parts = source.split("](");
    let first = parts.next().into_iter();
    let text: String = first.chain(parts.filter_map(|it| Some(it.split_once(')')?.1))).collect();
    Vec::from_iter(text.replace('[', "").split_whitespace()).join(" ")
}

#[test]
fn manual_has_the_sentence_of_each_exemption() {
    let missing =
        Exemption::ALL.iter().filter(|(_, page, sentence)| !text_of(page).contains(sentence));
    assert_eq!(Vec::from_iter(missing.map(|it| it.0)), []);
}

#[test]
fn run_counts_only_the_exemptions_that_it_needs() {
    for (step, expected) in
        [("disk n1 fail-sync", &[(Exemption::HaltOnBadDisk, 1)][..]), ("mark", &[])]
    {
        let plan = format!("plan 1\nt=2 {step}\nt=4 end").parse().unwrap();
        for world in [World::Heap, World::Madsim] {
            assert_eq!(Vec::from_iter(run(&plan, world, Look::default()).exemptions), expected);
        }
    }
}
