//! The store in the simulator: clients that read and retry, and the invariant that each request
//! takes effect once.

use std::collections::{BTreeMap, VecDeque};

use cronclave_consensus::Bytes;
use cronclave_consensus::codec::{decode, encode};
use cronclave_consensus::simulator::{Outcome, Workload};

use crate::store::{Operation, Reply, Request, RequestId, Store};

const KEYS: u64 = 4;

/// The network repeats one of this many recent requests, so some arrive after their client's next.
const REPEATED_AMONG: u64 = 4;

/// Each client sends one request until it is accepted. If all are busy, a new client joins.
pub(crate) struct Clients {
    /// Whether the network repeats requests. Otherwise only clients do, after a failure.
    pub(crate) has_duplicates: bool,
    /// The request for which each client waits.
    waiting: Vec<Option<RequestId>>,
    /// The requests that were refused, or whose outcome is unknown.
    retries: VecDeque<Bytes>,
    sent: Vec<Bytes>,
    /// The requests that have taken effect, in that order.
    effective: Vec<Request>,
}

impl Default for Clients {
    fn default() -> Self {
        let (waiting, retries, sent, effective) = Default::default();
        Self { has_duplicates: true, waiting, retries, sent, effective }
    }
}

impl Workload for Clients {
    type Machine = Store;

    fn command(&mut self, mut random: u64, _: usize) -> Bytes {
        let mut below = |bound| {
            let choice = random % bound;
            random /= bound;
            choice
        };
        if below(4) != 0
            && let Some(retry) = self.retries.pop_front()
        {
            return retry;
        }
        if self.has_duplicates
            && below(5) == 0
            && let Some(earlier) = self.sent.iter().rev().nth(below(REPEATED_AMONG) as usize)
        {
            return earlier.clone();
        }
        let client = self.waiting.iter().position(Option::is_none).unwrap_or_else(|| {
            self.waiting.push(None);
            self.waiting.len() - 1
        });
        let id = RequestId { client: client as u64, seq: self.sent.len() as u64 };
        self.waiting[client] = Some(id);
        let operation = match below(5) {
            0 => Operation::Delete,
            1 | 2 => Operation::Put(id.seq.to_string()),
            _ => Operation::Append(format!("+{}", id.seq)),
        };
        let command = encode(&Request { id, key: format!("k{}", below(KEYS)), operation });
        self.sent.push(command.clone());
        command
    }

    fn on_outcome(&mut self, command: &[u8], outcome: Outcome<'_, Reply>) -> Result<(), String> {
        let Request { id, .. } = decode("request", command).map_err(|error| error.to_string())?;
        let waiting = &mut self.waiting[id.client as usize];
        if *waiting != Some(id) {
            return Ok(());
        }
        self.retries.retain(|it| it != command);
        let Outcome::Accepted(reply) = outcome else {
            // The retry keeps its id, because a request with an unknown outcome may be committed.
            self.retries.push_back(Bytes::copy_from_slice(command));
            return Ok(());
        };
        *waiting = None;
        if *reply == Reply::Ignored {
            return Err(format!("{id:?} is ignored, although its client waits for it"));
        }
        Ok(())
    }

    fn query(&mut self, random: u64) -> Option<String> {
        Some(format!("k{}", random % KEYS))
    }

    fn answer(&self, key: &str, store: &Store) -> String {
        format!("{:?}", store.values.get(key))
    }

    #[cfg(test)]
    fn read_mode(&self, _: &str) -> cronclave_consensus::simulator::ReadMode {
        crate::bugs::read_mode()
    }

    fn check(&mut self, command: &[u8], reply: &Reply, store: &Store) -> Result<(), String> {
        let request: Request = decode("request", command).map_err(|error| error.to_string())?;
        let (id, key) = (request.id, request.key.clone());
        let latest = self.effective.iter().rposition(|it| it.id.client == id.client);
        if latest.is_none_or(|at| self.effective[at].id.seq < id.seq) {
            self.effective.push(request);
        }
        let expected = match self.effective.iter().rposition(|it| it.id.client == id.client) {
            Some(at) if self.effective[at].id == id => {
                Reply::Done { id, previous: values_after(&self.effective[..at]).remove(&key) }
            }
            Some(_) | None => Reply::Ignored,
        };
        if *reply != expected {
            return Err(format!("the reply is {reply:?}, not {expected:?}"));
        }
        let values = values_after(&self.effective);
        if store.values != values {
            return Err(format!("the values are {:?}, not {values:?}", store.values));
        }
        Ok(())
    }

    fn describe(&self, command: &[u8]) -> String {
        let Ok(Request { id, key, operation }) = decode("request", command) else {
            return format!("{command:?}");
        };
        let operation = match operation {
            Operation::Put(value) => format!("put {key} {value}"),
            Operation::Append(suffix) => format!("append {key} {suffix}"),
            Operation::Delete => format!("delete {key}"),
        };
        format!("`{operation}` (client {}, request {})", id.client, id.seq)
    }
}

/// Returns the values of a store without replicas and retries.
fn values_after(requests: &[Request]) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for Request { key, operation, .. } in requests {
        let old: Option<String> = values.remove(key);
        let new = match operation {
            Operation::Put(value) => Some(value.clone()),
            Operation::Append(suffix) => Some(old.unwrap_or_default() + suffix),
            Operation::Delete => None,
        };
        values.extend(new.map(|value| (key.clone(), value)));
    }
    values
}
