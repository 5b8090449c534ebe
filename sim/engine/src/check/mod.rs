//! Checkers: what has to hold in every simulation, judged from outside the product. Each checker
//! counts its comparisons, because one without any has proven nothing.
//!
//! | checker | finds |
//! |---|---|
//! | `election`, `leader completeness`, `log matching` | a violation of one of Raft's rules |
//! | `committed on quorum`, `committed entries immutable` | a committed entry is lost or changed |
//! | `membership` | a server that gets, keeps or loses its vote against the rules |
//! | `equal states`, `equal histories` | states that differ, also from the log, or are corrupt |
//! | `restored state` | a state that goes on differently after a snapshot |
//! | `same job`, `spare limits` | an effect of a single step, a team, or a limit with room |
//! | `durability`, `linearizability` | an answer to a client that contradicts the log |
//! | `requests` | a request without a lasting effect; a refusal without a cause |
//! | `runs` | a live process that does not count; a stranded run; a harmful rerun or backfill |
//! | `verdicts` | a report, an overview or a status that a rerun makes wrong; a gap in periods |
//! | `lists of executions` | a list that is out of date, or that was never right |
//! | `what clients have done` | an audit log with a wrong, missing or repeated record |
//! | `run ledger` | a run that starts twice, too early or never; a lost scheduled time or result |
//! | `targets` | a run on the wrong nodes, on too few or on too many |
//! | `never too late` | a scheduled run that has waited, and starts after its misfire grace |
//! | `reasons` | a run that is missed, skipped or late without the reason that it states |
//! | `chains` | a run of a child job that is lost, repeated or not allowed |
//! | `workflows` | a job that mixes runs of its workflow, or has no record of one |
//! | `steps` | a step, repeat or backfill that runs too early, twice, or with wrong values |
//! | `teams` | a team that reaches another one, exceeds its quota, or does not get its turn |
//! | `fleet` | a node with too many runs; a run that waits without need, or gets the wrong node |
//! | `queues`, `limits`, `pauses` | a run that starts in spite of them, or waits without need |
//! | `paused never runs`, `retry follows` | the same for pauses and retries, without the model |
//! | `cancelled runs`, `lost runs` | a cancelled run that starts or is retried; wrong retries |
//! | `marks` | an execution that is wrongly marked as late or overdue, or not marked |
//! | `next instants` | a job that shows a wrong next scheduled time |
//! | `what is started` | a process without the command, secrets, lease or options of its job |
//! | `job counters` | counters and a status of a job that its executions do not add up to |
//! | `notices` | a notification that is lost, invented or sent too often |
//! | `views`, `events` | a job, forecast or explanation that is shown wrongly; a missing event |
//! | `retention` | a history that keeps more or less than its limits say |
//! | `clock changes` | a pause or a retry that does not follow the clock when it is set |
//! | `access` | wrong tokens or roles; an expelled agent that still gets runs |
//! | `owners` | a repository that changes or prunes what another one owns |
//! | `bounds`, `halts` | a node that uses too much memory or disk, or that halts without a fault |
//!
//! | module | contents |
//! |---|---|
//! | [`observations`] | the events that a simulation shows to the checkers |
//! | `model` | the reference model: what the committed log says about jobs and runs |
//! | `raft` | checkers of Raft's rules, and copies of all logs that were ever written |
//! | `runs` | checkers of runs |
//! | `step_runs`, `teams`, `fleet` | the checkers of jobs with steps, of teams, and of slots |
//! | `cluster` | checkers that know machines, links and clocks, such as those of time bounds |
//! | `twins` | checkers that compare the product with itself |
//! | `clients` | checkers of the answers that clients get |
//! | `promises` | what each request promises |
//! | `nodes` | checkers of single nodes, and which nodes are available |
//! | `schedule` | when a job is due, computed without the product |
//! | `served` | the scheduled times that must not run again |
//! | `terms` | the terms of the manual, such as the team or the pause of a job |
//! | [`exemptions`] | the exceptions to rules that the manual allows |
//! | [`coverage`] | situations that a campaign must have met |
//!
//! The first table leaves out the checkers in `cluster`, which that module lists. The parts of the
//! simulation that send requests of their own also judge the answers: the expectations of a plan,
//! `credentials`, `recovery`, `settles` and `workload`.

mod applied_entry;
mod checkers;
pub(crate) mod clients;
pub(crate) mod cluster;
pub mod coverage;
pub mod exemptions;
pub(crate) mod fleet;
mod model;
pub(crate) mod nodes;
pub mod observations;
mod placements;
mod promises;
mod raft;
pub(crate) mod runs;
mod schedule;
mod served;
pub(crate) mod setup;
mod step_runs;
pub(crate) mod teams;
mod terms;
#[cfg(test)]
mod test_cluster;
#[cfg(test)]
mod test_run;
mod twins;
mod violations;

pub use self::checkers::Checkers;
pub(crate) use self::checkers::run_records::RunKey;
pub use self::setup::Setup;
pub(crate) use self::step_runs::{OldWork, is_nightly};
pub use self::violations::{Verdict, Violation};
