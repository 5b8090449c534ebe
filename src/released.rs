//! The paths and names that released versions have had, for programs that use this crate as a
//! library. No crate of the workspace needs them. Methods under old names stay beside their types,
//! in the module `released` of each crate.
//!
//! No crate is exported as a whole: an item that two of our crates share would become a promise to
//! users with the next release. `tests/tidy.rs` checks this.

/// Declares a module that has all items of the one at `$path`, and some under their old names too.
macro_rules! with_old_names {
    ($name:ident = $($path:ident)::+ { $($new:ident as $old:ident),+ }) => {
        #[doc = concat!("Everything in [`", stringify!($($path)::+), "`].")]
        pub mod $name {
            pub use $($path)::+::*;
            #[doc(hidden)]
            pub use $($path)::+::{$($new as $old),+};
        }
    };
}

with_old_names!(consensus = cronclave_core::consensus {
    DurablePosition as Footing, PeerLogState as Standing
});

/// From a due run in the log to a process on a node, and back to the history.
pub mod dispatch {
    pub use cronclave_core::dispatch::*;

    with_old_names!(leader = cronclave_core::dispatch::leader { OutgoingMessage as Telling });
}

/// The execution history and the audit log.
pub mod history {
    pub use cronclave_core::history::*;

    with_old_names!(audit_entry = cronclave_core::history::audit_entry { AuditEntry as Deed });
}

/// The replicated state.
pub mod state {
    pub use cronclave_core::state::*;

    with_old_names!(outlet = cronclave_core::state::outlet { NotificationQueue as Outlet });
    with_old_names!(run_counts = cronclave_core::state::run_counts { DailyCounts as Tally });
}

/// Jobs: what a job is, and everything that belongs to one.
///
/// Its submodules also have what is in [`state`], [`history`],
/// [`executors`](crate::executors) and [`collections`](crate::collections) now.
pub mod jobs {
    pub use cronclave_core::jobs::*;
    pub use cronclave_core::state::State;

    with_old_names!(definitions = cronclave_core::jobs::definitions { DefinitionKind as Kind });
    with_old_names!(execution = cronclave_core::jobs::execution { ExecutionDetails as Course });

    /// Tokens and roles.
    pub mod access {
        pub use cronclave_core::jobs::access::*;
        pub use cronclave_core::jobs::wildcard::matches;
    }

    /// Entries of the audit log, now in [`history`](crate::history::audit_entry).
    pub mod audit {
        pub use crate::history::audit_entry::*;
    }

    /// Dependencies between jobs, now in [`state`](crate::state::workflows).
    pub mod chain {
        pub use cronclave_core::state::workflows::*;
    }

    /// Scheduled times that already ran or were skipped, now in [`served_times`].
    pub mod clock {
        pub use cronclave_core::jobs::served_times::Served;
    }

    /// Commands and their results, now in [`state`](crate::state::command).
    pub mod command {
        pub use cronclave_core::state::claim::*;
        pub use cronclave_core::state::command::*;
        pub use cronclave_core::state::command_result::*;
    }

    /// The execution history, now in [`history`](crate::history).
    pub mod history {
        pub use cronclave_core::history::{memory_backend, store};

        /// Changes and queries of the history.
        pub mod change {
            pub use cronclave_core::history::change::*;
            pub use cronclave_core::history::query::*;
            pub use cronclave_core::history::retention::*;
        }
    }

    /// Jobs and executions.
    pub mod job {
        pub use super::execution::*;
        pub use cronclave_core::jobs::job::*;
        pub use cronclave_core::jobs::run_status::*;
    }

    /// Jobs as clients send them.
    pub mod json {
        pub use cronclave_core::jobs::json::*;

        pub use super::valid::EXECUTOR;

        /// The options that were durations in version 0.4.
        /// [`JobOption`](super::options::JobOption) has the kind of each option.
        pub const DURATIONS: [&str; 7] = [
            "retry_backoff",
            "retry_max_interval",
            "node_wait",
            "misfire_grace",
            "expect_start_within",
            "expect_end_by",
            "max_runtime",
        ];
    }

    /// Late scheduled times, now in [`late_times`].
    pub mod late {
        pub use cronclave_core::jobs::late_times::*;
    }

    /// The format version of a cluster, now in [`state`](crate::state::level).
    pub mod level {
        pub use cronclave_core::state::level::*;
    }

    /// Limits on runs, now in [`state`](crate::state::limits).
    pub mod limits {
        pub use cronclave_core::state::limits::*;
    }

    /// Notification rules, now in [`notifications`], and their unsent notifications, now in
    /// [`state`](crate::state::outlet).
    pub mod notice {
        pub use crate::state::outlet::*;
        pub use cronclave_core::jobs::notifications::*;
        pub use cronclave_core::state::notifications::RULES_MAX;
    }

    /// Pauses, now in [`state`](crate::state::pauses), and their scopes, now in [`pause_scope`].
    pub mod pause {
        pub use cronclave_core::jobs::pause_scope::*;
        pub use cronclave_core::state::pauses::*;
    }

    /// Fields that are mostly empty, now in [`collections`](crate::collections::boxed_default).
    pub mod rare {
        pub use cronclave_core::collections::boxed_default::{BoxedDefault as Rare, Nothing};
    }

    /// Removal of passwords from texts, now in [`executors`](crate::executors::redact).
    pub mod redact {
        pub use cronclave_core::executors::redact::*;
    }

    /// Calendars, now in [`calendars`].
    pub mod rest {
        pub use cronclave_core::jobs::calendars::*;
    }

    /// Job options, now in [`options`].
    pub mod rules {
        pub use cronclave_core::jobs::options::*;
    }

    /// The order in which waiting executions get nodes, now in
    /// [`state`](crate::state::placement_order).
    pub mod run_queues {
        pub use cronclave_core::state::placement_order::*;
    }

    /// Secrets, now in [`secrets`], and references to them, now in
    /// [`executors`](crate::executors::secret_refs).
    pub mod secret {
        pub use cronclave_core::executors::secret_refs::*;
        pub use cronclave_core::jobs::secrets::*;
        pub use cronclave_core::state::secrets::SECRETS_MAX;
    }

    /// The settings of executors, now in [`executors`](crate::executors).
    pub mod settings {
        pub use cronclave_core::executors::{command_words as words, *};

        /// The settings that were objects in version 0.4. [`object_settings`] returns all.
        pub const STRUCTURED: [&str; 2] = ["taskdefBody", "pod"];
    }

    /// The replicated state, now in [`state`](crate::state).
    pub mod state {
        pub use cronclave_core::state::{LOST_COUNT_MAX, NodeRecord, State};
    }

    /// Numbers of ended executions, now in [`execution_totals`] and in
    /// [`state`](crate::state::run_counts).
    pub mod tally {
        pub use crate::state::run_counts::*;
        pub use cronclave_core::jobs::execution_totals::*;
    }

    /// Maps of strings, now in [`collections`](crate::collections::string_map).
    pub mod texts {
        pub use cronclave_core::collections::string_map::{Iter, StringMap as Texts};
    }

    /// Validation of jobs.
    pub mod valid {
        use cronclave_core::executors::Executor;
        pub use cronclave_core::jobs::valid::*;

        /// The executor that runs a command.
        pub const EXECUTOR: &str = "shell";

        /// The executor that sends an HTTP request.
        pub const HTTP: &str = "http";

        /// The executor that passes the job to a program of the operator.
        pub const PROGRAM: &str = "exec";

        /// The executor that runs a Docker container.
        pub const DOCKER: &str = "docker";

        /// The executor that runs an Amazon ECS task.
        pub const ECS: &str = "ecs";

        /// The executor that runs a Kubernetes pod.
        pub const KUBERNETES: &str = "kubernetes";

        /// The executors of version 0.4. [`Executor::names`] returns all.
        pub const EXECUTORS: [&str; 11] = [
            EXECUTOR,
            HTTP,
            PROGRAM,
            DOCKER,
            ECS,
            KUBERNETES,
            "grpc",
            "kafka",
            "nats",
            "rabbitmq",
            "gcppubsub",
        ];

        /// Returns whether the executor starts a process of the agent.
        pub fn is_process(executor: &str) -> bool {
            executor.parse().is_ok_and(Executor::is_process)
        }

        /// Returns whether the executor starts something that goes on if the agent is killed.
        pub fn leaves_something(executor: &str) -> bool {
            executor.parse().is_ok_and(Executor::outlives_agent)
        }

        /// Returns the error message for an unknown executor.
        pub fn unknown(executor: &str) -> String {
            executor.parse::<Executor>().map_or_else(|error| error.to_string(), |_| String::new())
        }
    }

    #[cfg(test)]
    mod tests {
        use cronclave_core::executors::{Executor, object_settings};

        #[test]
        fn what_earlier_versions_had_is_still_there() {
            let names = Executor::names();
            assert!(super::valid::EXECUTORS.iter().all(|name| names.contains(name)));
            let objects: Vec<&str> = object_settings().collect();
            assert!(super::settings::STRUCTURED.iter().all(|name| objects.contains(name)));
        }
    }
}

/// The command line: reads arguments and settings, sets up logging, and returns the exit code.
#[cfg(feature = "server")]
pub mod cli {
    #[cfg(target_os = "linux")]
    pub use cronclave_cli::{BOOTSTRAP_EXPECT_MAX, JOIN_COUNT_MAX};
    pub use cronclave_cli::{read_with_each_importer, run};

    /// Addresses in settings: hosts with ports, and templates that name a network interface.
    pub mod addr {
        pub use cronclave_cli::addr::{
            AddrError, Interface, expand, interfaces, is_loopback_host, join_host_port, private_ip,
            private_ips, split_host_port,
        };
    }

    /// Fuzz targets for the files that commands read.
    pub mod fuzzing {
        pub use cronclave_cli::fuzzing::{fuzz_imports, fuzz_job_yaml};
    }

    /// The log of a node.
    #[cfg(target_os = "linux")]
    pub mod logging {
        pub use cronclave_cli::logging::{LogHandle, init};
    }
}

/// The production shell: everything around the node that does I/O.
#[cfg(all(feature = "server", target_os = "linux"))]
pub mod shell {
    pub use cronclave_agent::{node_io, run};
    pub use cronclave_core::codec::{text_encoding, text_encoding as saved_text};
    pub use cronclave_formats::{
        cluster_file, job_definition, job_definition as definition, setting_values, yaml,
    };
    pub use cronclave_handle::{client, counters, event_feed, http_auth};
    pub use cronclave_net::{peers as net, tls, trust};
    pub use cronclave_process::{exit, process_limits, process_limits as limits, stderr};
    #[cfg(feature = "aws")]
    pub use cronclave_providers::aws;
    pub use cronclave_providers::{discovery, discovery as finder, kube, oidc};

    pub use self::telemetry::limited_resources;

    /// The checked configuration of a node: [`AgentConfig`](config::AgentConfig).
    pub mod config {
        pub use cronclave_config::{
            AgentConfig, GOSSIP_PORT, HTTP_PORT, Integrations, LogFormat, LogLevel, Mode,
            PEER_PORT, Reload, Reloaded, Services, TAGS_LEN_MAX,
        };
        #[doc(hidden)]
        pub use cronclave_config::{GossipProfile, MASK, NotAWord};

        /// The declarations of all settings.
        #[doc(hidden)]
        pub mod settings {
            pub use cronclave_config::settings::{
                AllowList, BOOTSTRAP_EXPECT_MAX, Count, Duration, EncryptionKey, Found, KEYS, Key,
                Kind, List, MailTls, Number, OptionalPort, Port, Raw, Separator, ServerUrls,
                Setting, Settings, Size, Standing, Switch, Tags, Text, Timeout, Token, Type, Word,
                Zone, find, nearest, split_list,
            };
        }
    }

    /// The data directory: identity of the node, log, snapshots, history, and tools to repair it.
    pub mod disk {
        #[doc(hidden)]
        pub use cronclave_disk::ExitClass;
        pub use cronclave_disk::{
            At, Blocks, Completion, DataDir, DataDirError, Disk, DiskEvent, DiskStopped, FileView,
            Held, History, Inspection, Listed, LogFiles, Offline, Place, PutBlock, RecoverPlan,
            RepairPlan, Reserve, SnapshotEvent, SnapshotFiles, Snapshots, SnapshotsStopped,
            ToolError, is_full, parse_cluster, recover_by_peers_file, rehome, show,
        };

        /// The file of the execution history, and the threads that write and read it.
        pub mod history {
            pub use cronclave_disk::history::{
                Archive, ArchiveError, ArchiveEvent, ArchiveSnapshots, ArchiveStopped, Depth,
                HISTORY_FILE, HistorySummary, PendingView, READS_MAX, RESERVE_LEN, Room, Space,
                inspect, open, put_aside,
            };
        }
    }

    /// Runs executions: [`Executor`](exec::Executor).
    pub mod exec {
        #[cfg(feature = "aws")]
        pub use cronclave_exec::Ecs;
        #[doc(hidden)]
        pub use cronclave_exec::Kept;
        pub use cronclave_exec::{
            Allowed, Confiner, DRAIN_TIMEOUT, Engine, ExecEvent, Executor, KILL_GRACE, KeepLimits,
            OutputFiles, PluginDirs, Pods, Secrets, Supervision, Terms, reap_orphans,
            start_confined_if_asked, supervise_if_asked,
        };
    }

    /// The REST API and the web UI: [`router`](http::router).
    pub mod http {
        pub use cronclave_http::{
            ANSWER_TIMEOUT, Backend, HttpConfig, Remote, gauges, router, serve, serve_with,
        };
    }

    /// Sends notifications about runs: [`Notifier`](notify::Notifier).
    pub mod notify {
        pub use cronclave_notify::{
            CHANNELS, MailConfig, MailOAuth, Notifier, check, check_template, fuzz_template,
            main_setting,
        };
    }

    /// Reports a node to other systems: metrics, traces, and its state for systemd.
    pub mod telemetry {
        #[doc(hidden)]
        pub use cronclave_telemetry::Figures;
        pub use cronclave_telemetry::{
            Kind, Metrics, Observed, Scope, Sources, TelemetryConfig, Value,
        };

        /// Resources of a node that can run out: its certificates, and the space for the history.
        pub mod limited_resources {
            pub use cronclave_telemetry::limited_resources::{HistorySize, LimitedResources};
        }

        /// The name that [`systemd`] had in version 0.3.0.
        #[doc(hidden)]
        pub mod service {
            pub use cronclave_telemetry::service::report;
        }

        /// Sends metrics to StatsD.
        pub mod statsd {
            pub use cronclave_telemetry::statsd::{Dialect, Target, push, report};
        }

        /// Reports the state of a node to systemd.
        pub mod systemd {
            pub use cronclave_telemetry::systemd::report;
        }

        /// Sends traces of runs to OpenTelemetry.
        #[cfg(feature = "grpc")]
        pub mod traces {
            pub use cronclave_telemetry::traces::export;
        }
    }

    /// The execution history, now in [`disk::history`].
    pub mod archive {
        pub use super::disk::history::{HistorySummary as Look, inspect as look, *};
    }

    /// The check of HTTP callers, now in [`http_auth`].
    pub mod door {
        pub use cronclave_handle::http_auth::{AuthError as Stranger, HttpAuth as Door, *};
    }

    /// The events of a node, now in [`event_feed`].
    pub mod feed {
        pub use cronclave_handle::event_feed::{FeedEvent as Told, RunCall as Called, *};
    }

    /// The node on tokio, now in [`node_io`].
    pub mod world {
        pub use cronclave_handle::client::{Call, Client, QUEUE_LEN_MAX};

        pub use cronclave_agent::node_io::{InputChannels as Sources, ServerStorage as Keeper, *};
    }
}
