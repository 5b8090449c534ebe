//! The short log of a run: [`Log`]. It has one line for each event and one column for each machine.
//!
//! As in TigerBeetle's VOPR, an event is in the column of its machine, so that one machine can be
//! followed down the page. The other columns show the status of their machines in one character: a
//! leader is a line of stars, and a machine that is down is a gap.
//!
//! ```text
//!         time     n1    n2    n3   last/commit/apply  what
//!     3.000000 *   L4    |     |        310/310/310    leader of term 4
//!     3.100000 !    *    |     |                       PLAN partition n1 n2,n3
//!     3.600000 ?    *    C5    |        310/310/310    asks for votes, term 5
//! ```
//!
//! The symbol after the time: `^` node starts, `v` node down; `*` becomes the leader, `?` asks for
//! votes, `.` another status; `!` a fault of the plan, or its end; `>` a process starts, `<` a
//! process ends; `-` an event of the node; `c` a request of a client, or its answer; `m` a message,
//! `x` a lost message; `#` a violation.
//!
//! In the column of the machine: `L4` leader of term 4, `l4` leader of term 4 whose lease is over,
//! `C` candidate, `F` follower, `N` learner, which has no vote; `up` or `down` if the node has not
//! reported a role yet. In the other columns: `*` leader, `|` running, blank for down or unknown;
//! `o` the receiver of the message; `!` affected by the fault.

use std::fmt::Write as _;
use std::time::Duration;

use cronclave_core::consensus::Role;
use cronclave_core::time::Mono;

use super::machine_status::{MachineStatus, Server, StatusBoard};
use super::reports::Reports;
use super::sentences::{index, is_start, name, sentence};
use super::{Moment, Story, What, faults};

/// Beginning of events about entries that leave the log of one server.
pub(crate) const OWN_LOG: &str = "its log";

/// Width of the time: up to 99,999 s with microseconds.
const TIME_LEN: usize = 12;

/// The least width of a machine's column: the letter of a role and a term with four digits, or
/// `down`.
const COLUMN_LEN_MIN: usize = 5;

/// The greatest width of a machine's column. Longer names are cut in the header.
const COLUMN_LEN_MAX: usize = 10;

/// Width of the log indexes: three of up to six digits.
const INDEXES_LEN: usize = 20;

/// Machines that report the same within this time share a line of the short log.
const FOLDED_WITHIN: Duration = Duration::from_millis(250);

/// Writes the short log, line by line. It only remembers the status of the machines, so it can be
/// used during a run.
#[derive(Clone, Debug)]
pub struct Log {
    hosts: Vec<String>,
    column_len: usize,
    board: StatusBoard,
    reports: Reports,
}

impl Log {
    /// Creates the log for machines with these names, in the order of their numbers.
    pub fn new(hosts: &[String]) -> Self {
        let longest = hosts.iter().map(|host| host.chars().count()).max().unwrap_or(0);
        Self {
            hosts: hosts.to_vec(),
            column_len: longest.clamp(COLUMN_LEN_MIN, COLUMN_LEN_MAX),
            board: StatusBoard::new(hosts.len()),
            reports: Reports::default(),
        }
    }

    /// Returns the header, without a line break.
    pub fn header(&self) -> String {
        let mut columns = String::new();
        for host in &self.hosts {
            let host: String = host.chars().take(self.column_len).collect();
            columns.push_str(&self.cell(&host));
        }
        line("time", ' ', &columns, "last/commit/apply", "what")
    }

    /// Returns the line for an event, without a line break. Events have to be in order.
    pub fn line(&mut self, moment: &Moment) -> String {
        self.board.see(moment);
        self.text(moment)
    }

    /// Returns the line for an event, or `None` if the short log leaves it out: a request, a
    /// message, an applied entry, or an event that another machine has already reported.
    pub fn short_line(&mut self, moment: &Moment) -> Option<String> {
        self.board.see(moment);
        let is_left_out = match (moment.host, &moment.what) {
            // What happens to one server's log is no news about the cluster.
            (_, What::Event(text)) if text.starts_with(OWN_LOG) => false,
            (Some(host), What::Event(text)) => self.reports.is_repeated(host, text),
            (_, what) => what.is_detail(),
        };
        if let (Some(host), What::Up { .. }) = (moment.host, &moment.what) {
            self.reports.on_start(host);
        }
        (!is_left_out).then(|| self.text(moment))
    }

    fn text(&self, moment: &Moment) -> String {
        let mut columns = String::new();
        for host in 0..self.hosts.len() {
            columns.push_str(&self.cell(&self.column(host, moment)));
        }
        let own = moment.host.and_then(|host| self.board.of(host).server);
        let indexes = own.as_ref().map(indexes).unwrap_or_default();
        let what = sentence(&self.hosts, moment);
        line(&moment.at.to_string(), symbol(moment), &columns, &indexes, &what)
    }

    /// Returns the column of a machine in the line of `moment`.
    fn column(&self, host: usize, moment: &Moment) -> String {
        let status = self.board.of(host);
        if moment.host == Some(host) {
            return own(host, status);
        }
        match &moment.what {
            What::Message { to, .. } if *to == host => "o".to_owned(),
            What::Fault(line) if faults::names(&self.hosts, line, host) => "!".to_owned(),
            What::Up { .. }
            | What::Down { .. }
            | What::Stands { .. }
            | What::Fault(_)
            | What::Event(_)
            | What::Process(_)
            | What::Client(_)
            | What::Message { .. }
            | What::Violation { .. } => guide(host, status).to_owned(),
        }
    }

    /// Centres a text in a column.
    fn cell(&self, text: &str) -> String {
        format!(" {text:^0$}", self.column_len)
    }
}

/// Returns the lines of the short log, each with its time. If several machines say the same at
/// about the same time, the line of the first one names the others.
pub fn short_lines(story: &Story) -> Vec<(Mono, String)> {
    struct Line {
        at: Mono,
        text: String,
        said: String,
        hosts: Vec<usize>,
    }
    let mut log = Log::new(&story.hosts);
    let mut lines: Vec<Line> = Vec::new();
    for moment in &story.moments {
        let Some(text) = log.short_line(moment) else { continue };
        let (at, said) = (moment.at, sentence(&story.hosts, moment));
        if let (Some(host), What::Stands { .. } | What::Up { .. } | What::Event(_)) =
            (moment.host, &moment.what)
        {
            // The lines of one machine keep their order.
            let is_near =
                |line: &&mut Line| at <= line.at + FOLDED_WITHIN && !line.hosts.contains(&host);
            let mut near = lines.iter_mut().rev().take_while(is_near);
            if let Some(first) = near.find(|line| line.said == said) {
                first.hosts.push(host);
                continue;
            }
        }
        lines.push(Line { at, text, said, hosts: moment.host.into_iter().collect() });
    }
    let finish = |Line { at, text, hosts, .. }| {
        let others: Vec<String> =
            hosts.iter().skip(1).map(|host| name(&story.hosts, *host)).collect();
        (at, if others.is_empty() { text } else { format!("{text} (also {})", others.join(", ")) })
    };
    lines.into_iter().map(finish).collect()
}

/// Returns the whole log of a story with its header. Each line ends with a line break.
pub fn render(story: &Story) -> String {
    let mut log = Log::new(&story.hosts);
    let mut text = log.header();
    text.push('\n');
    for moment in &story.moments {
        text.push_str(&log.line(moment));
        text.push('\n');
    }
    text
}

fn line(time: &str, symbol: char, columns: &str, indexes: &str, what: &str) -> String {
    let mut line = String::new();
    write!(line, "{time:>TIME_LEN$} {symbol}{columns}  {indexes:^INDEXES_LEN$}  {what}")
        .expect("writing to a string never fails");
    line
}

/// Returns the column of the machine whose event it is.
fn own(host: usize, status: MachineStatus) -> String {
    match (status.server, status.up) {
        (Some(server), _) => {
            let letter = match server.role {
                Role::Leader if server.leads(host) => 'L',
                Role::Leader => 'l',
                Role::Candidate => 'C',
                Role::Follower => 'F',
                Role::Learner => 'N',
            };
            format!("{letter}{}", server.term)
        }
        (None, Some(true)) => "up".to_owned(),
        (None, Some(false)) => "down".to_owned(),
        (None, None) => "?".to_owned(),
    }
}

/// Returns the column of any other machine.
fn guide(host: usize, status: MachineStatus) -> &'static str {
    match (status.server, status.up) {
        (Some(server), _) if server.leads(host) => "*",
        (_, Some(true)) => "|",
        (_, Some(false) | None) => "",
    }
}

fn indexes(server: &Server) -> String {
    let (last, committed) = (index(server.last), index(server.committed));
    format!("{last}/{committed}/{}", index(server.applied))
}

fn symbol(moment: &Moment) -> char {
    match &moment.what {
        What::Up { .. } => '^',
        What::Down { .. } => 'v',
        What::Stands { role, leader, .. } => match role {
            Role::Leader if *leader == moment.host => '*',
            Role::Candidate => '?',
            Role::Leader | Role::Follower | Role::Learner => '.',
        },
        What::Fault(_) => '!',
        What::Event(_) => '-',
        What::Process(text) if is_start(text) => '>',
        What::Process(_) => '<',
        What::Client(_) => 'c',
        What::Message { arrives: Some(_), .. } => 'm',
        What::Message { arrives: None, .. } => 'x',
        What::Violation { .. } => '#',
    }
}

#[cfg(test)]
mod tests {
    use cronclave_core::id::{LogIndex, Term};
    use cronclave_core::time::Mono;

    use super::*;

    fn at(millis: u64, host: Option<usize>, what: What) -> Moment {
        Moment { at: Mono::from_micros(millis * 1_000), host, what }
    }

    fn stands(role: Role, term: u64, leader: Option<usize>, last: Option<u64>) -> What {
        let last = last.map(LogIndex);
        let (is_news, term) = (true, Term(term));
        What::Stands { is_news, role, term, leader, last, committed: last, applied: None }
    }

    fn story() -> Story {
        let arrives = Some(Mono::from_micros(3_100_512));
        let message = |label: &str, arrives| What::Message { to: 1, label: label.into(), arrives };
        let violation = What::Violation {
            checker: "election safety".into(),
            text: "n1 and n2\nlead term 4".into(),
        };
        Story {
            hosts: ["n1", "n2", "n3", "agent-west-1"].map(str::to_owned).to_vec(),
            servers: 3,
            agents: 1,
            options: Vec::new(),
            moments: vec![
                at(0, Some(0), What::Up { boot: 1 }),
                at(1, Some(1), What::Up { boot: 1 }),
                at(2, Some(3), What::Up { boot: 1 }),
                at(400, Some(0), stands(Role::Candidate, 1, None, None)),
                at(412, Some(0), stands(Role::Leader, 1, Some(0), Some(0))),
                at(415, Some(1), stands(Role::Follower, 1, Some(0), Some(0))),
                at(1_000, None, What::Client("put nightly via n1: acknowledged".into())),
                at(2_000, Some(3), What::Process("starts nightly#1".into())),
                at(2_500, Some(3), What::Process("ends nightly#1: 0".into())),
                at(3_000, None, What::Fault("t=3.000 partition n1 n2,n3".into())),
                at(3_100, Some(0), message("append", arrives)),
                at(3_200, Some(0), message("vote", None)),
                at(3_250, Some(0), stands(Role::Leader, 1, None, Some(123_456))),
                at(3_300, Some(1), What::Event("no leader: 1 of 3 answers".into())),
                at(4_000, Some(0), What::Down { why: "crash, torn".into() }),
                at(99_999_000, Some(1), violation),
            ],
        }
    }

    #[test]
    fn a_run_reads_by_column() {
        let golden = include_str!("log_golden.txt");
        let text = render(&story());
        for (line, expected) in text.lines().zip(golden.lines()) {
            assert_eq!(line, expected);
        }
        assert_eq!(text.lines().count(), golden.lines().count());
    }

    #[test]
    fn what_happened_begins_in_the_same_column_on_every_line() {
        let story = story();
        let mut log = Log::new(&story.hosts);
        let start = log.header().find("what").unwrap();
        for moment in &story.moments {
            let line = log.line(moment);
            assert_eq!(&line[start..], sentence(&story.hosts, moment), "{line}");
        }
    }
}
