//! What the other crates of the shell hold of a running node: its requests, events and counters.
//!
//! | module | contents |
//! |---|---|
//! | [`client`] | sends requests to the node from other tasks |
//! | [`event_feed`] | publishes the events of the node to any number of listeners |
//! | [`counters`] | counters and gauges of the node since its start |
//! | [`dkron_metrics`] | timers and counters for dashboards of Dkron |
//! | [`http_auth`] | checks the tokens of HTTP callers |

pub mod client;
pub mod counters;
pub mod dkron_metrics;
pub mod event_feed;
pub mod http_auth;
mod released;
