//! The production shell: tokio, sockets, files and processes around the pure node.
//!
//! One task owns the node and runs the driver's loop ([`run()`], [`node_io`]). Everything else only
//! moves bytes and exchanges messages with that task through bounded channels.
//!
//! | module | contents |
//! |---|---|
//! | `run` | runs a node, from opening its data directory to shutdown |
//! | [`node_io`] | connects the node to tokio: its inputs, its outputs, and the clocks |
//! | `run_event_batches` | queue of started and ended executions, before the node gets them |
//! | [`client`] | sends requests to the node from other tasks |
//! | [`event_feed`] | publishes the events of the node to any number of listeners |
//! | **data** | |
//! | [`disk`] | the data directory: log, snapshots, execution history, and tools to repair it |
//! | [`counters`] | counters and gauges of the node since its start |
//! | `dkron_metrics` | timers and counters for dashboards of Dkron |
//! | [`limited_resources`] | when certificates expire, and how large the history is |
//! | `machine_usage` | load and memory of a node's machine |
//! | **other nodes** | |
//! | [`net`] | moves bytes between nodes: sessions over TCP, datagrams over UDP |
//! | [`trust`] | keys and certificates with which nodes prove their identity, and join tokens |
//! | [`discovery`] | looks up the addresses of nodes in AWS, in Kubernetes or with a program |
//! | **jobs** | |
//! | [`exec`] | runs executions: processes, containers, pods, HTTP requests, messages |
//! | [`notify`] | sends notifications about runs |
//! | [`job_definition`] | converts a job of the API to the form in which users write it |
//! | **clients** | |
//! | [`http`] | the REST API and the web UI |
//! | [`http_auth`] | checks the tokens of HTTP callers |
//! | [`oidc`] | signs users in through an OpenID Connect provider |
//! | [`telemetry`] | metrics, traces, and the state for systemd |
//! | **other servers** | |
//! | `outbound` | HTTP clients for servers that jobs and settings name |
//! | `backoff` | pauses between the attempts of a call to a busy server |
//! | `aws` | sends signed requests to AWS |
//! | [`kube`] | calls the Kubernetes API |
//! | [`tls`] | TLS settings and certificate files |
//! | `url` | escapes texts for URLs |
//! | **process** | |
//! | [`cluster_file`] | the format of files with the jobs and settings of a cluster |
//! | [`config`] | the checked configuration of a node |
//! | [`setting_values`] | the error for an unknown value of a setting, and the mask for secrets |
//! | [`text_encoding`] | converts text files to UTF-8 |
//! | [`yaml`] | reads YAML, and keeps values as they are written |
//! | `wording` | singular and plural in messages |
//! | [`process_limits`] | resource limits and thread priority of this process |
//! | [`stderr`] | writes log lines without waiting for their reader |
//! | [`exit`] | errors that end the process, with their exit codes |
//! | `released` | names of earlier releases, for programs that use the library |

#[cfg(feature = "aws")]
pub mod aws;
mod backoff;
pub mod client;
pub mod cluster_file;
pub mod config;
pub mod counters;
pub mod discovery;
pub mod disk;
mod dkron_metrics;
pub mod event_feed;
pub mod exec;
pub mod exit;
pub mod http;
pub mod http_auth;
pub mod job_definition;
pub mod kube;
pub mod limited_resources;
mod machine_usage;
pub mod net;
pub mod node_io;
pub mod notify;
pub mod oidc;
mod outbound;
pub mod process_limits;
mod released;
mod run;
mod run_event_batches;
pub mod setting_values;
pub mod stderr;
pub mod telemetry;
pub mod tls;
pub mod trust;
mod url;
pub(crate) mod wording;
pub mod yaml;

pub(crate) use outbound::USER_AGENT;
#[doc(hidden)]
pub use released::{archive, definition, door, feed, finder, limits, saved_text, world};
pub use run::run;

pub use crate::codec::text_encoding;
