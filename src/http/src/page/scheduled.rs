//! Counts the future runs of jobs in periods, with the functions by which the leader starts them.
//!
//! Jobs with the same scheduled times are calculated once, and runs are counted without listing
//! them. So a month of 100,000 jobs costs little more than one pass over the jobs.

use std::cmp::Reverse;
use std::collections::HashMap;

use cronclave_base::time::{TICK, Wall};
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::late_times::Span;
use cronclave_scheduler::dispatch::timing::Schedules;
use cronclave_scheduler::state::State;

/// Number of different schedules that are counted exactly. Of the others, a sample of at most
/// the same size is counted.
const EXACT_MAX: usize = 1_000;

/// Returns the time before which a job starts no scheduled run, or `None` if it never starts one.
pub(super) fn earliest(state: &State, job: &Job, now: Wall) -> Option<Wall> {
    if job.spec.disabled || job.spec.is_child() {
        return None;
    }
    if state.pauses().of(&job.spec).is_none() {
        return job.next.map(|_| now);
    }
    let mut from = now;
    while let Some(pause) = state.pauses().at(&job.spec, from) {
        from = pause.until?.max(from + TICK);
    }
    Some(from)
}

/// Jobs with the same scheduled times. There is at least one.
struct Alike<'a> {
    earliest: Wall,
    jobs: Vec<&'a Job>,
}

impl<'a> Alike<'a> {
    /// Returns the groups among `jobs`, the largest first.
    fn among(state: &State, jobs: impl Iterator<Item = &'a Job>, now: Wall) -> Vec<Self> {
        let (mut places, mut groups) = (HashMap::new(), Vec::new());
        for job in jobs {
            let Some(earliest) = earliest(state, job, now) else { continue };
            let spec = &job.spec;
            // `~` and `H` depend on the name, and `@every` on when the job was saved.
            let name = spec.schedule.contains(['~', 'H', 'h']).then(|| spec.name.as_str());
            let is_every = |word: &[u8]| word.eq_ignore_ascii_case(b"@every");
            let anchor = spec.schedule.as_bytes().windows(6).any(is_every).then_some(job.anchor);
            let name = name.filter(|_| !matches!(spec.schedule.as_str(), "@hourly" | "@monthly"));
            let times = [anchor, spec.starts_at, spec.expires_at, Some(earliest)];
            let times = times.map(|at| at.map(Wall::as_micros));
            let key =
                (&spec.schedule, spec.timezone.as_str(), &spec.rules().calendars, name, times);
            let place = *places.entry(key).or_insert_with(|| {
                groups.push(Self { earliest, jobs: Vec::new() });
                groups.len() - 1
            });
            groups[place].jobs.push(job);
        }
        groups.sort_by_key(|group| Reverse(group.jobs.len()));
        groups
    }

    /// Returns the scheduled times from `from` on and before `to`.
    fn span(&self, parsed: &mut Schedules, state: &State, from: Wall, to: Wall) -> Option<Span> {
        let from = Some(from.max(self.earliest)).filter(|from| *from < to)?;
        let first = parsed.late_after(state, self.jobs[0], from - TICK).filter(|at| *at < to)?;
        Some(parsed.late_span(state, self.jobs[0], first, to - TICK).0)
    }
}

/// Returns the number of future runs between each two neighbours in `bounds`, and whether these
/// numbers are estimates.
pub(super) fn counts(state: &State, bounds: &[Wall], now: Wall) -> (Vec<u64>, bool) {
    let groups = Alike::among(state, state.jobs().map(|job| &**job), now);
    let (exact, others) = groups.split_at(groups.len().min(EXACT_MAX));
    let step = others.len().div_ceil(EXACT_MAX).max(1);
    let mut counts = vec![0; bounds.len().saturating_sub(1)];
    for (place, part) in exact.chunks(1).chain(others.chunks(step)).enumerate() {
        let jobs: usize = part.iter().map(|group| group.jobs.len()).sum();
        // The position varies, since names and schedules often repeat in a pattern.
        let sample = &part[crc32c::crc32c(&place.to_le_bytes()) as usize % part.len()];
        let mut parsed = Schedules::default();
        for (count, pair) in counts.iter_mut().zip(bounds.windows(2)) {
            let span = sample.span(&mut parsed, state, pair[0], pair[1]);
            *count += span.map_or(0, |span| span.count) * jobs as u64;
        }
    }
    (counts, step > 1)
}

/// Returns those of `jobs` with future runs from `from` on and before `to`, by their first run.
pub(super) fn between<'a>(
    state: &State,
    jobs: impl Iterator<Item = &'a Job>,
    (from, to): (Wall, Wall),
    now: Wall,
) -> Vec<(&'a Job, Span)> {
    let mut found = Vec::new();
    for group in Alike::among(state, jobs, now) {
        if let Some(span) = group.span(&mut Schedules::default(), state, from, to) {
            found.extend(group.jobs.into_iter().map(|job| (job, span)));
        }
    }
    found.sort_by_key(|(_, span)| span.first);
    found
}
