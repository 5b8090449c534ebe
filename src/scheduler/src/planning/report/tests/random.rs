//! Random histories: each scheduled time has one verdict, which agrees with what happened.
//!
//! The test lists the scheduled times itself, minute by minute and by plain arithmetic.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};

use super::*;

/// The minute at which a history begins. It passes midnight in both of its time zones.
const FIRST: i64 = 1_360;

/// The minute at which a history ends.
const LAST: i64 = FIRST + 110;

/// What the test knows about the one first job, and about the settings.
#[derive(Default)]
struct Model {
    name: String,
    /// The minutes between two scheduled times.
    step: i64,
    /// The minute from which `@every` counts; `None` for a cron expression.
    anchor: Option<i64>,
    is_disabled: bool,
    is_paused: bool,
    /// Whether Saturday, the first day, is a holiday.
    has_holiday: bool,
    /// The minutes by which the default time zone is ahead of UTC.
    offset: i64,
    /// The scheduled times, each with whether the job was disabled.
    times: BTreeMap<Wall, bool>,
    /// The first start of each run of the first job.
    starts: BTreeMap<Wall, Wall>,
    /// The runs of the first job that have failed for good.
    failed: BTreeSet<Wall>,
}

impl Model {
    fn pass(&mut self, at: i64) {
        let is_holiday = self.has_holiday && at + self.offset < 1_440;
        if (at - self.anchor.unwrap_or(0)) % self.step == 0 && !is_holiday {
            self.times.insert(minute(at), self.is_disabled);
        }
    }

    fn save(&self, world: &mut World, rng: &mut impl Rng) {
        let schedule = match self.anchor {
            Some(_) => format!("@every {}m", self.step),
            None => format!("0 */{} * * * *", self.step),
        };
        let misfire = ["all", "latest"][rng.random_range(0..2)];
        let job = json!({ "schedule": schedule, "disabled": self.is_disabled, "tags": {},
                          "calendars": ["off"], "retries": 1, "misfire": misfire,
                          "misfire_grace": "6m" });
        world.put(&self.name, &job);
    }

    fn change(&mut self, world: &mut World, rng: &mut impl Rng, at: i64) {
        match rng.random_range(0..36) {
            0 | 1 => {
                let new = (rng.random_range(1..=5), rng.random_bool(0.5));
                if new != (self.step, self.anchor.is_some()) {
                    (self.step, self.anchor) = (new.0, new.1.then_some(at));
                }
                self.save(world, rng);
            }
            2 | 3 => {
                self.is_disabled = !self.is_disabled && rng.random_bool(0.5);
                self.save(world, rng);
            }
            4 | 5 if self.is_paused || rng.random_bool(0.5) => {
                self.is_paused = !self.is_paused;
                world.set_paused(&self.name, self.is_paused);
            }
            // These changes also affect the times that a pause has left undecided.
            6 if !self.is_paused => {
                self.has_holiday = !self.has_holiday;
                world.set_calendar(if self.has_holiday { &["SAT"] } else { &[] });
            }
            7 if !self.is_paused => {
                self.offset = 60 - self.offset;
                let timezone = if self.offset == 0 { "UTC" } else { "Etc/GMT-1" }.to_owned();
                world.apply(Command::Settings { timezone });
            }
            8 => {
                let new = format!("a{at}");
                world.rename(&std::mem::replace(&mut self.name, new.clone()), &new);
            }
            _ => {}
        }
    }

    /// Decides how an execution ends. Those of the child always succeed.
    fn fate(&mut self, execution: &Execution, now: Wall, rng: &mut impl Rng) -> Outcome {
        if execution.job == name("child") {
            return Outcome::Succeeded;
        }
        self.starts.entry(execution.due).or_insert(now);
        if rng.random_bool(0.7) {
            return Outcome::Succeeded;
        }
        self.failed.extend((execution.attempt == 2).then_some(execution.due));
        Outcome::Failed
    }

    /// Returns the verdicts that the first job can have at a time.
    fn expected(&self, time: Wall) -> &'static [Verdict] {
        match self.starts.get(&time) {
            None if self.times[&time] => &[Verdict::Disabled],
            None => &[Verdict::Missed, Verdict::Skipped, Verdict::Pending],
            Some(_) if self.failed.contains(&time) => &[Verdict::Failed],
            Some(start) if start.saturating_since(time).as_secs() > 60 => &[Verdict::Late],
            Some(_) => &[Verdict::OnTime],
        }
    }
}

/// Returns a history with outages, failures and changes. Only `limits` differ for the same seed.
fn history(seed: u64, limits: Limits) -> (World, Model) {
    let (mut world, mut rng) = (World::new(limits), StdRng::seed_from_u64(seed));
    let mut model = Model { name: "a".to_owned(), step: 2, ..Model::default() };
    world.wall = minute(FIRST);
    world.set_calendar(&[]);
    model.save(&mut world, &mut rng);
    world.put("child", &json!({ "parents": ["a"] }));
    let mut outage = 0;
    for at in FIRST + 1..=LAST {
        world.wall = minute(at);
        model.pass(at);
        if outage > 0 || rng.random_bool(0.04) {
            outage = if outage > 0 { outage - 1 } else { rng.random_range(1..15) };
            continue;
        }
        world.work(&mut |execution| Some(model.fate(execution, minute(at), &mut rng)));
        model.change(&mut world, &mut rng, at);
        world.work(&mut |execution| Some(model.fate(execution, minute(at), &mut rng)));
    }
    (world, model)
}

/// Returns the verdict of each time, and checks that the counts agree with them.
fn verdicts(job: &JobReport) -> Vec<(Wall, Verdict)> {
    let lines = job.times.as_ref().unwrap();
    assert!(lines.iter().all(|line| line.count == 1), "{lines:?}");
    for verdict in Verdict::ALL {
        let listed = lines.iter().filter(|line| line.verdict == verdict).count();
        assert_eq!(job.count(verdict), listed as u64);
    }
    assert_eq!(job.scheduled, lines.len() as u64);
    lines.iter().map(|it| (crate::values::time(&it.due, None).unwrap(), it.verdict)).collect()
}

#[test]
fn each_scheduled_time_is_accounted_for_once() {
    let mut seen = BTreeSet::new();
    for seed in 0..24 {
        let limits = match seed % 3 {
            0 => Limits::default(),
            1 => Limits { rows_per_job: 25, ..Limits::default() },
            _ => Limits { age: Duration::from_secs(50 * 60), ..Limits::default() },
        };
        let (world, model) = history(seed, limits);
        let middle = FIRST + 20 + i64::try_from(seed).unwrap() * 3;
        for (from, to) in [(FIRST - 5, LAST + 5), (FIRST, middle), (middle, LAST)] {
            let report = world.report(from, to);
            let [first, child] = &report.jobs[..] else { panic!("seed {seed}: {report:?}") };
            let times: Vec<Wall> =
                model.times.range(minute(from)..=minute(to)).map(|it| *it.0).collect();
            let found = verdicts(first);
            assert_eq!(found.iter().map(|it| it.0).collect::<Vec<_>>(), times, "seed {seed}");
            assert!(first.gaps.is_empty(), "seed {seed}: {:?}", first.gaps);
            for (time, verdict) in &found {
                let is_dropped = *verdict == Verdict::Unknown && limits != Limits::default();
                let is_right = is_dropped || model.expected(*time).contains(verdict);
                assert!(is_right, "seed {seed}: {time} is {verdict:?}");
                seen.insert(*verdict);
            }
            let found = verdicts(child);
            assert_eq!(found.iter().map(|it| it.0).collect::<Vec<_>>(), times, "child {seed}");
            for (time, verdict) in found {
                let has_run = model.starts.contains_key(&time) && !model.failed.contains(&time);
                let is_dropped = verdict == Verdict::Unknown && limits != Limits::default();
                assert!(is_dropped || verdict.is_success() == has_run, "child {seed}: {time}");
                assert!(is_dropped || verdict != Verdict::Unknown, "child {seed}: {time}");
            }
        }
    }
    let unseen: Vec<_> = Verdict::ALL.into_iter().filter(|it| !seen.contains(it)).collect();
    assert_eq!(unseen, [Verdict::MadeUp, Verdict::Lost, Verdict::Cancelled]);
}
