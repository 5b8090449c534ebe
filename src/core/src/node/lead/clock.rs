//! The cluster's clock: the time that the leader writes into log entries, independent of its own
//! wall clock.
//!
//! Every envelope carries the wall clock of its sender. At the start of its term, a leader takes
//! the lower median of a quorum's clocks. From then on its cluster clock follows its monotonic
//! clock, and is corrected towards the median by at most 5 % of the time that passes, as long as a
//! quorum agrees on the median. So a jump of a single clock, even of the leader's own, does not
//! change when jobs are due.
//!
//! The clock is never behind the last stamp in the log. If one of three servers is lost and one of
//! the others is an hour behind, the samples cannot show which of the two is right, but the log
//! can. It is different if the clocks of a quorum agree for [`AGREED_FOR`] on a time that differs
//! from the cluster's clock by more than [`OFF_MAX`]. Then the machines' clocks were corrected, or
//! the machines were suspended, and the cluster's clock is wrong. The leader starts no runs
//! meanwhile. Then it sets the cluster's clock by a log entry,
//! [`SetClock`](crate::state::command::Command::SetClock), which may also set it back.
//!
//! **Invariants**
//! - Within a term the clock jumps only forward to the last stamp in the log, or to the time on
//!   which a quorum agrees. Only a `SetClock` entry sets it back.
//! - Without samples of a quorum there is no time.

use std::collections::BTreeMap;
use std::time::Duration;

use super::proposals::Own;
use super::{Context, Fresh, Lead};
use crate::id::NodeId;
use crate::node::io::Event;
use crate::state::command::Command;
use crate::time::{Mono, Now, Wall};

/// Samples older than this are ignored.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(5);

/// If a leader's clock is off by more than this, the leader starts no runs and hands over
/// leadership. If a quorum agrees on a time that is off by more than this, the cluster's clock is
/// set to it.
pub(super) const OFF_MAX: Duration = Duration::from_secs(2);

/// How long a quorum has to agree on another time before the cluster's clock is set to it.
const AGREED_FOR: Duration = Duration::from_secs(3);

/// The clock is corrected by at most one part in this many of the time that passes.
const SLEW_DIVISOR: i64 = 20;

/// The clocks of the peers, and the cluster's clock while this node leads.
#[derive(Clone, Debug, Default)]
pub(super) struct ClusterClock {
    samples: BTreeMap<NodeId, Sample>,
    running: Option<Running>,
    other: Option<Other>,
    /// The last stamp in the log at the last reading.
    floor: Wall,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    /// Wall clock minus monotonic clock, in microseconds.
    offset: i64,
    at: Mono,
}

#[derive(Clone, Copy, Debug)]
struct Running {
    /// Cluster clock minus monotonic clock, in microseconds.
    offset: i64,
    at: Mono,
}

/// A time on which a quorum agrees, and which differs from the cluster's clock.
#[derive(Clone, Copy, Debug)]
struct Other {
    /// Wall clock minus monotonic clock, in microseconds.
    offset: i64,
    since: Mono,
}

/// The lower median of a quorum's clocks, as wall clock minus monotonic clock, in microseconds.
#[derive(Clone, Copy, Debug)]
struct Median {
    offset: i64,
    /// Whether a quorum is within [`OFF_MAX`] of the median. If not, the median may be a wrong
    /// clock.
    agreed: bool,
}

impl Running {
    /// Returns the clock corrected towards `median`, by as much as the time since the last reading
    /// allows. A remainder too short for a whole microsecond is kept for the next reading.
    fn drawn(self, now: Mono, median: i64) -> Self {
        let passed = i64::try_from(now.saturating_since(self.at).as_micros()).unwrap_or(i64::MAX);
        let most = passed / SLEW_DIVISOR;
        let wanted = median.saturating_sub(self.offset);
        // `unsigned_abs`, because `abs` of the lowest `i64` overflows.
        if wanted.unsigned_abs() <= most.unsigned_abs() {
            return Self { offset: median, at: now };
        }
        let used = Duration::from_micros((most * SLEW_DIVISOR).unsigned_abs());
        Self { offset: self.offset.saturating_add(most * wanted.signum()), at: self.at + used }
    }
}

impl ClusterClock {
    /// Records the wall clock of a peer.
    pub(super) fn on_sample(&mut self, now: Now, peer: NodeId, wall: Wall) {
        self.samples.insert(peer, Sample { offset: offset(wall, now.mono), at: now.mono });
    }

    /// Puts all known clocks forward, for [`Lead::skip`].
    pub(super) fn skip(&mut self, by: Duration) {
        let samples = self.samples.values_mut().map(|sample| &mut sample.offset);
        let running = self.running.as_mut().map(|running| &mut running.offset);
        let other = self.other.as_mut().map(|other| &mut other.offset);
        for offset in samples.chain(running).chain(other) {
            *offset = (Wall::from_micros(*offset) + by).as_micros();
        }
    }

    /// Removes old samples, so that there are never more samples than live peers.
    pub(super) fn prune(&mut self, now: Mono) {
        self.samples.retain(|_, sample| now.saturating_since(sample.at) <= SAMPLE_AGE_MAX);
    }

    /// Stops the clock: the node does not lead, or the log has set the clock. The next reading
    /// starts it again.
    pub(super) fn stop(&mut self) {
        self.running = None;
        self.other = None;
    }

    /// Returns the cluster's clock, for a leader among `voters`; `None` without samples of a
    /// quorum. `floor` is the last stamp in the log: the clock is never behind it, whatever the
    /// samples say.
    pub(super) fn read(
        &mut self,
        now: Now,
        me: NodeId,
        voters: &[NodeId],
        floor: Wall,
    ) -> Option<Wall> {
        // A new leader can apply a `SetClock` of an earlier term after its first reading.
        if floor < std::mem::replace(&mut self.floor, floor) {
            self.stop();
        }
        let median = self.median(now, me, voters);
        let mut running = match (self.running, median) {
            (None, None) => return None,
            (None, Some(median)) => {
                Running { offset: self.first_offset(now, me, voters, median, floor), at: now.mono }
            }
            (Some(running), Some(Median { offset, agreed: true }))
                if is_near(running.offset, offset) =>
            {
                running.drawn(now.mono, offset)
            }
            (Some(running), _) => Running { at: now.mono, ..running },
        };
        running.offset = running.offset.max(offset(floor, now.mono));
        self.running = Some(running);
        let agreed = median.filter(|median| median.agreed).map(|median| median.offset);
        self.other = agreed.filter(|agreed| !is_near(running.offset, *agreed)).map(|offset| {
            let same = self.other.filter(|other| is_near(other.offset, offset));
            Other { offset, since: same.map_or(now.mono, |other| other.since) }
        });
        Some(at_offset(now.mono, running.offset))
    }

    /// Returns the offset with which the clock starts. Without a quorum for it, the median may be
    /// that of a minority whose clocks are ahead, and runs that start early cannot be taken back.
    /// So the earliest time counts that may be the median of all, unless the log has passed it.
    fn first_offset(
        &self,
        now: Now,
        me: NodeId,
        voters: &[NodeId],
        median: Median,
        floor: Wall,
    ) -> i64 {
        if median.agreed || floor == Wall::EPOCH {
            return median.offset;
        }
        let mut offsets: Vec<i64> =
            voters.iter().filter_map(|id| self.offset_of(now, me, *id)).collect();
        offsets.sort_unstable();
        let latest_quorum = offsets.into_iter().rev().take(voters.len() / 2 + 1);
        latest_quorum.filter(|it| *it >= offset(floor, now.mono)).fold(median.offset, i64::min)
    }

    /// Returns whether a quorum agrees on another time than the cluster's clock, but not yet for
    /// [`AGREED_FOR`].
    pub(super) fn is_in_question(&self, now: Mono) -> bool {
        self.other.is_some() && self.to_be_set(now).is_none()
    }

    /// Returns the time to which the cluster's clock has to be set, if a quorum has agreed on it
    /// for [`AGREED_FOR`].
    pub(super) fn to_be_set(&self, now: Mono) -> Option<Wall> {
        let other = self.other.filter(|other| now >= other.since + AGREED_FOR)?;
        Some(at_offset(now, other.offset))
    }

    /// Returns the time with which this leader's own clock is compared.
    fn reference(&self) -> Option<i64> {
        self.other.map(|other| other.offset).or(self.running.map(|running| running.offset))
    }

    /// Returns how far the wall clock of this node is ahead of the right time, in microseconds,
    /// while the node leads. The right time is the one on which a quorum agrees, or else the
    /// cluster's clock.
    pub(super) fn ahead(&self, now: Now) -> Option<i64> {
        Some(offset(now.wall, now.mono).saturating_sub(self.reference()?))
    }

    /// Returns the other voter whose clock is nearest to the right time, if it is within
    /// [`OFF_MAX`].
    pub(super) fn nearest(&self, me: NodeId, voters: &[NodeId]) -> Option<NodeId> {
        let reference = self.reference()?;
        let others = voters.iter().filter(|&&voter| voter != me);
        let distance = |id: &NodeId| Some(self.samples.get(id)?.offset.abs_diff(reference));
        let (near, off) = others.filter_map(|id| Some((*id, distance(id)?))).min_by_key(|x| x.1)?;
        (u128::from(off) <= OFF_MAX.as_micros()).then_some(near)
    }

    /// Returns the voters whose clocks are further than [`OFF_MAX`] from the lower median, and by
    /// how many seconds they are ahead of it. Empty without samples of a quorum.
    pub(super) fn off(&self, now: Now, me: NodeId, voters: &[NodeId]) -> Vec<(NodeId, i64)> {
        let Some(median) = self.median(now, me, voters) else { return Vec::new() };
        let known = voters.iter().filter_map(|&id| Some((id, self.offset_of(now, me, id)?)));
        let off = known.filter(|(_, offset)| !is_near(*offset, median.offset));
        let ahead = |offset: i64| offset.saturating_sub(median.offset) / 1_000_000;
        off.map(|(id, offset)| (id, ahead(offset))).collect()
    }

    /// Returns wall clock minus monotonic clock of this server, or of one with a recent sample.
    fn offset_of(&self, now: Now, me: NodeId, id: NodeId) -> Option<i64> {
        let fresh = |sample: &&Sample| now.mono.saturating_since(sample.at) <= SAMPLE_AGE_MAX;
        match id == me {
            true => Some(offset(now.wall, now.mono)),
            false => self.samples.get(&id).filter(fresh).map(|sample| sample.offset),
        }
    }

    /// Returns the lower median of the voters' offsets, if those of a quorum are known.
    fn median(&self, now: Now, me: NodeId, voters: &[NodeId]) -> Option<Median> {
        let mut offsets: Vec<i64> =
            voters.iter().filter_map(|id| self.offset_of(now, me, *id)).collect();
        let quorum = voters.len() / 2 + 1;
        if offsets.len() < quorum {
            return None;
        }
        offsets.sort_unstable();
        let offset = *offsets.get((offsets.len() - 1) / 2)?;
        let near = offsets.iter().filter(|other| is_near(**other, offset)).count();
        Some(Median { offset, agreed: near >= quorum })
    }
}

impl Lead {
    /// Sets the cluster's clock, which shows `from`, if a quorum has agreed on another time. Until
    /// that entry is applied, nothing else is proposed, because it would be stamped with the old
    /// time. If some servers cannot read such an entry yet, the clock is only ever set forward,
    /// which needs no entry.
    pub(super) fn set_clock(&mut self, context: &Context<'_>, from: Wall) -> bool {
        let Some(to) = self.clock.to_be_set(context.now.mono) else { return false };
        let command = Command::SetClock { to };
        if context.state.level() < command.level() {
            if from < to {
                self.clock.stop();
                self.event(Event::ClockSet { from, to });
            }
            return false;
        }
        let Some(leading) = &mut self.leading else { return false };
        if !matches!(leading.stage, Fresh::Yes(_)) {
            return false;
        }
        leading.sets_clock = true;
        self.propose_own(from, command, Own::SetClock { from, to });
        true
    }

    /// The entry that sets the clock was applied, or the log did not accept it (`set` is `None`).
    pub(super) fn on_clock_set(&mut self, set: Option<(Wall, Wall)>) {
        if let Some(leading) = &mut self.leading {
            leading.sets_clock = false;
        }
        if let Some((from, to)) = set {
            self.clock.stop();
            self.event(Event::ClockSet { from, to });
        }
        self.hear_reports();
    }
}

fn is_near(offset: i64, other: i64) -> bool {
    u128::from(offset.abs_diff(other)) <= OFF_MAX.as_micros()
}

fn at_offset(mono: Mono, offset: i64) -> Wall {
    let mono = i64::try_from(mono.as_micros()).unwrap_or(i64::MAX);
    Wall::from_micros(mono.saturating_add(offset))
}

fn offset(wall: Wall, mono: Mono) -> i64 {
    wall.as_micros().saturating_sub(i64::try_from(mono.as_micros()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const VOTERS: [NodeId; 3] = [ME, NodeId(2), NodeId(3)];

    fn at(mono_ms: u64, wall_ms: i64) -> Now {
        let mono = Mono::from_micros(mono_ms * 1_000);
        Now { mono, wall: Wall::from_micros(wall_ms * 1_000) }
    }

    #[test]
    fn without_a_quorum_of_samples_there_is_no_time() {
        let mut clock = ClusterClock::default();
        assert_eq!(clock.read(at(0, 5), ME, &VOTERS, Wall::EPOCH), None);
        clock.on_sample(at(0, 5), NodeId(2), Wall::from_micros(7_000));
        assert_eq!(clock.read(at(0, 5), ME, &VOTERS, Wall::EPOCH), Some(Wall::from_micros(5_000)));
        assert_eq!(
            ClusterClock::default().read(at(0, 5), ME, &[ME], Wall::EPOCH),
            Some(at(0, 5).wall)
        );
    }

    #[test]
    fn a_leader_an_hour_ahead_uses_the_others_time_and_knows_it_is_off() {
        let mut clock = ClusterClock::default();
        for peer in [2, 3] {
            clock.on_sample(at(0, 3_600_000), NodeId(peer), Wall::EPOCH);
        }
        assert_eq!(clock.read(at(0, 3_600_000), ME, &VOTERS, Wall::EPOCH), Some(Wall::EPOCH));
        assert_eq!(clock.ahead(at(0, 3_600_000)), Some(3_600_000_000));
        assert_eq!(clock.nearest(ME, &VOTERS), Some(NodeId(2)));
    }

    #[test]
    fn the_furthest_clock_there_is_does_no_harm() {
        let mut clock = ClusterClock::default();
        assert_eq!(clock.read(at(0, 0), ME, &[ME], Wall::EPOCH), Some(Wall::EPOCH));
        let mono = Mono::from_micros(1_000_000);
        let now = Now { mono, wall: Wall::from_micros(i64::MIN) };
        assert_eq!(clock.read(now, ME, &[ME], Wall::EPOCH), Some(Wall::from_micros(1_000_000)));
    }

    #[test]
    fn a_small_jump_of_the_median_is_followed_by_at_most_a_twentieth() {
        let mut clock = ClusterClock::default();
        assert_eq!(clock.read(at(0, 0), ME, &[ME], Wall::EPOCH), Some(Wall::EPOCH));
        let jumped = clock.read(at(1_000, 3_000), ME, &[ME], Wall::EPOCH).unwrap();
        assert_eq!(jumped, Wall::from_micros(1_050_000));
        let back = clock.read(at(2_000, 200), ME, &[ME], Wall::EPOCH).unwrap();
        assert_eq!(back, Wall::from_micros(2_000_000));
        assert!(!clock.is_in_question(at(2_000, 0).mono));
    }

    #[test]
    fn a_quorum_that_agrees_on_another_time_has_the_clock_set() {
        for hours in [-1_i64, 1] {
            let mut clock = ClusterClock::default();
            clock.read(at(0, 0), ME, &VOTERS[..1], Wall::EPOCH);
            let jump = hours * 3_600_000;
            for ms in (1_000..4_000).step_by(500) {
                let wall = i64::try_from(ms).unwrap();
                let read = clock.read(at(ms, wall + jump), ME, &[ME], Wall::EPOCH);
                assert_eq!(read, Some(Wall::from_micros(wall * 1_000)), "it is not followed yet");
                assert!(clock.is_in_question(at(ms, 0).mono));
                assert_eq!(clock.to_be_set(at(ms, 0).mono), None);
            }
            clock.read(at(4_000, 4_000 + jump), ME, &[ME], Wall::EPOCH);
            let right = at(4_000, 4_000 + jump);
            assert_eq!(clock.to_be_set(right.mono), Some(right.wall));
            assert_eq!(clock.ahead(right), Some(0), "this leader's clock is right");
        }
    }

    #[test]
    fn whose_clock_differs_from_the_others_is_named_with_the_difference() {
        let mut clock = ClusterClock::default();
        assert_eq!(clock.off(at(0, 0), ME, &VOTERS), [], "nobody else was heard");
        clock.on_sample(at(0, 0), NodeId(2), Wall::from_secs(1));
        clock.on_sample(at(0, 0), NodeId(3), Wall::from_secs(-600));
        assert_eq!(clock.off(at(1_000, 1_000), ME, &VOTERS), [(NodeId(3), -600)]);
        assert_eq!(clock.off(at(1_000, 901_000), ME, &VOTERS), [(ME, 899), (NodeId(3), -601)]);
        assert_eq!(clock.off(at(9_000, 9_000), ME, &VOTERS), [], "they are silent");
    }

    #[test]
    fn a_quorum_that_changes_its_mind_begins_anew() {
        let mut clock = ClusterClock::default();
        clock.read(at(0, 0), ME, &[ME], Wall::EPOCH);
        clock.read(at(1_000, 3_601_000), ME, &[ME], Wall::EPOCH);
        clock.read(at(3_000, 7_203_000), ME, &[ME], Wall::EPOCH);
        clock.read(at(4_000, 7_204_000), ME, &[ME], Wall::EPOCH);
        assert_eq!(clock.to_be_set(at(4_000, 0).mono), None);
        clock.read(at(5_000, 5_000), ME, &[ME], Wall::EPOCH);
        assert!(!clock.is_in_question(at(5_000, 0).mono));
    }

    #[test]
    fn a_log_from_the_future_binds_no_quorum() {
        let mut clock = ClusterClock::default();
        clock.on_sample(at(0, 0), NodeId(2), Wall::EPOCH);
        let stamp = Wall::from_secs(3_600);
        assert_eq!(clock.read(at(0, 0), ME, &VOTERS, stamp), Some(stamp));
        clock.on_sample(at(3_000, 3_000), NodeId(2), Wall::from_secs(3));
        clock.read(at(3_000, 3_000), ME, &VOTERS, stamp);
        assert_eq!(clock.to_be_set(at(3_000, 0).mono), Some(Wall::from_secs(3)));
    }

    #[test]
    fn many_readings_in_a_row_draw_as_far_as_one() {
        let mut clock = ClusterClock::default();
        clock.read(at(0, 0), ME, &[ME], Wall::EPOCH);
        let mut last = Wall::EPOCH;
        for micros in (0..=1_000_000).step_by(7) {
            let now = Now {
                mono: Mono::from_micros(micros),
                wall: Wall::from_micros(i64::try_from(micros).unwrap() + 1_900_000),
            };
            let read = clock.read(now, ME, &[ME], Wall::EPOCH).unwrap();
            assert!(read >= last);
            last = read;
        }
        assert!(last > Wall::from_micros(1_049_000), "{last}");
    }

    #[test]
    fn with_one_lost_and_one_an_hour_behind_the_log_says_what_time_it_is() {
        let stamp = Wall::from_secs(3_600);
        let mut clock = ClusterClock::default();
        clock.on_sample(at(0, 3_600_000), NodeId(2), Wall::EPOCH);
        assert_eq!(clock.read(at(0, 3_600_000), ME, &VOTERS, stamp), Some(stamp));
        assert_eq!(clock.ahead(at(0, 3_600_000)), Some(0), "the right clock leads on");
        clock.on_sample(at(1_000, 3_601_000), NodeId(2), Wall::from_secs(1));
        let later = clock.read(at(1_000, 3_601_000), ME, &VOTERS, stamp);
        assert_eq!(later, Some(Wall::from_secs(3_601)), "nobody agrees with the wrong one");

        let mut clock = ClusterClock::default();
        clock.on_sample(at(0, 0), NodeId(2), stamp);
        assert_eq!(clock.read(at(0, 0), ME, &VOTERS, stamp), Some(stamp));
        assert_eq!(clock.ahead(at(0, 0)), Some(-3_600_000_000));
        assert_eq!(clock.nearest(ME, &VOTERS), Some(NodeId(2)), "the wrong clock hands over");
    }
}
