//! Verifies the table of quorum size and failure tolerance under madsim, and prints it.

use std::thread;

use cronclave_sim::stored::{self, QUORUM, quorum_plans};
use cronclave_sim_engine::plan::{Action, Expect, Plan};
use cronclave_sim_engine::run::{Class, World};

/// What the plans for one number of servers have shown.
struct Row {
    /// The most lost servers with which the others have worked.
    tolerated: usize,
    /// The fewest lost servers with which the others have stopped.
    too_many: usize,
}

pub(crate) fn print_table() -> u8 {
    let rows: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> =
            (1..=7).map(|size| (size, scope.spawn(move || verify(size)))).collect();
        let join = |it: thread::ScopedJoinHandle<'_, _>| {
            it.join().unwrap_or_else(|_| Err("the simulator has panicked".to_owned()))
        };
        threads.into_iter().map(|(size, thread)| (size, join(thread))).collect()
    });
    println!("servers  quorum  tolerated  one more lost  verdict");
    for (size, row) in &rows {
        match row {
            Ok(Row { tolerated, too_many }) => {
                let (quorum, stops) = (size - tolerated, format!("stops with {too_many}"));
                println!("{size:>7}  {quorum:>6}  {tolerated:>9}  {stops:<13}  holds");
            }
            Err(reason) => {
                println!("{size:>7}  {:>6}  {:>9}  {:<13}  FAILS: {reason}", "?", "?", "?")
            }
        }
    }
    if rows.iter().all(|(_, row)| row.is_ok()) { 0 } else { Class::Correctness.exit_code() }
}

fn verify(size: usize) -> Result<Row, String> {
    let mut row = Row { tolerated: size, too_many: 0 };
    for name in quorum_plans(size) {
        stored::replay(QUORUM, &name, World::Madsim)?;
        let shown = shown_by(&stored::read(QUORUM, &name)?);
        row.tolerated = row.tolerated.min(shown.tolerated);
        row.too_many = row.too_many.max(shown.too_many);
    }
    if (row.tolerated, row.too_many) != ((size - 1) / 2, row.tolerated + 1) {
        let Row { tolerated, too_many } = row;
        return Err(format!("the plans work with {tolerated} lost and stop with {too_many}"));
    }
    Ok(row)
}

/// Counts the servers that are down at each expectation of a plan.
#[expect(clippy::wildcard_enum_match_arm, reason = "these plans only cut the power")]
fn shown_by(plan: &Plan) -> Row {
    let (mut row, mut down) = (Row { tolerated: 0, too_many: usize::MAX }, 0_usize);
    for step in &plan.steps {
        match &step.action {
            Action::Crash(..) => down += 1,
            Action::Restart(_) => down = down.saturating_sub(1),
            Action::Expect(Expect::Progress(_)) => row.tolerated = row.tolerated.max(down),
            Action::Expect(Expect::Still(_)) => row.too_many = row.too_many.min(down),
            _ => {}
        }
    }
    row
}
