//! Builds the plan of an experiment, step by step: [`Script`].

use std::time::Duration;

use cronclave_core::node::io::SILENCE_MAX;
use cronclave_sim_engine::plan::{Action, Expect, Keep, Options, Plan, Range, Step, Target, Way};
use cronclave_sim_engine::random::RandomStream;

use super::sets::Places;

/// Time at which the cluster is founded and the load begins.
const LOADED: Duration = Duration::from_millis(2_000);

/// Time from there to the fault. The load continues, and enough requests have succeeded.
const LOAD: Duration = Duration::from_millis(2_700);

/// Ten times the longest election timeout. A quorum elects a leader in this time.
pub(super) const ELECTED: Duration = Duration::from_millis(2_500);

/// Two election timeouts. A lease is over after this time, and so are the requests that it allowed.
pub(super) const LEASE_OVER: Duration = Duration::from_millis(500);

/// Time until a server that hears nothing has noticed it. A server that still hears a leader names
/// it.
pub(super) const SILENCE: Duration = SILENCE_MAX.saturating_add(Duration::from_secs(3));

/// Duration of the requests to servers that have to work.
const PROGRESS: Duration = Duration::from_millis(3_000);

/// Duration of the requests to servers that must not answer, including the wait for the last one.
const STILL: Duration = Duration::from_millis(8_150);

/// The plan of an experiment, while it is being built. Time passes only by explicit calls.
#[derive(Debug)]
pub(super) struct Script {
    id: String,
    size: usize,
    options: Options,
    steps: Vec<Step>,
    now: Duration,
    /// Random numbers of the experiment, for orders and gaps.
    pub(super) draws: RandomStream,
}

impl Script {
    /// Begins with a cluster of `size` servers and an agent under load, at the time of the fault,
    /// with its leader marked. The name determines all random numbers.
    pub(super) fn new(id: String, size: usize) -> Self {
        let seed = hash(&id);
        let mut draws = RandomStream::new(seed, "lattice");
        let options = Options {
            // A short seed is easier to read.
            seed: seed % 1_000_000,
            servers: size,
            agents: 1,
            clients: 1,
            rest: Range::micros(200_000, 600_000),
            jobs: 4,
            run: Range::micros(5_000, 100_000),
            // Trials do not depend on faults, and would take most of the time.
            trials: 0,
            ..Options::default()
        };
        let load = Expect::Progress((0..size).map(Target::Host).collect());
        let steps = vec![Step { at: LOADED, action: Action::Expect(load) }];
        // There is a request every 20 ms, so the fault comes before, during or after one.
        let now = LOADED + LOAD + Duration::from_micros(draws.number(0..=40_000));
        let mut script = Self { id, size, options, steps, now, draws };
        script.act(Action::Mark);
        script
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Gives the machines volumes, and lets them write snapshots often.
    pub(super) fn use_volumes(&mut self) {
        (self.options.volumes, self.options.snapshot_kb) = (true, 16);
    }

    /// Advances the time, in whole microseconds, as in the text of a plan.
    pub(super) fn wait(&mut self, by: Duration) {
        self.now += Duration::from_micros(u64::try_from(by.as_micros()).unwrap_or(u64::MAX));
    }

    /// Adds an action now.
    pub(super) fn act(&mut self, action: Action) {
        self.steps.push(Step { at: self.now, action });
    }

    /// Adds the same action for each of these servers, at the same time.
    pub(super) fn each(&mut self, places: Places, action: impl Fn(Target) -> Action) {
        places.targets().into_iter().for_each(|target| self.act(action(target)));
    }

    pub(super) fn crash(&mut self, places: Places, keep: Keep) {
        self.each(places, |target| Action::Crash(target, keep));
    }

    pub(super) fn restart(&mut self, places: Places) {
        self.each(places, Action::Restart);
    }

    /// Cuts the links between blocks. The agent is in the first one.
    pub(super) fn part(&mut self, blocks: &[Places]) {
        let blocks: Vec<Vec<Target>> =
            blocks.iter().filter(|block| !block.is_empty()).map(|block| block.targets()).collect();
        if blocks.len() > 1 {
            self.act(Action::Partition(blocks));
        }
    }

    /// Heals these servers and the agent, and the links between them.
    pub(super) fn heal(&mut self, places: Places) {
        let agent = Target::Host(self.size);
        self.act(Action::Heal(places.targets().into_iter().chain([agent]).collect()));
    }

    /// Cuts the link from one to the other.
    pub(super) fn cut(&mut self, from: usize, to: usize) {
        self.act(Action::Cut(Target::After(from), Target::After(to)));
    }

    /// Cuts the link in both directions.
    pub(super) fn cut_both(&mut self, a: usize, b: usize) {
        self.cut(a, b);
        self.cut(b, a);
    }

    /// Ends [`Script::cut`].
    pub(super) fn mend(&mut self, from: usize, to: usize) {
        self.act(Action::Mend(Target::After(from), Target::After(to)));
    }

    /// Ends [`Script::cut_both`].
    pub(super) fn mend_both(&mut self, a: usize, b: usize) {
        self.mend(a, b);
        self.mend(b, a);
    }

    pub(super) fn isolate(&mut self, place: usize, way: Way) {
        self.act(Action::Isolate(Target::After(place), way));
    }

    /// P: these servers have a quorum. Waits for an election, and then expects them to work. The
    /// check is over when this returns, so further faults may follow.
    pub(super) fn progress(&mut self, places: Places) {
        self.wait(ELECTED);
        self.works(places);
    }

    /// The same without the wait for an election.
    pub(super) fn works(&mut self, places: Places) {
        self.act(Action::Expect(Expect::Progress(places.targets())));
        self.wait(PROGRESS);
    }

    /// Z: these servers have no quorum. Once the lease is over, they must not acknowledge or answer
    /// anything.
    pub(super) fn still(&mut self, places: Places) {
        self.wait(LEASE_OVER);
        if !places.is_empty() {
            self.act(Action::Expect(Expect::Still(places.targets())));
        }
        self.wait(STILL);
    }

    /// Z and P at the same time, for servers that cannot reach each other.
    pub(super) fn still_beside(&mut self, places: Places, working: Places) {
        self.wait(LEASE_OVER);
        if !places.is_empty() {
            self.act(Action::Expect(Expect::Still(places.targets())));
        }
        let begun = self.now;
        self.now += ELECTED - LEASE_OVER;
        self.works(working);
        if !places.is_empty() {
            self.now = self.now.max(begun + STILL);
        }
    }

    /// Z for servers that may name a leader and answer reads.
    pub(super) fn read_only(&mut self, places: Places) {
        self.act(Action::Expect(Expect::ReadOnly(places.targets())));
        self.wait(STILL);
    }

    /// These servers may work or not. Only safety is checked.
    pub(super) fn either(&mut self, places: Places) {
        self.act(Action::Expect(Expect::Either(places.targets())));
        self.wait(PROGRESS);
    }

    /// Heals everything and returns the plan. Every run checks that the cluster then reaches one
    /// state (L).
    pub(super) fn into_plan(mut self) -> Plan {
        self.act(Action::HealAll);
        let end = self.now + Duration::from_millis(100);
        let Self { options, mut steps, .. } = self;
        steps.sort_by_key(|step| step.at);
        Plan { options, steps, end }
    }
}

/// Returns a hash that is the same on every machine and in every version: FNV-1a with a finalizer,
/// because names differ in their last letters.
pub(super) fn hash(text: &str) -> u64 {
    let fnv = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    });
    let mixed = (fnv ^ (fnv >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}
