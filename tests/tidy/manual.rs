//! The manual agrees with the code: its limits, its job options, and its runbooks.

use std::fs;

use cronclave::jobs::json::FIELDS;
use cronclave::jobs::options::JobOption;
use cronclave::node::problems::{NAMES, runbook};

use super::{files, pages, report, root};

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
        "TiB" => 1 << 40,
        "min" => 60,
        "h" => 3_600,
        "d" => 86_400,
        _ => 1,
    };
    Some(number.replace(',', "").parse::<u64>().ok()? * scale)
}

#[test]
fn the_limits_are_those_of_the_code() {
    let page = read("docs/reference/limits.md");
    let links: Vec<_> = page.split('[').filter_map(|rest| rest.split_once("](../../")).collect();
    assert!(links.len() > 50, "the table was not found");
    let mut broken = Vec::new();
    for (shown, target) in links {
        let (path, name) = target.split(')').next().unwrap().split_once('#').unwrap();
        let value = constant(&read(path), name);
        if value.is_none() || value != figure(shown) {
            broken.push(format!("{path}: {name} is {value:?}, not {shown}"));
        }
    }
    report(
        "docs/reference/limits.md has the values of the constants",
        "Correct the table",
        &broken,
    );
}

/// Returns the row of an option in `docs/reference/runs.md`.
fn option_row(option: &JobOption) -> String {
    let JobOption { name, default, description, .. } = option;
    let alias = option.alias.map(|alias| format!(", `{alias}`")).unwrap_or_default();
    let see = option.see.map(|link| format!(" See {link}.")).unwrap_or_default();
    let since = match option.level {
        ..=6 => "",
        7 | 8 => " Since 0.4.0.",
        9 => " Since 0.5.0.",
        10 => " Since 0.6.0.",
        11 => " Since 0.7.0.",
        12 => " Since 0.8.0.",
        level => panic!("add the version of level {level} here"),
    };
    let meaning = format!("{description}{see}{since}").replace('|', "\\|");
    format!("| `{name}`{alias} | {default} | {meaning} |")
}

/// The rows for the fields of Dkron are written by hand. The rows of the options follow them.
#[test]
fn the_manual_has_every_job_option() {
    let is_by_hand = |row: &&str| {
        row.split('`')
            .nth(1)
            .is_none_or(|it| FIELDS.contains(&it) && JobOption::named(it).is_none())
    };
    let old = read("docs/reference/runs.md");
    let mut blocks: Vec<String> = old.split("\n\n").map(str::to_owned).collect();
    for at in 1..blocks.len() {
        let section = blocks[at - 1].strip_prefix("### ");
        if section.is_some() && blocks[at].starts_with("| field | default |") {
            let options = JobOption::all().filter(|it| Some(it.section) == section);
            let by_hand = blocks[at].lines().filter(is_by_hand).map(str::to_owned);
            blocks[at] = by_hand.chain(options.map(option_row)).collect::<Vec<_>>().join("\n");
        }
    }
    let new = blocks.join("\n\n");
    for option in JobOption::all() {
        let JobOption { name, section, .. } = option;
        assert!(new.contains(&option_row(option)), "{name}: no table under ### {section}");
    }
    if std::env::var_os("CRONCLAVE_WRITE_DOCS").is_some() {
        fs::write(root().join("docs/reference/runs.md"), new).unwrap();
    } else {
        let how = "CRONCLAVE_WRITE_DOCS=1 cargo test --features sim --test tidy every_job_option";
        assert!(
            old == new,
            "docs/reference/runs.md has other job options than the code: run {how}"
        );
    }
}

#[test]
fn each_problem_and_each_alert_has_a_runbook() {
    let (page, rules) = (read("docs/guides/runbooks.md"), read("contrib/prometheus/alerts.yml"));
    let mut names = NAMES.to_vec();
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        // The address of a node comes before the path.
        let link = |section: &str| format!("{{{{ end }}}}{}'", runbook(section));
        let links = [link(&name.to_lowercase()), link("{{ $labels.name }}")];
        assert!(links.iter().any(|link| rule.contains(link)), "{name} needs a runbook_url");
        names.push(name);
    }
    assert!(names.len() > NAMES.len(), "the alerts were not found");
    names.retain(|name| !page.contains(&format!("\n### {name}\n")));
    let broken: Vec<String> = names.into_iter().map(str::to_owned).collect();
    report("docs/guides/runbooks.md has a section for each problem and alert", "Add one", &broken);
}

#[test]
fn nothing_links_to_a_repository_or_registry_of_the_project() {
    let others = ["contrib/prometheus/alerts.yml", "packaging/helm/README.md", "SECURITY.md"];
    let paths = pages().into_iter().chain(others.map(|path| root().join(path)));
    let texts = paths.map(|it| (it.display().to_string(), fs::read_to_string(&it).unwrap()));
    let code = files().into_iter().filter(|file| file.path.starts_with("src/"));
    let links = |text: &str| text.contains("github.com/cronclave") || text.contains("oci://ghcr");
    let all = texts.chain(code.map(|file| (file.path, file.text)));
    let broken: Vec<String> = all.filter(|(_, text)| links(text)).map(|(path, _)| path).collect();
    report("Nothing is published, so nothing links there", "Link to /docs instead", &broken);
}

#[test]
fn the_quorum_table_of_the_readme_is_that_of_the_simulations() {
    let page = read("docs/internals/quorum.md");
    let table = page.split("\n## ").find(|it| it.starts_with("Cluster sizes")).unwrap_or_default();
    let rows = table.lines().filter(|line| line.ends_with("| green |"));
    let rows: Vec<Vec<&str>> = rows.map(|row| row.split('|').map(str::trim).collect()).collect();
    assert_eq!(rows.len(), 7, "the table was not found");
    // The ninth column counts the runs that have lost nothing, which all have to.
    for (name, column) in
        [("servers", 1), ("quorum", 2), ("tolerated losses", 3), ("runs that verify it", 9)]
    {
        let cells: Vec<&str> = rows.iter().map(|row| row[column]).collect();
        let row = format!(" {name} | {} |\n", cells.join(" | "));
        assert!(read("README.md").contains(&row), "README.md lacks the row{row}");
    }
}
