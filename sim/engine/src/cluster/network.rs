//! The fate of packets between two machines: [`Net`].

use std::collections::BTreeMap;
use std::time::Duration;

use super::sessions::Packet;
use crate::plan::{Options, Range, Slowest};
use crate::random::RandomStream;

/// The longest delay of a late packet, as a multiple of the longest latency.
const TAIL_FACTOR: u64 = 100;

/// The delay of a datagram's echo.
const ECHO: Range = Range::micros(100_000, 120_000_000);

/// A stream sends lost packets again. It breaks only for one in this many.
const STREAM_SPARED: u32 = 100;

/// The kind of traffic that a packet belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Gossip.
    Datagram,
    /// A session.
    Stream,
}

/// A part of the network whose bandwidth is limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Bottleneck {
    /// All that a machine sends.
    Out(usize),
    /// One direction between two machines.
    Link(usize, usize),
    /// All that a machine receives.
    In(usize),
}

/// One direction between two machines.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    is_cut: bool,
    lag: Duration,
}

/// All links, and the faults of the whole network.
#[derive(Debug)]
pub(crate) struct Net {
    count: usize,
    links: Vec<Link>,
    /// Delay of each link between two regions.
    distances: Vec<Duration>,
    /// The rate of each narrow part, in bytes per second.
    rates: BTreeMap<Bottleneck, u64>,
    /// The latency that a world adds to every packet.
    latency: Range,
    /// The longest latency of the plan in microseconds, and the packets that always have it.
    longest: u64,
    slowest: Option<Slowest>,
    loss: u32,
    duplicate: u32,
    tail: u32,
    echo: u32,
    draws: RandomStream,
}

/// When a packet arrives: never, once or twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fate {
    /// Delay of the first copy.
    pub(crate) first: Option<Duration>,
    /// Delay of the second copy.
    pub(crate) again: Option<Duration>,
}

/// Returns the latency of all packets. The slowest ones take longer.
pub(crate) fn common_latency(options: &Options) -> Range {
    let Range { from, to } = options.latency;
    Range::micros(from, if options.slowest.is_some() { from + (to - from) / 8 } else { to })
}

impl Net {
    pub(crate) fn new(options: &Options) -> Self {
        let count = options.machines();
        Self {
            count,
            links: vec![Link::default(); count * count],
            distances: (0..count * count)
                .map(|at| options.distance(at / count, at % count))
                .collect(),
            rates: BTreeMap::new(),
            latency: common_latency(options),
            longest: options.latency.to,
            slowest: options.slowest,
            loss: options.loss,
            duplicate: options.duplicate,
            tail: options.tail,
            echo: options.echo,
            draws: RandomStream::new(options.seed, "net"),
        }
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.links[from * self.count + to]
    }

    /// Cuts one direction of a link.
    pub(crate) fn cut(&mut self, from: usize, to: usize) {
        self.link(from, to).is_cut = true;
    }

    /// Repairs one direction of a link.
    pub(crate) fn mend(&mut self, from: usize, to: usize) {
        *self.link(from, to) = Link::default();
        self.rates.remove(&Bottleneck::Link(from, to));
    }

    /// Limits one direction of a link to `rate` bytes per second.
    pub(crate) fn narrow_link(&mut self, from: usize, to: usize, rate: u32) {
        self.rates.insert(Bottleneck::Link(from, to), rate.into());
    }

    /// Limits what a machine sends, and what it receives, to `rate` bytes per second each.
    pub(crate) fn narrow(&mut self, host: usize, rate: u32) {
        self.rates
            .extend([Bottleneck::Out(host), Bottleneck::In(host)].map(|it| (it, rate.into())));
    }

    /// Ends [`Net::narrow`].
    pub(crate) fn widen(&mut self, host: usize) {
        self.rates.remove(&Bottleneck::Out(host));
        self.rates.remove(&Bottleneck::In(host));
    }

    /// Returns whether any link or machine is narrow.
    pub(super) fn has_bottleneck(&self) -> bool {
        !self.rates.is_empty()
    }

    /// Returns the narrow parts between two machines, each with its bytes per second.
    pub(super) fn bottlenecks(
        &self,
        from: usize,
        to: usize,
    ) -> impl Iterator<Item = (Bottleneck, u64)> {
        let parts = [Bottleneck::Out(from), Bottleneck::Link(from, to), Bottleneck::In(to)];
        parts.into_iter().filter_map(|part| Some((part, *self.rates.get(&part)?)))
    }

    /// Returns whether the bandwidth from one machine to another is limited.
    pub(super) fn is_narrow(&self, from: usize, to: usize) -> bool {
        self.bottlenecks(from, to).next().is_some()
    }

    /// Returns the longest usual round trip between two machines, without the time in queues.
    pub(super) fn round_trip(&self, a: usize, b: usize) -> Duration {
        let way = |at: usize| self.links[at].lag + self.distances[at];
        way(a * self.count + b) + way(b * self.count + a) + Duration::from_micros(self.longest) * 2
    }

    /// Sets an additional delay.
    pub(crate) fn set_lag(&mut self, from: usize, to: usize, by: Duration) {
        self.link(from, to).lag = by;
    }

    /// Sets how many of a million packets are lost.
    pub(crate) fn set_loss(&mut self, ppm: u32) {
        self.loss = ppm;
    }

    /// Returns whether one direction of a link is cut.
    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.links[from * self.count + to].is_cut
    }

    /// Returns whether one direction of a link is not cut, slow or narrow.
    pub(crate) fn is_sound(&self, from: usize, to: usize) -> bool {
        !self.is_cut(from, to)
            && self.links[from * self.count + to].lag.is_zero()
            && !self.is_narrow(from, to)
    }

    /// Returns how many of a million packets are lost.
    pub(crate) fn loss(&self) -> u32 {
        self.loss
    }

    /// Decides the fate of the next packet.
    pub(crate) fn fate(&mut self, from: usize, to: usize, packet: &Packet) -> Fate {
        let Fate { first, again } = self.delay(from, to, packet);
        if self.is_cut(from, to) {
            return Fate::default();
        }
        let travels = self.draws.span(self.latency);
        Fate { first: first.map(|by| by + travels), again: again.map(|by| by + travels) }
    }

    /// Returns the delays that madsim's network does not have: configured delays, a long tail,
    /// packets that arrive twice, and losses that spare streams.
    pub(crate) fn delay(&mut self, from: usize, to: usize, packet: &Packet) -> Fate {
        let kind = packet.kind();
        let loss = match kind {
            Kind::Datagram => self.loss,
            Kind::Stream => self.loss / STREAM_SPARED,
        };
        if self.draws.chance(loss) {
            return Fate::default();
        }
        let mut by = self.link(from, to).lag + self.distances[from * self.count + to];
        let longest = self.longest;
        if self.slowest.is_some_and(|it| match it {
            Slowest::Machine(host) => host == to,
            Slowest::Kind(kind) => packet.is(kind),
        }) {
            by += Duration::from_micros(longest - self.latency.to);
        }
        if self.draws.chance(self.tail) {
            by += self.draws.span(Range::micros(longest, longest * TAIL_FACTOR));
        }
        let twice = self.draws.chance(self.duplicate);
        let again = twice.then(|| by + self.draws.span(Range::micros(0, longest * 2)));
        let has_echo = kind == Kind::Datagram && self.draws.chance(self.echo);
        let echo = has_echo.then(|| by + self.draws.span(ECHO));
        Fate { first: Some(by), again: echo.or(again) }
    }

    /// Returns a hash of all random numbers so far.
    pub(crate) fn hash(&self) -> u64 {
        self.draws.hash()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slowest_packets_lose_every_race_within_the_latency_of_the_plan() {
        for slowest in ["reset", "n2"] {
            let options = Options { slowest: slowest.parse().ok(), ..Options::default() };
            let mut net = Net::new(&options);
            for _ in 0..100 {
                let slow = net.fate(0, 1, &Packet::Reset { conn: 1 }).first.unwrap();
                assert!(slow > net.fate(0, 2, &Packet::Open { conn: 1 }).first.unwrap() * 3);
                assert!(slow <= Duration::from_micros(options.latency.to));
            }
        }
    }
}
