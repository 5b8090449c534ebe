//! Simulates the jobs and nodes of a backup under faults, and reports what happens to the runs:
//! [`rehearse`]. It needs no clock, thread or file, so it also runs in a browser.
//!
//! | module | contents |
//! |---|---|
//! | `options`, `command` | the options, and the command line |
//! | `backup` | jobs, rules, nodes and usual durations of a backup |
//! | `times` | times and durations as people write and read them |
//! | `scenario` | a period with its faults, from options or from a plan |
//! | `questions` | the scenarios of ready questions |
//! | `run`, `record` | simulates a scenario; what has happened in it |
//! | `incidents` | the runs that did not go as scheduled, each with its cause |
//! | `advice` | incidents as sentences, with remedies |
//! | `report`, `page` | the result as data and text; as HTML |

mod advice;
mod backup;
#[cfg(feature = "program")]
pub mod command;
mod incidents;
mod options;
mod page;
mod questions;
mod record;
mod report;
mod run;
mod scenario;
mod steps;
mod times;

use self::backup::Backup;
pub use self::options::Options;
pub use self::report::Report;
use self::scenario::Scenario;

/// Simulates the period once without faults, and once for each scenario of the options. `progress`
/// is called now and then with a rising number from 0 to 1.
///
/// # Errors
/// If the backup or an option is not valid, or a limit is exceeded. The text says what to do.
pub fn rehearse(
    backup: &[u8],
    options: &Options,
    progress: &mut dyn FnMut(f64),
) -> Result<Report, String> {
    let mut notes = Vec::new();
    let backup = Backup::read(backup, options, &mut notes)?;
    let calm = Scenario::without_faults(&backup, options)?;
    let mut scenarios = vec![calm.clone()];
    scenarios.extend(calm.with_faults_of(&backup, options, &mut notes)?);
    scenarios.extend(questions::scenarios(&backup, &calm, options, &mut notes)?);
    let mut report = Report::new(&backup, notes);
    let count = scenarios.len();
    for done in 0..count {
        let mut part = |part: f64| progress((done as f64 + part) / count as f64);
        let record = run::simulate(&backup, &scenarios[done], &mut part)?;
        if done == 0 {
            scenarios.iter_mut().for_each(|it| questions::move_to_peak(it, &record));
        }
        report.add(&backup, &scenarios[done], &record);
    }
    progress(1.0);
    Ok(report)
}
