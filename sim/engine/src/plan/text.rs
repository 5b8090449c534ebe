//! The text format of plans.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use cronclave_core::jobs::execution::OUTPUT_LEN_MAX;
use cronclave_core::state::level::Level;

use super::options_text::number;
use super::{ALERTS_MAX, Setting, Target};
use super::{Action, Aim, Clock, Disk, Expect, Options, Plan, Range, Rollout, Seconds, Step};
use crate::planted::Mutant;

/// The first line of every plan.
const HEAD: &str = "plan 1";

/// The error for a text that is not a valid plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseError {
    /// Number of the line, from 1.
    pub line: usize,
    /// What is wrong, and what is allowed.
    pub reason: String,
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.reason)
    }
}

impl std::error::Error for ParseError {}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEAD}")?;
        write!(f, "{}", self.options)?;
        for step in &self.steps {
            writeln!(f, "{step}")?;
        }
        writeln!(f, "t={} end", Seconds(self.end))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t={} {}", Seconds(self.at), self.action)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host(host) => write!(f, "n{}", host + 1),
            Self::After(place) => write!(f, "@{place}"),
        }
    }
}

/// Targets, separated by commas.
pub(super) struct List<'a>(pub(super) &'a [Target]);

impl fmt::Display for List<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, target) in self.0.iter().enumerate() {
            let comma = if number == 0 { "" } else { "," };
            write!(f, "{comma}{target}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mark => f.write_str("mark"),
            Self::Crash(target, keep) => write!(f, "crash {target} {keep}"),
            Self::Ambush(during, keep) => write!(f, "ambush {during} {keep}"),
            Self::Aim(aim) => write!(f, "aim {aim}"),
            Self::NoAmbush => f.write_str("ambush none"),
            Self::Kill(target) => write!(f, "kill {target}"),
            Self::KillAndReset(target) => write!(f, "kill {target} reset"),
            Self::Copy(from, to) => write!(f, "copy {from} {to}"),
            Self::Expel(target) => write!(f, "expel {target}"),
            Self::Admin(count) => write!(f, "admin {count}"),
            Self::Apply(rollout) => write!(f, "apply {rollout}"),
            Self::Stop(target) => write!(f, "stop {target}"),
            Self::Restart(target) => write!(f, "restart {target}"),
            Self::Config(target, setting) => write!(f, "config {target} {setting}"),
            Self::Lose(target, files) => write!(f, "lose {target} {files}"),
            Self::Damage(target, part, flaw) => write!(f, "damage {target} {part} {flaw}"),
            Self::LoseSpare => f.write_str("lose-spare"),
            Self::Move(target) => write!(f, "move {target}"),
            Self::Publish(target) => write!(f, "publish {target}"),
            Self::Wipe(target) => write!(f, "wipe {target}"),
            Self::Image(target) => write!(f, "image {target}"),
            Self::SetBack(target) => write!(f, "set-back {target}"),
            Self::Detach(target) => write!(f, "detach {target}"),
            Self::Attach(target) => write!(f, "attach {target}"),
            Self::Rot(target, place) => write!(f, "rot {target} {place}"),
            Self::Disk(target, disk) => write!(f, "disk {target} {disk}"),
            Self::Cut(from, to) => write!(f, "cut {from} {to}"),
            Self::Mend(from, to) => write!(f, "mend {from} {to}"),
            Self::Partition(blocks) => {
                f.write_str("partition")?;
                blocks.iter().try_for_each(|block| write!(f, " {}", List(block)))
            }
            Self::Isolate(target, way) => write!(f, "isolate {target} {way}"),
            Self::Rejoin(target) => write!(f, "rejoin {target}"),
            Self::Lag(from, to, by) => write!(f, "lag {from} {to} {}", Seconds(*by)),
            Self::Narrow(target, rate) => write!(f, "narrow {target} {rate}"),
            Self::NarrowLink(from, to, rate) => write!(f, "narrow {from} {to} {rate}"),
            Self::Hang(from, to) => write!(f, "hang {from} {to}"),
            Self::Break(a, b) => write!(f, "break {a} {b}"),
            Self::Loss(ppm) => write!(f, "loss {ppm}"),
            Self::Rest(rest) => write!(f, "rest {rest}"),
            Self::Output(len) => write!(f, "output {len}"),
            Self::Tick(secs) => write!(f, "tick {secs}"),
            Self::Burst(target, count) => write!(f, "burst {target} {count}"),
            Self::Ask(target, request) => write!(f, "ask {target} {request}"),
            Self::Pause(target) => write!(f, "pause {target}"),
            Self::Suspend(target) => write!(f, "suspend {target}"),
            Self::Resume(target) => write!(f, "resume {target}"),
            Self::Clock(target, clock) => match clock {
                Clock::Jump(ms) => write!(f, "clock {target} jump={ms}"),
                Clock::Drift(ppm) => write!(f, "clock {target} drift={ppm}"),
                Clock::Well => write!(f, "clock {target} well"),
            },
            Self::Leave(target) => write!(f, "leave {target}"),
            Self::Remove(target) => write!(f, "remove {target}"),
            Self::ForceRemove(target) => write!(f, "remove {target} force"),
            Self::LeadAny => f.write_str("lead any"),
            Self::Lead(target) => write!(f, "lead {target}"),
            Self::Heal(targets) => write!(f, "heal {}", List(targets)),
            Self::HealAll => f.write_str("heal all"),
            Self::Expect(expect) => write!(f, "expect {expect}"),
        }
    }
}

impl FromStr for Plan {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let mut lines =
            text.lines().enumerate().map(|(at, line)| (at + 1, line)).filter_map(|(at, line)| {
                let line = line.split('#').next().unwrap_or_default().trim();
                (!line.is_empty()).then_some((at, line))
            });
        let bad = |line: usize, reason: String| ParseError { line, reason };
        match lines.next() {
            Some((_, HEAD)) => {}
            Some((at, line)) => return Err(bad(at, format!("{line:?}: a plan begins {HEAD:?}"))),
            None => return Err(bad(1, format!("nothing: a plan begins {HEAD:?}"))),
        }
        let (mut options, mut steps, mut end) = (Options::default(), Vec::<Step>::new(), None);
        for (at, line) in lines {
            if end.is_some() {
                return Err(bad(at, format!("{line:?} comes after the end")));
            }
            let Some(rest) = line.strip_prefix("t=") else {
                options.set(line).map_err(|reason| bad(at, reason))?;
                continue;
            };
            let (time, action) = rest.split_once(' ').unwrap_or((rest, ""));
            let time = seconds(time).map_err(|reason| bad(at, reason))?;
            if steps.last().is_some_and(|step| step.at > time) {
                return Err(bad(at, format!("{rest:?} comes before the step above it")));
            }
            if action == "end" {
                end = Some(time);
                continue;
            }
            let action = action.parse().map_err(|reason| bad(at, reason))?;
            steps.push(Step { at: time, action });
        }
        let last = text.lines().count();
        let end = end.ok_or_else(|| bad(last, "a plan ends with `t=SECONDS end`".to_owned()))?;
        let plan = Self { options, steps, end };
        plan.check().map_err(|reason| bad(last, reason))?;
        Ok(plan)
    }
}

pub(super) fn seconds(text: &str) -> Result<Duration, String> {
    let number = text.parse::<f64>().ok().filter(|number| (0.0..1e6).contains(number));
    let number = number.ok_or_else(|| format!("{text:?} is not a time in seconds"))?;
    // Rounded, because 12.403 has no exact binary representation.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "below 1e12")]
    Ok(Duration::from_micros((number * 1e6).round() as u64))
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        target(text)
    }
}

pub(super) fn target(text: &str) -> Result<Target, String> {
    let wanted = || format!("{text:?} is not a machine: use n1, n2, ... or @0, @1, ...");
    if let Some(number) = text.strip_prefix('n') {
        let number: usize = number.parse().map_err(|_| wanted())?;
        return number.checked_sub(1).map(Target::Host).ok_or_else(wanted);
    }
    let place = text.strip_prefix('@').and_then(|place| place.parse().ok());
    place.map(Target::After).ok_or_else(wanted)
}

pub(super) fn targets(text: &str) -> Result<Vec<Target>, String> {
    text.split(',').map(target).collect()
}

/// A server accepts only a limited number of requests, and each is an event of its own.
const BURST_MAX: u32 = 1_000;

fn burst(count: &str) -> Result<u32, String> {
    match number(count)? {
        count @ 1..=BURST_MAX => Ok(count),
        count => Err(format!("{count} writes: a burst has from 1 to {BURST_MAX}")),
    }
}

/// Heartbeats alone need about this many bytes per second.
const RATE_MIN: u32 = 1_000;

fn rate(text: &str) -> Result<u32, String> {
    match number(text)? {
        rate @ RATE_MIN.. => Ok(rate),
        rate => Err(format!("{rate} bytes per second: a link carries at least {RATE_MIN}")),
    }
}

fn output_len(text: &str) -> Result<u32, String> {
    match number::<u32>(text)? {
        len if len as usize <= OUTPUT_LEN_MAX => Ok(len),
        len => Err(format!("{len} bytes: an output has at most {OUTPUT_LEN_MAX}")),
    }
}

impl FromStr for Action {
    type Err = String;

    #[expect(clippy::too_many_lines, reason = "it is a table")]
    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        Ok(match words[..] {
            ["mark"] => Self::Mark,
            ["crash", host, keep] => Self::Crash(target(host)?, keep.parse()?),
            ["aim", trigger, skip, effect, lasts, ref more @ ..] => {
                Self::Aim(Aim::read([trigger, skip, effect, lasts], more)?)
            }
            ["ambush", "none"] => Self::NoAmbush,
            ["ambush", during, keep] => Self::Ambush(during.parse()?, keep.parse()?),
            ["kill", host] => Self::Kill(target(host)?),
            ["kill", host, "reset"] => Self::KillAndReset(target(host)?),
            ["copy", from, to] => Self::Copy(target(from)?, target(to)?),
            ["expel", host] => Self::Expel(target(host)?),
            ["admin", count] => Self::Admin(number(count)?),
            ["apply", ref what @ ..] => Self::Apply(Rollout::read(what).ok_or("unknown change")?),
            ["stop", host] => Self::Stop(target(host)?),
            ["restart", host] => Self::Restart(target(host)?),
            ["config", host, what] => Self::Config(target(host)?, what.parse()?),
            ["lose", host, what] => Self::Lose(target(host)?, what.parse()?),
            ["damage", host, part, flaw] => {
                Self::Damage(target(host)?, part.parse()?, flaw.parse()?)
            }
            ["lose-spare"] => Self::LoseSpare,
            ["move", host] => Self::Move(target(host)?),
            ["publish", host] => Self::Publish(target(host)?),
            ["wipe", host] => Self::Wipe(target(host)?),
            ["image", host] => Self::Image(target(host)?),
            ["set-back", host] => Self::SetBack(target(host)?),
            ["detach", host] => Self::Detach(target(host)?),
            ["attach", host] => Self::Attach(target(host)?),
            ["rot", host, place] => Self::Rot(target(host)?, place.parse()?),
            ["disk", host, what] => Self::Disk(target(host)?, disk(what)?),
            ["cut", from, to] => Self::Cut(target(from)?, target(to)?),
            ["mend", from, to] => Self::Mend(target(from)?, target(to)?),
            ["partition", ref blocks @ ..] if blocks.len() > 1 => Self::Partition(
                blocks.iter().map(|block| targets(block)).collect::<Result<_, _>>()?,
            ),
            ["isolate", host, way] => Self::Isolate(target(host)?, way.parse()?),
            ["rejoin", host] => Self::Rejoin(target(host)?),
            ["lag", from, to, by] => Self::Lag(target(from)?, target(to)?, seconds(by)?),
            ["narrow", host, bytes] => Self::Narrow(target(host)?, rate(bytes)?),
            ["narrow", from, to, bytes] => {
                Self::NarrowLink(target(from)?, target(to)?, rate(bytes)?)
            }
            ["hang", from, to] => Self::Hang(target(from)?, target(to)?),
            ["break", a, b] => Self::Break(target(a)?, target(b)?),
            ["loss", ppm] => Self::Loss(number(ppm)?),
            ["rest", range] => Self::Rest(range.parse()?),
            ["output", len] => Self::Output(output_len(len)?),
            ["tick", secs] => match number(secs)? {
                0 => return Err("tick 0: at least 1 second".to_owned()),
                secs => Self::Tick(secs),
            },
            ["burst", host, count] => Self::Burst(target(host)?, burst(count)?),
            ["ask", host, ref request @ ..] => {
                crate::requests::write(&request.join(" "), 0, &Default::default())?;
                Self::Ask(target(host)?, request.join(" "))
            }
            ["pause", host] => Self::Pause(target(host)?),
            ["suspend", host] => Self::Suspend(target(host)?),
            ["resume", host] => Self::Resume(target(host)?),
            ["clock", host, what] => Self::Clock(target(host)?, clock(what)?),
            ["leave", host] => Self::Leave(target(host)?),
            ["remove", host] => Self::Remove(target(host)?),
            ["remove", host, "force"] => Self::ForceRemove(target(host)?),
            ["lead", "any"] => Self::LeadAny,
            ["lead", host] => Self::Lead(target(host)?),
            ["heal", "all"] => Self::HealAll,
            ["heal", hosts] => Self::Heal(targets(hosts)?),
            ["expect", ref what @ ..] => Self::Expect(Expect::parse(what)?),
            _ => return Err(format!("{text:?} is not a known action")),
        })
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RaftMultiplier(by) => write!(f, "raft-multiplier={by}"),
            Self::SnapshotKb(kb) => write!(f, "snapshot-kb={kb}"),
            Self::Level(level) => write!(f, "level={level}"),
            Self::UpgradeHold(holds) => write!(f, "upgrade-hold={holds}"),
            Self::MaxRuns(max) => write!(f, "max-runs={max}"),
            Self::HistoryRows(rows) => write!(f, "history-rows={rows}"),
            Self::HistoryBytes(bytes) => write!(f, "history-bytes={bytes}"),
            Self::HistoryAge(secs) => write!(f, "history-age={secs}"),
        }
    }
}

impl FromStr for Setting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some(("raft-multiplier", by)) => match number(by)? {
                by @ 1..=10 => Ok(Self::RaftMultiplier(by)),
                by => Err(format!("raft-multiplier={by}: 1 to 10")),
            },
            Some(("snapshot-kb", kb)) => Ok(Self::SnapshotKb(number(kb)?)),
            // A plan need not change with each version.
            Some(("level", "newest")) => Ok(Self::Level(Level::KNOWN.0)),
            Some(("level", level)) => Ok(Self::Level(number(level)?)),
            Some(("upgrade-hold", holds)) => Ok(Self::UpgradeHold(number(holds)?)),
            Some(("max-runs", max)) => Ok(Self::MaxRuns(number(max)?)),
            Some(("history-rows", rows)) => Ok(Self::HistoryRows(number(rows)?)),
            Some(("history-bytes", bytes)) => Ok(Self::HistoryBytes(number(bytes)?)),
            Some(("history-age", secs)) => Ok(Self::HistoryAge(number(secs)?)),
            _ => Err(format!(
                "{text:?}: raft-multiplier=N, snapshot-kb=N, level=N, max-runs=N, \
                 history-rows=N, history-bytes=N, history-age=N or upgrade-hold=true"
            )),
        }
    }
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => f.write_str("full"),
            Self::Slow(factor) => write!(f, "slow={factor}"),
            Self::Hang => f.write_str("hang"),
            Self::FailSync => f.write_str("fail-sync"),
            Self::Free(kb) => write!(f, "free-kb={kb}"),
            Self::FreeIn(part, kb) => write!(f, "free-kb={part}:{kb}"),
            Self::HangIn(part) => write!(f, "hang={part}"),
            Self::PowerCut(after) => write!(f, "power-cut={after}"),
            Self::FailRead => f.write_str("fail-read"),
            Self::FailExec => f.write_str("fail-exec"),
            Self::LateSpace => f.write_str("late-space"),
            Self::Evict => f.write_str("evict"),
            Self::Well => f.write_str("well"),
        }
    }
}

fn disk(text: &str) -> Result<Disk, String> {
    Ok(match text.split_once('=') {
        Some(("slow", factor)) => Disk::Slow(number(factor)?),
        Some(("free-kb", kb)) => match kb.split_once(':') {
            Some((part, kb)) => Disk::FreeIn(part.parse()?, number(kb)?),
            None => Disk::Free(number(kb)?),
        },
        Some(("hang", part)) => Disk::HangIn(part.parse()?),
        Some(("power-cut", after)) => Disk::PowerCut(number(after)?),
        None if text == "full" => Disk::Full,
        None if text == "hang" => Disk::Hang,
        None if text == "fail-sync" => Disk::FailSync,
        None if text == "fail-read" => Disk::FailRead,
        None if text == "fail-exec" => Disk::FailExec,
        None if text == "late-space" => Disk::LateSpace,
        None if text == "evict" => Disk::Evict,
        None if text == "well" => Disk::Well,
        _ => {
            let known = "full, free-kb=N, free-kb=PART:N, slow=N, hang, hang=PART, power-cut=N, \
                         fail-sync, fail-read, fail-exec, late-space, evict or well";
            return Err(format!("{text:?}: {known}"));
        }
    })
}

fn clock(text: &str) -> Result<Clock, String> {
    Ok(match text.split_once('=') {
        Some(("jump", ms)) => Clock::Jump(number(ms)?),
        Some(("drift", ppm)) => {
            let ppm = number(ppm)?;
            if !(-900_000..=9_000_000).contains(&ppm) {
                return Err(format!("drift={ppm}: from -900000 to 9000000 parts in a million"));
            }
            Clock::Drift(ppm)
        }
        None if text == "well" => Clock::Well,
        _ => return Err(format!("{text:?}: jump=MILLISECONDS, drift=PPM or well")),
    })
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}us", self.from, self.to)
    }
}

impl FromStr for Range {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ends = text.strip_suffix("us").and_then(|text| text.split_once(".."));
        let (from, to) = ends.ok_or_else(|| format!("{text:?}: a range is FROM..TOus"))?;
        let range = Self { from: number(from)?, to: number(to)? };
        if range.from > range.to {
            return Err(format!("{text:?}: the first number is greater than the second"));
        }
        Ok(range)
    }
}

impl Plan {
    /// Checks everything that the text format allows but a plan must not have.
    fn check(&self) -> Result<(), String> {
        let options = &self.options;
        if !(1..=7).contains(&options.servers) || options.servers + options.spares > 9 {
            return Err("servers: 1 to 7, and 9 with the spares".to_owned());
        }
        if options.agents > 2_000 || options.dial_out > options.agents {
            return Err("agents: at most 2000; dial-out: at most the agents".to_owned());
        }
        if !(1..=10).contains(&options.raft_multiplier) {
            return Err("raft-multiplier: 1 to 10".to_owned());
        }
        if options.alerts > ALERTS_MAX || options.slow_receivers > 100 {
            return Err(format!("alerts: at most {ALERTS_MAX}; slow-receivers: at most 100"));
        }
        let (loss, duplicate, echo) = (options.loss, options.duplicate, options.echo);
        for (name, value) in [("loss", loss), ("duplicate", duplicate), ("echo", echo)] {
            if value > 1_000_000 {
                return Err(format!("{name} {value}: at most 1000000, parts in a million"));
            }
        }
        if options.regions == 0 || options.round_trip > 2_000 {
            return Err("regions: at least 1; round-trip: at most 2000".to_owned());
        }
        if options.job_bytes > 500_000 {
            return Err("job-bytes: at most 500000".to_owned());
        }
        if options.trials > 1_000 {
            return Err("trials: at most 1000".to_owned());
        }
        if options.stock > 10_000 {
            return Err("stock: at most 10000".to_owned());
        }
        if options.deferrals > 100 || options.crowd > options.stock {
            return Err("deferrals: at most 100; crowd: at most the stock".to_owned());
        }
        if options.bootstrap_expect > options.servers {
            return Err("bootstrap-expect: at most the number of servers".to_owned());
        }
        if options.jobs == 0 || options.period == 0 || options.segment_kb < 8 {
            return Err("jobs and period are at least 1, segment-kb at least 8".to_owned());
        }
        if let Some(name) = &options.mutant {
            name.parse::<Mutant>().map_err(|error| error.to_string())?;
        }
        if let Some(name) = self.aims().find_map(|aim| aim.missing_feature(&options.features)) {
            return Err(format!("ask={name}: clients never send it; add `features {name}=1`"));
        }
        let machines = options.machines();
        for step in &self.steps {
            let known = |target: &Target| match *target {
                Target::Host(host) => host < machines,
                Target::After(place) => place < options.servers,
            };
            if let Some(target) = step.action.targets().iter().find(|target| !known(target)) {
                return Err(format!("{step}: there is no machine {target}"));
            }
            let spares = options.servers + options.agents;
            let is_spare = |target| matches!(target, Target::Host(host) if host >= spares);
            if matches!(step.action, Action::Copy(_, to) if !is_spare(to)) {
                return Err(format!("{step}: a copy needs the machine of a spare"));
            }
        }
        Ok(())
    }
}

impl Action {
    /// Returns the machines that it names.
    pub fn targets(&self) -> Vec<Target> {
        match self {
            Self::Mark
            | Self::Ambush(..)
            | Self::NoAmbush
            | Self::Aim(_)
            | Self::LeadAny
            | Self::LoseSpare
            | Self::Loss(_)
            | Self::Rest(_)
            | Self::Output(_)
            | Self::Tick(_)
            | Self::Admin(_)
            | Self::Apply(_)
            | Self::HealAll => Vec::new(),
            Self::Crash(target, _)
            | Self::Kill(target)
            | Self::KillAndReset(target)
            | Self::Expel(target)
            | Self::Stop(target)
            | Self::Restart(target)
            | Self::Config(target, _)
            | Self::Wipe(target)
            | Self::Image(target)
            | Self::SetBack(target)
            | Self::Detach(target)
            | Self::Attach(target)
            | Self::Rot(target, _)
            | Self::Lose(target, _)
            | Self::Damage(target, ..)
            | Self::Move(target)
            | Self::Publish(target)
            | Self::Disk(target, _)
            | Self::Burst(target, _)
            | Self::Ask(target, _)
            | Self::Isolate(target, _)
            | Self::Narrow(target, _)
            | Self::Rejoin(target)
            | Self::Pause(target)
            | Self::Suspend(target)
            | Self::Resume(target)
            | Self::Clock(target, _)
            | Self::Leave(target)
            | Self::Remove(target)
            | Self::ForceRemove(target)
            | Self::Lead(target) => vec![*target],
            Self::Cut(a, b)
            | Self::Mend(a, b)
            | Self::Copy(a, b)
            | Self::Lag(a, b, _)
            | Self::NarrowLink(a, b, _)
            | Self::Hang(a, b)
            | Self::Break(a, b) => vec![*a, *b],
            Self::Partition(blocks) => blocks.concat(),
            Self::Heal(targets) => targets.clone(),
            Self::Expect(expect) => expect.targets(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "plan 1
seed 42
servers 5
agents 2
spares 1
raft-multiplier 1
latency 200..1500us
regions 2
round-trip 80
loss 10
duplicate 0
tail 0
sync 1000..5000us
turn 0..0us
skew 5
clients 2
rest 100000..400000us
jobs 8
stock 0
reads 40
job-bytes 0
period 1
run 5000..400000us
fails 10
snapshot-kb 0
segment-kb 64
grace 86400
lost-after 60
level 1
crowd 0
leave-drain 3
bootstrap-expect 3
mutant early-completion
t=1.000 mark
t=12.403 crash n3 keep=torn
t=12.403001 ambush write keep=none
t=12.403001 ambush joint keep=all
t=12.403001 ambush truncate keep=all
t=12.403001 ambush send keep=torn
t=12.403001 tick 60
t=12.403001 ambush receive keep=torn
t=12.403001 ambush none
t=12.403001 kill @0
t=13.000 stop n1
t=13.000 restart n3
t=13.500 image n2
t=13.500 config n2 raft-multiplier=3
t=13.500 config n2 snapshot-kb=16
t=13.500 config n2 level=2
t=13.500 config n2 upgrade-hold=true
t=14.000 wipe n3
t=14.000 set-back n2
t=14.050 detach n2
t=14.060 attach n2
t=14.100 rot n1 end
t=14.200 rot n1 middle
t=15.000 disk n1 full
t=15.000 disk n1 slow=20
t=15.000 disk n1 hang
t=15.000 disk n1 fail-sync
t=15.000 disk n1 fail-read
t=15.000 disk n1 well
t=16.000 cut n1 n2
t=16.000 mend n1 n2
t=16.000 partition @0,@1 @2,@3,@4
t=16.000 isolate n1 in
t=16.000 rejoin n1
t=16.000 lag n1 n2 0.250
t=16.000 narrow @0 2500000
t=16.000 narrow n1 n2 125000
t=16.000 output 200000
t=16.000 hang n1 n2
t=16.000 break n1 n2
t=16.000 loss 5000
t=16.000 rest 1000..5000us
t=16.000 burst @0 100
t=17.000 pause n4
t=18.000 suspend n4
t=18.000 resume n4
t=18.000 clock n4 jump=-3600000
t=18.000 clock n4 drift=200
t=18.000 clock n4 well
t=19.000 leave n5
t=19.000 remove n4
t=20.000 heal n1,n2
t=21.000 heal all
t=22.000 expect progress @1,@2
t=22.000 expect still n1
t=22.000 expect either n1
t=22.000 expect event @0 DiskFull
t=30.000 end
";

    #[test]
    fn a_plan_is_printed_and_read_back_to_the_letter() {
        let plan: Plan = TEXT.parse().unwrap();
        assert_eq!(plan.to_string(), TEXT);
        assert_eq!(plan.options.servers, 5);
        assert_eq!(plan.end, Duration::from_secs(30));
        assert_eq!(plan.steps.len(), 57);
    }

    #[test]
    fn what_a_plan_leaves_out_is_the_default_and_comments_are_passed_over() {
        let plan: Plan = "# why\nplan 1\nservers 1 # one\n\nt=9 end".parse().unwrap();
        assert_eq!(plan.options, Options { servers: 1, ..Options::default() });
    }

    #[test]
    fn what_is_wrong_is_named_with_its_line() {
        let error_of = |text: &str| text.parse::<Plan>().unwrap_err().to_string();
        assert!(error_of("plan 2\nt=1 end").starts_with("line 1: \"plan 2\""));
        assert!(
            error_of("plan 1\nsize 3\nt=1 end")
                .starts_with("line 2: \"size\" is not a known option")
        );
        assert!(error_of("plan 1\nt=1 crash n3\nt=2 end").starts_with("line 2: \"crash n3\""));
        assert!(error_of("plan 1\nt=1 kill n9\nt=2 end").contains("there is no machine n9"));
        assert!(error_of("plan 1\nt=2 mark\nt=1 mark\nt=3 end").starts_with("line 3:"));
        assert!(error_of("plan 1\nt=-1 mark\nt=3 end").contains("not a time in seconds"));
        assert!(error_of("plan 1\nservers 8\nt=3 end").contains("1 to 7"));
        assert!(error_of("plan 1\nt=1 config n1 raft-multiplier=11\nt=3 end").contains("1 to 10"));
        assert!(error_of("plan 1\nt=1 burst n1 5000\nt=3 end").contains("from 1 to 1000"));
        assert!(error_of("plan 1\nt=1 narrow n1 0\nt=3 end").contains("at least 1000"));
        assert!(error_of("plan 1\nt=1 output 300000\nt=3 end").contains("at most 256000"));
        assert!(error_of("plan 1").contains("end"));
        assert!(error_of("").contains("a plan begins"));
    }

    #[test]
    fn plans_that_seeds_make_are_read_back_as_they_were() {
        for seed in 0..500 {
            let plan = crate::plan::generate(seed);
            let text = plan.to_string();
            assert_eq!(text.parse::<Plan>().unwrap(), plan, "{text}");
        }
    }
}
