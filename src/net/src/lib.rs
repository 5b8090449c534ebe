//! Connections of a Cronclave node: to other nodes, and to servers that jobs and settings name.
//!
//! | module | contents |
//! |---|---|
//! | [`peers`] | moves bytes between nodes: sessions over TCP, datagrams over UDP |
//! | [`tunnel`] | the one connection of an agent that only dials out: streams in a WebSocket |
//! | [`trust`] | keys and certificates with which nodes prove their identity, and join tokens |
//! | [`tls`] | TLS settings and certificate files |
//! | [`outbound`] | HTTP clients for servers that jobs and settings name |
//! | [`backoff`] | pauses between the attempts of a call to a busy server |
//! | [`url`] | builds URLs |

mod addresses;
pub mod backoff;
pub mod outbound;
pub mod peers;
mod released;
pub mod tls;
pub mod trust;
pub mod tunnel;
pub mod url;
