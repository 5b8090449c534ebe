//! The command line of `cronclave-rehearse` and `cronclave-sim rehearse`.

use std::fs::File;
use std::io::{IsTerminal as _, Read, Write as _, stderr, stdin, stdout};
use std::path::{Path, PathBuf};

use cronclave_core::codec::text_encoding;

use super::{Options, rehearse};

/// The longest file, in bytes. It is held in memory.
const FILE_LEN_MAX: u64 = 4 << 30;

/// Simulates what happens to the jobs of a backup when nodes fail. No job is really started.
///
/// Exit codes: 0 no run is missed, lost, overdue or blocked; 1 some are; 2 wrong usage or input.
#[derive(Debug, clap::Parser)]
#[command(name = "cronclave-rehearse", version)]
pub struct Arguments {
    /// A file of cronclave backup --history; - reads standard input
    backup: PathBuf,
    #[command(flatten)]
    options: Options,
    /// Carry out the steps of this plan of the simulator
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Also write the report as a page with timelines
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Print the report as JSON, with every affected run
    #[arg(long)]
    json: bool,
}

impl Arguments {
    /// Prints the report, and returns the exit code.
    pub fn run(self) -> u8 {
        self.report().unwrap_or_else(|reason| {
            drop(writeln!(stderr(), "cronclave rehearse: {reason}"));
            2
        })
    }

    fn report(mut self) -> Result<u8, String> {
        if let Some(path) = &self.plan {
            let bytes = read(path)?;
            self.options.plan = Some(String::from_utf8_lossy(&text_encoding::plain(&bytes)).into());
        }
        let show = |text: &str| {
            if stderr().is_terminal() {
                drop(write!(stderr(), "{text:5}\r"));
            }
        };
        let mut progress = |part: f64| show(&format!("{:.0} %", part * 100.0));
        let report = rehearse(&read(&self.backup)?, &self.options, &mut progress);
        show("");
        let report = report?;
        let text = match self.json {
            true => serde_json::to_string(&report).map_err(|error| error.to_string())? + "\n",
            false => report.text(),
        };
        // A reader that stops early closes the pipe.
        drop(stdout().write_all(text.as_bytes()));
        if let Some(path) = &self.html {
            std::fs::write(path, report.page())
                .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        }
        Ok(u8::from(!report.is_fine()))
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let fail = |error| format!("cannot read {}: {error}", path.display());
    let file: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(stdin()),
        false => Box::new(File::open(path).map_err(fail)?),
    };
    let mut bytes = Vec::new();
    if file.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes).map_err(fail)? as u64 > FILE_LEN_MAX {
        let (path, most) = (path.display(), FILE_LEN_MAX >> 30);
        return Err(format!("{path} is longer than {most} GiB: use a backup without --history"));
    }
    Ok(bytes)
}
