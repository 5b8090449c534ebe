//! The manual agrees with the code: its limits, and its runbooks.

use std::fs;

use cronclave::node::problems::{NAMES, runbook};

use super::{report, root};

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_default()
}

/// Returns the value of a constant that is a product or a shift of numbers; durations in seconds.
fn constant(source: &str, name: &str) -> Option<u64> {
    let text = source.split_once(&format!("const {name}:"))?.1.split(['=', ';']).nth(1)?;
    let text = text.replace("Duration::from_secs", "").replace(['_', ' ', '(', ')'], "");
    let (factors, shift) = text.split_once("<<").unwrap_or((&text, "0"));
    let product: Option<u64> = factors.split('*').map(|it| it.parse::<u64>().ok()).product();
    Some(product? << shift.parse::<u32>().ok()?)
}

/// Returns the value of a text such as `16,384` or `64 KiB`.
fn figure(text: &str) -> Option<u64> {
    let (number, unit) = text.split_once(' ').unwrap_or((text, ""));
    let scale = match unit {
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        "min" => 60,
        "h" => 3_600,
        "d" => 86_400,
        _ => 1,
    };
    Some(number.replace(',', "").parse::<u64>().ok()? * scale)
}

#[test]
fn the_limits_are_those_of_the_code() {
    let page = read("docs/limits.md");
    let links: Vec<_> = page.split('[').filter_map(|rest| rest.split_once("](../")).collect();
    assert!(links.len() > 50, "the table was not found");
    let mut broken = Vec::new();
    for (shown, target) in links {
        let (path, name) = target.split(')').next().unwrap().split_once('#').unwrap();
        let value = constant(&read(path), name);
        if value.is_none() || value != figure(shown) {
            broken.push(format!("{path}: {name} is {value:?}, not {shown}"));
        }
    }
    report("docs/limits.md has the values of the constants", "Correct the table", &broken);
}

#[test]
fn each_problem_and_each_alert_has_a_runbook() {
    let (page, rules) = (read("docs/runbooks.md"), read("contrib/prometheus/alerts.yml"));
    let mut names = NAMES.to_vec();
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        let links = [runbook(&name.to_lowercase()), runbook("{{ $labels.name }}")];
        assert!(links.iter().any(|link| rule.contains(link)), "{name} needs a runbook_url");
        names.push(name);
    }
    assert!(names.len() > NAMES.len(), "the alerts were not found");
    names.retain(|name| !page.contains(&format!("\n### {name}\n")));
    let broken: Vec<String> = names.into_iter().map(str::to_owned).collect();
    report("docs/runbooks.md has a section for each problem and alert", "Add one", &broken);
}
