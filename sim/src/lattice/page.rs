//! The result of the lattice as a page: [`page`].

use std::fmt::Write as _;

use super::run::{Row, Seen, Summary};
use super::sets::{quorum, tolerated};
use super::{Kind, SIZE_MAX};
use crate::planted::Suite;

const HEAD: &str = "\
# Fault tolerance of 1 to 7 servers: simulation results

`make lattice` generates this page. It counts simulated runs of the production node. Each run has
its own faults, is under load, and is checked for every promise of the product.
";

/// Returns the page for a completed run.
pub fn page(summary: &Summary) -> String {
    let mut text = HEAD.to_owned();
    deployment(&mut text, summary);
    verdicts(&mut text);
    kinds(&mut text, summary);
    for size in 1..=SIZE_MAX {
        of_size(&mut text, summary, size);
    }
    both_directions(&mut text, summary);
    text.push_str(SHAPES);
    text.push_str(PLACES);
    repeat(&mut text, summary);
    text
}

fn line(text: &mut String, cells: &[String]) {
    writeln!(text, "| {} |", cells.join(" | ")).expect("writing to a string never fails");
}

fn head(text: &mut String, heads: &[&str]) {
    line(text, &heads.iter().map(|&head| head.to_owned()).collect::<Vec<_>>());
    line(text, &heads.iter().map(|_| "---".to_owned()).collect::<Vec<_>>());
}

fn sum<'a>(rows: impl Iterator<Item = &'a Row>) -> Row {
    rows.fold(Row::default(), |mut sum, row| {
        sum.ran += row.ran;
        sum.red += row.red;
        sum.seen.add(row.seen);
        sum
    })
}

fn colour(row: &Row) -> String {
    match row.red {
        0 => "green".to_owned(),
        red => format!("**{red} RED**"),
    }
}

fn deployment(text: &mut String, summary: &Summary) {
    text.push_str("\n## Cluster sizes\n\n");
    head(
        text,
        &[
            "servers",
            "quorum",
            "tolerated losses",
            "runs within tolerance",
            "P",
            "runs beyond it",
            "Z",
            "R",
            "L",
            "",
        ],
    );
    for size in 1..=SIZE_MAX {
        let of = |beyond: bool| {
            let rows = summary.rows.iter();
            sum(rows.filter(|(key, _)| (key.0, key.2) == (size, beyond)).map(|(_, row)| row))
        };
        let (within, beyond) = (of(false), of(true));
        let both = sum([within, beyond].iter());
        line(
            text,
            &[
                size.to_string(),
                quorum(size).to_string(),
                tolerated(size).to_string(),
                within.ran.to_string(),
                both.seen.progress.to_string(),
                beyond.ran.to_string(),
                both.seen.zero.to_string(),
                both.seen.recovers.to_string(),
                both.seen.loses_nothing.to_string(),
                colour(&both),
            ],
        );
    }
    text.push_str(
        "\nAn even number of servers tolerates no more failures than one server less, and two \
         halves stop each other. Use 3 or 5 servers.\n",
    );
}

fn verdicts(text: &mut String) {
    text.push_str(
        "
## Checks

All verdicts are based on the answers to clients and on the processes that start.

- **P**, progress: 2.5 s (ten election timeouts) after the fault, the servers with a quorum get 75
  writes and 75 linearizable reads in 3 s. They acknowledge at least 50 writes, answer at least 50
  reads, answer every request in time, and start due jobs.
- **Z**, zero: from 0.5 s (two election timeouts) after the fault on, each server without a quorum
  gets 100 writes and reads in 5 s. None names a leader, acknowledges a write or answers a read.
  Each request ends within 3 s, as rejected or with an unknown outcome. No process starts.
- **R**, recovers: when exactly a quorum of the voters is back, P holds within 2.5 s.
- **L**, loses nothing: at the end, everything is healed, and all servers have the same state and
  vote. No acknowledged write is lost, and no rejected one was carried out. Every read was
  linearizable, every committed entry was on a quorum of disks, every scheduled time is in the
  history, and nothing started twice.

A run counts only if the leader is known at the time of the fault, and at least 50 writes and 50
reads succeeded before.
",
    );
}

fn kinds(text: &mut String, summary: &Summary) {
    text.push_str("\n## Faults\n\nNumber of runs with tolerated losses / with more.\n\n");
    let sizes: Vec<String> = (1..=SIZE_MAX).map(|size| format!("n={size}")).collect();
    let mut heads = vec!["", "fault"];
    heads.extend(sizes.iter().map(String::as_str));
    heads.push("all");
    head(text, &heads);
    for kind in Kind::ALL {
        let mut cells = vec![kind.name().to_owned(), kind.about().to_owned()];
        let row = |size: usize, beyond| {
            summary.rows.get(&(size, kind, beyond)).copied().unwrap_or_default()
        };
        for size in 1..=SIZE_MAX {
            cells.push(pair(row(size, false), row(size, true)));
        }
        let all =
            |beyond| sum((1..=SIZE_MAX).map(|size| row(size, beyond)).collect::<Vec<_>>().iter());
        cells.push(pair(all(false), all(true)));
        line(text, &cells);
    }
}

fn pair(within: Row, beyond: Row) -> String {
    let red = within.red + beyond.red;
    let counts = match (within.ran, beyond.ran) {
        (0, 0) => return "-".to_owned(),
        (within, beyond) => format!("{within} / {beyond}"),
    };
    if red == 0 { counts } else { format!("{counts}, **{red} RED**") }
}

fn of_size(text: &mut String, summary: &Summary, size: usize) {
    let servers = if size == 1 { "server" } else { "servers" };
    writeln!(text, "\n### {size} {servers}\n").expect("writing to a string never fails");
    head(text, &["", "faults", "runs", "P", "Z", "R", "only L", "L", "result"]);
    let rows = summary.rows.iter().filter(|(key, _)| key.0 == size);
    for ((_, kind, beyond), row) in rows {
        let Seen { progress, zero, recovers, either, loses_nothing } = row.seen;
        let side = if *beyond { "more" } else { "tolerated" };
        line(
            text,
            &[
                kind.name().to_owned(),
                side.to_owned(),
                row.ran.to_string(),
                progress.to_string(),
                zero.to_string(),
                recovers.to_string(),
                either.to_string(),
                loses_nothing.to_string(),
                colour(row),
            ],
        );
    }
}

fn both_directions(text: &mut String, summary: &Summary) {
    text.push_str(PLANTED);
    if summary.planted_rows.is_empty() {
        text.push_str("None was run.\n");
        return;
    }
    head(text, &["planted fault", "servers", "expected", "runs", ""]);
    for ((planted, size, is_red), row) in &summary.planted_rows {
        let wanted = if *is_red { "red" } else { "green" };
        let is = match row.red {
            0 => format!("all {wanted}"),
            other => format!("**{other} are not**"),
        };
        let (name, ran) = (planted.name().to_owned(), row.ran.to_string());
        line(text, &[name, size.to_string(), wanted.to_owned(), ran, is]);
    }
    for planted in Suite::Lattice.subjects() {
        if !summary.planted_rows.keys().any(|(ran, ..)| *ran == planted) {
            writeln!(text, "\n`{}` was not run for this page.", planted.name())
                .expect("writing to a string never fails");
        }
    }
}

const PLANTED: &str = "
## Tests with planted faults

Green rows alone prove nothing. So the same experiments also run with known faults in the code.
They have to fail where the fault does harm, and to pass where theory says that it does none.

- `quorum-too-small`: half of the servers count as a quorum. Every crash of one server more than
  tolerated (C2) and every partition in halves (P2) has to fail, by Z or by an entry that is
  committed without a quorum.
- `quorum-too-large`: a quorum needs one server more than a majority. Every crash of as many
  servers as tolerated (C1) has to fail, by P. One or two servers do not even start.
- `old-identity`: a server whose disk was lost comes back with its old id, and votes (D1). An
  entry is on exactly a quorum. Some of these servers lose their disks, and the others are down.
  The servers without the entry can elect a leader if they are a quorum. With 3, 5 or 7 servers,
  one lost disk is enough. With 6 it takes two, and with 4 it cannot happen.

";

const SHAPES: &str = "
## Partially connected networks

In P5, some servers can reach a server that others cannot. What Raft can achieve then depends on
which servers reach a quorum over links that work in both directions.

| servers that reach a quorum | verdict |
| --- | --- |
| the leader | P for the leader and the servers that it reaches: none of them votes for another |
| none | Z everywhere |
| others, but not the leader | only safety, and P when the network is repaired |
| only a server whose log is behind | Z: it must not become the leader, and no other server can |

The third row is a limit of Raft with pre-votes. A server that would be needed for the election
may still hear the leader that lost its quorum, and does not vote for another one meanwhile (Ng et
al., \"Omni-Paxos\", EuroSys 2023). In P1, P2 and P4, the network has no such gaps, so every verdict
applies.
";

const PLACES: &str = "
## Which sets are tested

Sets of servers are relative to the leader: `@0` is the leader at the time of the fault, and `@k`
the k-th server after it. Servers differ only in their numbers, so one experiment covers every
position of the leader. There are 69 sets of as many servers as tolerated, 77 sets with one more,
254 sets in all, and 1,155 partitions of 1 to 7 servers.

Not included: more disks lost for good than tolerated. Then an operator has to decide what to do
(`cronclave raft recover --unsafe`, [recovery.md](../guides/recovery.md)). A lone server with a
wiped disk, and as many wiped servers as `bootstrap-expect`, look like new servers.
";

fn repeat(text: &mut String, summary: &Summary) {
    let hours = summary.simulated.as_secs_f64() / 3_600.0;
    writeln!(
        text,
        "
## Repeat the tests

    make lattice                   # all of them, and this page
    cargo test --features sim      # some of them, with every kind of fault and every size

{} runs, {hours:.1} simulated hours. A failed one prints the command that repeats it.",
        summary.ran()
    )
    .expect("writing to a string never fails");
}
