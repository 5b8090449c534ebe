//! Groups the problems of jobs that are alike, and ranks all problems: [`of_jobs`], [`of_cluster`].
//!
//! Nothing here reads a clock or the node. The overview and `cronclave status` show the same groups
//! in the same order.
//!
//! **Invariants**
//! - Each problem is in exactly one group, which may have no other.
//! - A job that fails again in the same way keeps its place.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_base::id::NodeName;
use cronclave_base::time::Wall;
use cronclave_core::node::job_problems::{JobProblem, Kind};
use cronclave_core::node::problems::{Problem, Severity};
use cronclave_jobs::model::recent::Acknowledgement;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::State;
use cronclave_scheduler::verdict::Arrears;

/// Number of groups that come before the failures of single jobs. More would hide those.
const LEADING_GROUPS: usize = 2;

/// Time from a problem to the next run from which on a job counts as rare. No run repairs it soon.
const RARE_FROM: Duration = Duration::from_secs(3_600);

/// The ends of words that come before the code of an error.
const CODE_LABELS: [&str; 11] = [
    "answered", "code", "errno", "error", "got", "http", "response", "returned", "signal",
    "sqlstate", "status",
];

/// Maximum length of the code of an error. Longer numbers are ids or times.
const CODE_LEN_MAX: usize = 5;

/// The problems of the cluster that stop all runs, or let them run twice, with their headlines.
const OUTAGES: [(&str, &str); 7] = [
    ("quorum_lost", "Quorum lost: no job starts"),
    ("not_founded", "The cluster does not exist yet"),
    ("no_leader", "No leader: no job starts"),
    ("separate_clusters", "The servers form separate clusters"),
    ("key_mismatch", "Nodes have different keys"),
    ("history_behind", "The disk is too slow: no job starts"),
    ("schedule_late", "Runs that are due do not start"),
];

/// The headlines of other problems, for the time in which they are critical.
const THREATS: [(&str, &str); 8] = [
    ("disk_full", "A disk is full"),
    ("disk_stalled", "A disk does not respond"),
    ("servers_differ", "Servers have different data"),
    ("storage_damaged", "A node is repairing damaged data"),
    ("peer_port_blocked", "Servers cannot connect to each other"),
    ("server_missing", "The cluster cannot lose another server"),
    ("agents_of_other_cluster", "Agents belong to another cluster"),
    ("certificate_ends", "A certificate has to be replaced"),
];

/// Whether a problem still needs somebody, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Status {
    Open,
    Acknowledged,
    /// The job works again, but the work of a scheduled time is still undone.
    NotMadeUp,
    Recovered,
}

/// A problem of a job, with the facts that decide its group and its rank.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member<'a> {
    pub(crate) problem: &'a JobProblem,
    pub(crate) note: Option<&'a Acknowledgement>,
    /// Whether the job does not run again soon.
    is_rare: bool,
}

impl<'a> Member<'a> {
    pub(crate) fn new(state: &'a State, problem: &'a JobProblem, now: Wall) -> Self {
        let note = state.acknowledgement(Some(&problem.job), problem.kind.as_str(), now);
        let next = state.job(&problem.job).and_then(|job| job.next);
        Self {
            problem,
            note: note.map(|it| &**it).filter(|_| problem.recovered_at.is_none()),
            is_rare: next.is_none_or(|next| next.saturating_since(problem.last_at) >= RARE_FROM),
        }
    }

    pub(crate) fn status(&self) -> Status {
        match (self.problem.recovered_at, self.note) {
            (Some(_), _) if self.problem.arrears.count > 0 => Status::NotMadeUp,
            (Some(_), _) => Status::Recovered,
            (None, Some(_)) => Status::Acknowledged,
            (None, None) => Status::Open,
        }
    }
}

/// Problems of one kind that are alike, and have the same status and note. Rare jobs come first.
#[derive(Debug)]
pub(crate) struct Group<'a>(Vec<Member<'a>>);

impl<'a> Group<'a> {
    pub(crate) fn members(&self) -> &[Member<'a>] {
        &self.0
    }

    /// Returns the problem whose details stand for all.
    pub(crate) fn example(&self) -> &Member<'a> {
        &self.0[0]
    }

    pub(crate) fn jobs(&self) -> impl Iterator<Item = &'a JobName> {
        self.0.iter().map(|it| &it.problem.job)
    }

    pub(crate) fn nodes(&self) -> BTreeSet<&'a NodeName> {
        self.0.iter().filter_map(|it| it.problem.node.as_ref()).collect()
    }

    /// Returns the node of all problems, or the number of their nodes. A workflow has no node.
    pub(crate) fn place(&self) -> Option<String> {
        let nodes = self.nodes();
        let first = nodes.first().filter(|_| self.0.iter().all(|it| it.problem.node.is_some()))?;
        Some(if nodes.len() == 1 { first.to_string() } else { format!("{} nodes", nodes.len()) })
    }

    /// Returns one rerun for the missing times of all its jobs, or else the remedy of the example.
    pub(crate) fn remedy(&self) -> String {
        let problems = Vec::from_iter(self.0.iter().map(|it| it.problem));
        JobProblem::rerun_advice(&problems).unwrap_or_else(|| self.example().problem.remedy())
    }

    /// Returns what has become of the scheduled times of all its jobs.
    pub(crate) fn arrears(&self) -> Arrears {
        self.0.iter().map(|it| it.problem.arrears).reduce(Arrears::and).unwrap_or_default()
    }

    /// Returns when the first of the problems began, and when the last one occurred.
    pub(crate) fn period(&self) -> (Wall, Wall) {
        let first = self.example().problem;
        let problems = self.0.iter().map(|it| it.problem);
        problems.fold((first.since, first.last_at), |(since, last), it| {
            (since.min(it.since), last.max(it.last_at))
        })
    }
}

/// Returns the line of the output that explains a problem; may be empty.
pub(crate) fn line(problem: &JobProblem) -> &str {
    if problem.error_line.is_empty() { &problem.last_line } else { &problem.error_line }
}

/// Returns the groups of `problems`, most urgent first.
pub(crate) fn of_jobs<'a>(
    state: &'a State,
    problems: &'a [JobProblem],
    now: Wall,
) -> Vec<Group<'a>> {
    ranked(grouped(problems.iter().map(|it| Member::new(state, it, now)).collect()))
}

/// What problems have in common: a node, if that matters, and a pattern of their texts.
type Likeness<'a> = Option<(Option<&'a NodeName>, String)>;

/// Returns the likeness of problems with the same error, or of runs on the same dead node.
fn same_error(problem: &JobProblem) -> Likeness<'_> {
    let of = |text: &str| pattern(text, &problem.job) + &error_codes(text);
    match (problem.kind, problem.exit_code) {
        // An exit code alone says too little.
        (Kind::Failed, Some(_)) if line(problem).is_empty() => None,
        (Kind::Failed, Some(code)) => Some((None, format!("{code}\n{}", of(line(problem))))),
        (Kind::Failed, None) => {
            Some((None, format!("\n{}\n{}", of(&problem.reason), of(line(problem)))))
        }
        (Kind::Lost | Kind::NodeSilent, _) => Some((problem.node.as_ref(), String::new())),
        (Kind::Missed | Kind::Late | Kind::Overdue | Kind::Waiting, _) => {
            Some((None, of(&problem.reason)))
        }
    }
}

/// Returns the likeness of failures on one node whose errors end in the same words, such as
/// `No space left on device`, or that have only the same exit code. The error is a line of the
/// job's own output, which has no structure.
fn same_node(problem: &JobProblem) -> Likeness<'_> {
    let node = Some(problem.node.as_ref()?);
    let (_, end) = line(problem).rsplit_once(": ").unwrap_or_default();
    match problem.kind == Kind::Failed && end.contains(' ') {
        true => {
            Some((node, format!("\n{}{}", pattern(end, &problem.job), error_codes(line(problem)))))
        }
        false => same_exit_code(problem).map(|(_, code)| (node, code)),
    }
}

/// Returns the likeness of failures without any output.
fn same_exit_code(problem: &JobProblem) -> Likeness<'_> {
    let is_silent = problem.kind == Kind::Failed && line(problem).is_empty();
    Some((None, problem.exit_code.filter(|_| is_silent)?.to_string()))
}

/// Groups problems by one likeness after the other. A weak one needs more jobs.
fn grouped(mut rest: Vec<Member<'_>>) -> Vec<Group<'_>> {
    type Test = fn(&JobProblem) -> Likeness<'_>;
    let mut groups = Vec::new();
    for (likeness, least) in [(same_error as Test, 3), (same_node, 3), (same_exit_code, 10)] {
        let mut alike = BTreeMap::<_, Vec<Member<'_>>>::new();
        for it in std::mem::take(&mut rest) {
            let note = it.note.map(|note| (note.at, &note.by, &note.note));
            match likeness(it.problem) {
                Some(key) => {
                    alike.entry((it.status(), note, it.problem.kind, key)).or_default().push(it);
                }
                None => rest.push(it),
            }
        }
        for mut members in alike.into_values() {
            members.sort_by_key(|it| (!it.is_rare, &it.problem.job));
            if members.len() >= least { groups.push(Group(members)) } else { rest.extend(members) }
        }
    }
    groups.extend(rest.into_iter().map(|it| Group(vec![it])));
    groups
}

/// Sorts groups by their status, and then: the largest groups, failures of single jobs (rare jobs
/// first), other groups, and jobs that are only late.
fn ranked(mut groups: Vec<Group<'_>>) -> Vec<Group<'_>> {
    groups.sort_by_cached_key(|group| {
        let Member { problem, is_rare, .. } = *group.example();
        (Reverse(group.0.len()), !is_rare, Reverse(group.period().0), &problem.job, problem.kind)
    });
    let mut seen = BTreeMap::<Status, usize>::new();
    let mut rank = |group: &Group<'_>| {
        let status = group.example().status();
        if matches!(group.example().problem.kind, Kind::Late | Kind::Overdue) {
            return (status, 3);
        }
        if group.0.len() == 1 {
            return (status, 1);
        }
        let count = seen.entry(status).or_default();
        *count += 1;
        (status, if *count <= LEADING_GROUPS { 0 } else { 2 })
    };
    let mut all: Vec<_> = groups.into_iter().map(|group| (rank(&group), group)).collect();
    all.sort_by_key(|(rank, _)| *rank);
    all.into_iter().map(|(_, group)| group).collect()
}

/// Returns a text with `#` in place of the job's name, of numbers, and of words with digits.
fn pattern(text: &str, job: &JobName) -> String {
    let (mut named, mut from) = (String::new(), 0);
    for (at, name) in text.match_indices(job.as_str()) {
        let end = at + name.len();
        let is_word = !text[..at].ends_with(char::is_alphanumeric)
            && !text[end..].starts_with(char::is_alphanumeric);
        if is_word {
            named += &text[from..at];
            named.push('0');
            from = end;
        }
    }
    named += &text[from..];
    let is_part = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_');
    let mut all = String::new();
    for piece in named.split_inclusive(|c| !is_part(c)) {
        let word = piece.trim_end_matches(|c| !is_part(c));
        if word.contains(|c: char| c.is_ascii_digit()) {
            // Addresses, times and fractions have several numbers in a row.
            all.truncate(all.trim_end_matches(['.', ',', ':', ' ', '#']).len());
            all.push('#');
        } else {
            all += word;
        }
        all += &piece[word.len()..];
    }
    all
}

/// Returns the numbers that say which error a text reports, each after a line break, as in
/// `status=503`, `401 Unauthorized`, `SQLSTATE[42P01]` or `ORA-00942`.
fn error_codes(text: &str) -> String {
    let is_part = |c: char| c.is_alphanumeric() || "-.:/".contains(c);
    let words = text.split(|c| !is_part(c)).map(|word| word.trim_matches(['.', ':']));
    let words: Vec<&str> =
        [""].into_iter().chain(words.filter(|it| !it.is_empty())).chain([""]).collect();
    let is_code = |&[before, word, after]: &[&str; 3]| {
        let (label, word) = word.split_once(':').unwrap_or((before, word));
        let label = label.split('/').next().unwrap_or_default().to_ascii_lowercase();
        let is_labelled = CODE_LABELS.iter().any(|it| label.ends_with(it))
            && word.len() <= CODE_LEN_MAX
            && !word.contains(['.', ':', '/']);
        let is_status = matches!(word.parse(), Ok(400..600_u16))
            && after.starts_with(char::is_uppercase)
            && !after.ends_with('B');
        let digits = word.trim_start_matches(|c: char| c.is_ascii_uppercase());
        let is_numbered = digits.len() < word.len()
            && (4..=CODE_LEN_MAX + 1).contains(&digits.len())
            && digits.parse::<i32>().is_ok();
        word.contains(|c: char| c.is_ascii_digit()) && (is_labelled || is_status || is_numbered)
    };
    words.array_windows().filter(|it| is_code(it)).flat_map(|it| ["\n", it[1]]).collect()
}

/// Sorts the problems of the cluster, most urgent first. Returns the headline of the first one, if
/// it has one. An outage has its headline even if `is_acknowledged`, because notes outlast their
/// problems.
pub(crate) fn of_cluster(
    problems: &mut [Problem],
    is_acknowledged: impl Fn(&Problem) -> bool,
) -> Option<&'static str> {
    let headline = |problem: &Problem| {
        let is_threat = problem.severity == Severity::Critical && !is_acknowledged(problem);
        let all = OUTAGES.iter().chain(THREATS.iter().filter(|_| is_threat));
        all.enumerate().find(|(_, it)| it.0 == problem.name).map(|(place, it)| (place, it.1))
    };
    problems.sort_by_key(|it| (headline(it).map_or(usize::MAX, |(place, _)| place), it.severity));
    headline(problems.first()?).map(|(_, text)| text)
}
