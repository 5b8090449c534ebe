//! Verifies the table of quorum size and failure tolerance under madsim, and prints it.

use std::thread;

use cronclave_sim::lattice::SIZE_MAX;
use cronclave_sim::lattice::table::{Cell, Outage, verify};
use cronclave_sim_engine::run::Class;

pub(crate) fn print_table() -> u8 {
    let headings = Outage::ALL.map(|(_, heading)| format!("{heading:>13}")).concat();
    println!("servers  quorum  tolerated{headings}");
    let mut failures = Vec::new();
    for size in 1..=SIZE_MAX {
        let cells = thread::scope(|scope| {
            let threads = Outage::ALL.map(|(outage, _)| scope.spawn(move || verify(size, outage)));
            threads.map(|it| it.join().unwrap_or_else(|_| Err("the simulator has panicked".into())))
        });
        let tolerated =
            cells.iter().map(|it| it.as_ref().map_or(0, |it| it.works_with)).min().unwrap_or(0);
        let texts =
            cells.each_ref().map(|cell| format!("{:>13}", text(cell.as_ref().ok()))).concat();
        println!("{size:>7}  {:>6}  {tolerated:>9}{texts}", size - tolerated);
        failures.extend(cells.into_iter().filter_map(Result::err));
    }
    println!("\nA / B: the cluster works with A failed servers, and stops with B.");
    println!("-: a single server with an empty disk cannot be told from a new one.");
    failures.iter().for_each(|failure| println!("\n{failure}"));
    if failures.is_empty() { 0 } else { Class::Correctness.exit_code() }
}

fn text(cell: Option<&Cell>) -> String {
    let Some(Cell { works_with, stops_with, .. }) = cell else { return "FAILS".to_owned() };
    format!("{works_with} / {}", stops_with.map_or("-".to_owned(), |count| count.to_string()))
}
