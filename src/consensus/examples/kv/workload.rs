//! The store in the simulator: clients that retry, and the invariant that each request takes effect
//! once.

use std::collections::BTreeMap;

use bytes::Bytes;
use cronclave_consensus::codec::{decode, encode};
use cronclave_consensus::simulator::Workload;

use crate::store::{Operation, Reply, Request, RequestId, Store};

const CLIENTS: u64 = 3;
const KEYS: u64 = 4;

/// A retry repeats one of this many recent requests, so some arrive after their client's next one.
const RETRIED_AMONG: u64 = 4;

#[derive(Default)]
pub(crate) struct Clients {
    sent: Vec<Bytes>,
    /// The requests that have taken effect, in that order.
    effective: Vec<Request>,
}

impl Workload for Clients {
    type Machine = Store;

    fn command(&mut self, mut random: u64, _: usize) -> Bytes {
        let mut below = |bound| {
            let choice = random % bound;
            random /= bound;
            choice
        };
        let earlier = self.sent.iter().rev().nth(below(RETRIED_AMONG) as usize);
        if let Some(earlier) = earlier
            && below(3) == 0
        {
            return earlier.clone();
        }
        let id = RequestId { client: below(CLIENTS), seq: self.sent.len() as u64 };
        let operation = match below(5) {
            0 => Operation::Delete,
            1 | 2 => Operation::Put(id.seq.to_string()),
            _ => Operation::Append(format!("+{}", id.seq)),
        };
        let command = encode(&Request { id, key: format!("k{}", below(KEYS)), operation });
        self.sent.push(command.clone());
        command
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
