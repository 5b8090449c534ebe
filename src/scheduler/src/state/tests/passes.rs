//! A change that reaches the jobs in steps has the same result as one that reaches all at once.

use cronclave_schedule::fuzzing::zone_rules::fixed_offset;
use proptest::prelude::*;

use super::rules::child;
use super::*;
use crate::codec::encode;
use crate::model::calendars::{Calendar, Days};
use crate::model::definitions::{Definition, Edit, Item};
use crate::model::options::{Rules, RunOn};
use crate::model::pause_scope::Scope;
use crate::planted::stress::{self, Limit, Stress};
use crate::schedule::{Replaces, ZoneUpdate};
use crate::state::command::ClusterRule;

const JOBS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

fn job(job: &str, variant: usize) -> JobSpec {
    let mut spec = match variant % 7 {
        0 if job != "a" => child(job, &["a"], RunOn::Completion),
        1 => spec(job),
        _ => JobSpec { schedule: "0 * * * * *".to_owned(), ..spec(job) },
    };
    spec.metadata = StringMap::from([("team".to_owned(), (variant % 2).to_string())]);
    spec.timezone = ["", "", "", "Asia/Tokyo", "UTC"][variant % 5].into();
    let calendars = variant.is_multiple_of(3).then(|| "free".to_owned()).into_iter().collect();
    spec.set_rules(Rules { calendars, ..spec.rules().clone() });
    spec
}

fn calendar(day: usize) -> Arc<Calendar> {
    let day = i32::try_from(day).unwrap() + 1;
    Arc::new(Calendar { days: vec![Days::Range { first: day, last: day }] })
}

/// Returns a command for the state of `bench`. `old` is the job as a leader may still have it.
fn command(bench: &Bench, old: Option<&Arc<Job>>, (kind, at, pick): (u8, usize, usize)) -> Command {
    let (name, now) = (name(JOBS[at]), bench.now);
    let next = Some(secs(now.as_secs() + 10));
    let timing = Timing { anchor: now, next };
    let known = old.filter(|_| pick.is_multiple_of(2)).or(bench.state.job(&name));
    let revision = known.map_or(Revision(0), |job| job.revision);
    let scope = Scope::Label(["team", "team=0", "team=1"][pick % 3].to_owned());
    let edit = |after: Item| (Edit::new(bench.state.item(&after.definition), after), timing);
    let claim = |trigger, due| {
        let plan = Plan::Run(vec![target("n")]);
        Command::Claim(vec![Claim { job: name.clone(), revision, trigger, due, next, plan }])
    };
    match kind {
        0 => Command::PutJob { spec: Arc::new(job(JOBS[at], pick)), timing },
        1 => Command::ToggleJob { name, revision, next },
        2 => Command::DeleteJob { name },
        3 => Command::Settings { timezone: ["Asia/Tokyo", "Europe/Rome"][pick % 2].to_owned() },
        4 => {
            Command::Rule(ClusterRule::Calendar { name: "free".into(), days: Some(calendar(pick)) })
        }
        5 => Command::Rule(ClusterRule::Pause { scope, reason: String::new(), allows_edits: true }),
        6 | 7 => Command::Rule(ClusterRule::Resume { scope }),
        8 => claim(Trigger::Manual, now),
        9 | 10 => claim(Trigger::Schedule, known.and_then(|job| job.next).unwrap_or(now)),
        11 | 12 => {
            let execution = bench.state.open().nth(pick % 2).map(|it| it.id).unwrap_or_default();
            Command::Finished { execution, result: result(Outcome::Succeeded) }
        }
        13 => Command::Batch(vec![
            edit(Arc::new(job(JOBS[at], pick)).into()),
            edit(Definition::Calendar("free".to_owned(), Some(calendar(pick))).into()),
        ]),
        14 => {
            let Some(old) = bench.state.job(&name).map(|job| Arc::clone(&job.spec)) else {
                return Command::Pass;
            };
            let new = JobSpec { name: super::name(JOBS[pick % JOBS.len()]), ..(*old).clone() };
            Command::Batch(vec![(Edit::new(old.into(), Arc::new(new).into()), timing)])
        }
        15 if pick < 9 => Command::SetClock { to: secs(now.as_secs() - 20) },
        15 if pick < 18 => Command::SetClock { to: secs(now.as_secs() + 2) },
        16 => {
            let rules = fixed_offset("2026a", "Asia/Tokyo", [0, 3_600, 7_200][pick % 3]);
            let update = Arc::new(ZoneUpdate::new(rules, String::new(), Replaces::Any));
            Command::ZoneRules { update, moved: Arc::default() }
        }
        _ => Command::Pass,
    }
}

/// Returns the result of `act` in a cluster that has too many jobs for one step.
fn in_steps<T>(act: impl FnOnce() -> T) -> T {
    let limits = [(Limit::PassJobs, 2), (Limit::ChunkBytes, 7)].into();
    stress::apply(&changed!(Stress::default(), limits = limits), 0);
    let result = act();
    stress::apply(&Stress::default(), 0);
    result
}

fn config() -> ProptestConfig {
    ProptestConfig { cases: 192, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn changes_in_steps_end_as_changes_at_once_and_no_paused_job_is_due_meanwhile(
        steps in prop::collection::vec((0..22_u8, 0..JOBS.len(), 0..42_usize), 1..80),
    ) {
        let [mut at_once, mut stepwise] = [(); 2].map(|()| Bench::newest_level());
        for bench in [&mut at_once, &mut stepwise] {
            bench.rule(ClusterRule::Calendar { name: "free".to_owned(), days: Some(calendar(99)) });
            JOBS.iter().enumerate().for_each(|(at, it)| drop(bench.put(job(it, at + 2))));
        }
        for (number, step) in (1..).zip(steps) {
            let old = stepwise.state.job(&name(JOBS[step.1]));
            let command = command(at_once.at(3 * number), old, step);
            let results = (
                at_once.run(command.clone()),
                in_steps(|| stepwise.at(3 * number).run(command)),
            );
            if !matches!(results.0, Applied::Deleted(_)) {
                prop_assert_eq!(results.0, results.1);
            }
            let state = &stepwise.state;
            prop_assert_eq!(&state.after_pass(), &at_once.state);
            let due = state.due_until(secs(9_999)).filter_map(|(_, job)| state.job(job));
            prop_assert_eq!(due.filter(|job| state.pauses().of(&job.spec).is_some()).count(), 0);
            let restored = in_steps(|| State::read_pieces(&mut &encode(state)[..]).unwrap());
            prop_assert_eq!(&restored, state);
        }
        prop_assert_eq!(&stepwise.history, &at_once.history);
        in_steps(|| (0..=2 * JOBS.len()).for_each(|_| drop(stepwise.run(Command::Pass))));
        prop_assert!(!stepwise.state.has_pass(), "a pass ends within one round");
    }
}
