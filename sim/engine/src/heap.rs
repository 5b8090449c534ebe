//! The plain world: a heap of events, ordered by time. It does nothing else, so it is fast.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use cronclave_core::time::Mono;

use crate::cluster::network::Fate;
use crate::cluster::{Event, Sent, Sim, Todo};

/// An event with its time. Events with the same time keep their order.
struct Due {
    at: Mono,
    number: u64,
    event: Event,
}

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.number) == (other.at, other.number)
    }
}

impl Eq for Due {}

impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Due {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// All future events.
#[derive(Default)]
pub(crate) struct Heap {
    heap: BinaryHeap<Reverse<Due>>,
    number: u64,
    todo: Todo,
}

impl Heap {
    /// Queues the orders of the last event, and handles the next one. The time jumps to it, so idle
    /// periods cost nothing. Returns false if there is none.
    pub(crate) fn advance(&mut self, sim: &mut Sim) -> bool {
        self.take(sim);
        let Some(Reverse(Due { at, event, .. })) = self.heap.pop() else { return false };
        sim.handle(at, event);
        true
    }

    fn take(&mut self, sim: &mut Sim) {
        let mut todo = std::mem::take(&mut self.todo);
        sim.take(&mut todo);
        // `Sim` itself drops the events of a dead node, and `Net` the packets of a cut link.
        todo.control.clear();
        for (at, event) in todo.due.drain(..) {
            self.push(at, event);
        }
        for Sent { from, to, packet } in todo.sent.drain(..) {
            let now = sim.now();
            let Fate { first, again } = sim.net().fate(from, to, &packet);
            sim.trace_packet(from, to, &packet, first.map(|by| now + by));
            if let Some(by) = again {
                let packet = packet.clone();
                self.push(now + by, Event::Packet { from, to, packet });
            }
            if let Some(by) = first {
                self.push(now + by, Event::Packet { from, to, packet });
            }
        }
        // Kept, so that the next event reuses its memory.
        self.todo = todo;
    }

    /// Returns the time of the next event, and all future events in no particular order.
    pub(crate) fn pending(
        &mut self,
        sim: &mut Sim,
    ) -> (Option<Mono>, impl Iterator<Item = (Mono, &Event)> + use<'_>) {
        self.take(sim);
        let next = self.heap.peek().map(|Reverse(due)| due.at);
        (next, self.heap.iter().map(|Reverse(due)| (due.at, &due.event)))
    }

    fn push(&mut self, at: Mono, event: Event) {
        // The number breaks ties. Without it, their order would depend on the shape of the heap.
        self.number += 1;
        self.heap.push(Reverse(Due { at, number: self.number, event }));
    }
}
