//! A [`ManualCluster`] without a type parameter: [`CompiledCluster`].

use std::collections::BTreeSet;
use std::time::Duration;

use super::manual::{DiskCopy, Envelope, ManualCluster};
use crate::codec::record::Recovered;
use crate::id::NodeId;
use crate::raft::{EngineConfig, Message, Peer, PeerLogState, Status, Vote};
use crate::time::Mono;

/// The methods of a [`ManualCluster`] and of its engines that the model checker needs.
///
/// Generic code is compiled in the crate that calls it. The model checker is optimised, and would
/// take minutes to compile all of Raft a second time.
#[derive(Debug)]
pub struct CompiledCluster(ManualCluster);

/// Defines methods that call those of the cluster, or with `engine`, those of the server `id`.
macro_rules! forward {
    (engine: $($name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        #[doc = concat!("Calls `Engine::", stringify!($name), "` on the server `id`.")]
        pub fn $name(&mut self, id: NodeId, $($argument: $type),*) $(-> $result)? {
            self.0.engine(id).$name($($argument),*)
        }
    )*};
    ($receiver:ty: $($name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        #[doc = concat!("Calls [`ManualCluster::", stringify!($name), "`].")]
        pub fn $name(self: $receiver, $($argument: $type),*) $(-> $result)? {
            self.0.$name($($argument),*)
        }
    )*};
}

impl CompiledCluster {
    /// Calls [`ManualCluster::with_config`].
    pub fn new(servers: usize, voters: usize, edit: fn(&mut EngineConfig)) -> Self {
        Self(ManualCluster::with_config(servers, voters, 0, edit))
    }

    forward! { &mut Self:
        settle();
        advance(id: NodeId, duration: Duration);
        run_for(duration: Duration);
        take_messages() -> Vec<Envelope>;
        isolate(id: NodeId);
        heal();
        kill(id: NodeId);
        start(id: NodeId);
        cut_log(id: NodeId, count: usize);
        edit_disk(id: NodeId, edit: &dyn Fn(&mut Recovered));
        restore_disk(copy: &DiskCopy);
        stop_checks();
    }

    forward! { &Self:
        is_up(id: NodeId) -> bool;
        status(id: NodeId) -> Status;
        vote(id: NodeId) -> Option<Vote>;
        disk(id: NodeId) -> &Recovered;
        copy_disk(id: NodeId) -> DiskCopy;
    }

    forward! { engine:
        standing() -> PeerLogState;
        on_connected(peer: NodeId);
        on_standing(peer: NodeId, standing: PeerLogState);
        change_voters(voters: BTreeSet<NodeId>);
    }

    /// Passes a message of `peer` to the server `id`, whose clock stands still.
    pub fn on_message(&mut self, id: NodeId, peer: NodeId, message: Message) {
        self.0.engine(id).on_message(Mono::ZERO, peer, message);
    }

    /// Asks the server `id` to add a learner.
    pub fn add_learner(&mut self, id: NodeId, learner: NodeId) {
        self.0.engine(id).add_learner(learner, Peer::default());
    }

    /// Proposes a command to the server `id`.
    pub fn propose(&mut self, id: NodeId) {
        self.0.propose(id, 0, b"command");
    }
}
