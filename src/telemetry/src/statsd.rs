//! Sends metrics to StatsD or DogStatsD: [`push`].
//!
//! The leader sends the metrics of the cluster. All servers keep track of them, so that the next
//! leader continues where the last one stopped.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;

use cadence::{BufferedUdpMetricSink, Counted, Gauged, MetricBuilder, StatsdClient};
use chrono::Utc;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_handle::client::{Backend, Client};
use cronclave_handle::counters::Counters;
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

use super::metrics::{Kind, Labels, Metric, Metrics, Scope, Sources, Value};
use super::{Observed, members, status};

/// Time between two reports.
const INTERVAL: Duration = Duration::from_secs(10);

/// A server that receives metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Host and port.
    pub addr: String,
    /// How labels are sent.
    pub dialect: Dialect,
}

/// Format for labels of a metric.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// StatsD: labels become parts of the name.
    Words,
    /// DogStatsD: labels become tags, and each metric also has these tags.
    Tags(Vec<(String, String)>),
}

/// A metric to be sent.
#[derive(Clone, Debug, PartialEq)]
struct Line {
    name: String,
    kind: Kind,
    labels: Vec<(&'static str, String)>,
    value: Value,
}

/// Values of the counters at the last report.
#[derive(Debug, Default)]
struct Before(Option<BTreeMap<(&'static str, Labels), f64>>);

impl Before {
    /// Returns what has to be sent: the value of gauges, and the increase of counters. Increases
    /// before the first report are left out, since another server has already sent them.
    fn lines(&mut self, metrics: &Metrics, node: &str, leads: bool) -> Vec<Line> {
        let (before, mut now, mut lines) = (self.0.take(), BTreeMap::new(), Vec::new());
        for Metric { name, kind, scope, values, .. } in &metrics.0 {
            for (labels, value) in values {
                let value = match kind {
                    Kind::Gauge => *value,
                    Kind::Counter => {
                        let total = real(*value);
                        let key = (*name, labels.clone());
                        let last = before.as_ref().map(|before| before.get(&key).copied());
                        // A fraction of a second is sent when it has grown to a whole one.
                        let last = last.map_or(total, Option::unwrap_or_default);
                        let risen = (total - last).floor().max(0.0);
                        now.insert(key, (last + risen).min(total));
                        if risen < 1.0 {
                            continue;
                        }
                        Value::Real(risen)
                    }
                };
                let mut labels = labels.clone();
                match scope {
                    Scope::Cluster if !leads => continue,
                    Scope::Cluster => {}
                    Scope::Node => labels.push(("node", node.to_owned())),
                }
                let suffix = if *kind == Kind::Counter { "_total" } else { "" };
                lines.push(Line { name: format!("{name}{suffix}"), kind: *kind, labels, value });
            }
        }
        self.0 = Some(now);
        lines
    }
}

fn real(value: Value) -> f64 {
    match value {
        #[expect(clippy::cast_precision_loss, reason = "no count of runs has 53 bits")]
        Value::Whole(value) => value as f64,
        Value::Real(value) => value,
    }
}

/// Like [`report`], without the metrics of certificates and of the history.
pub async fn push(
    node: Client,
    counters: Arc<Counters>,
    (targets, has_dkron_names): (Vec<Target>, bool),
) {
    report(Observed::bare(node, counters), targets, has_dkron_names).await;
}

/// Sends the metrics of a node to all targets, for ever.
pub async fn report(observed: Observed, targets: Vec<Target>, has_dkron_names: bool) {
    let Observed { node, counters, resources, .. } = observed;
    let (mut before, targets) = (Before::default(), Arc::new(targets));
    let mut clock = interval(INTERVAL);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        clock.tick().await;
        let (Some(status), Some(members)) = (status(&node).await, members(&node).await) else {
            continue;
        };
        let reply = node.request(Request::Read(Consistency::Stale)).await;
        // An agent has no replicated state.
        let view = if let Reply::View(view) = reply { Some(view) } else { None };
        let sources = Sources {
            version: env!("CARGO_PKG_VERSION"),
            status: &status,
            members: &members,
            state: view.as_ref().map(|view| &view.state),
            counters: &counters,
            resources: &resources,
            has_dkron_names,
        };
        let metrics = Metrics::of(sources, Wall::from_micros(Utc::now().timestamp_micros()));
        let lines = before.lines(&metrics, status.name.as_str(), status.is_leader);
        let targets = Arc::clone(&targets);
        // This resolves names and writes to a socket, which both block.
        let sent = spawn_blocking(move || {
            for target in targets.iter() {
                if let Err(error) = send(target, &lines) {
                    tracing::warn!(addr = target.addr, %error, "cannot send metrics");
                }
            }
        });
        if sent.await.is_err() {
            return;
        }
    }
}

fn send(target: &Target, lines: &[Line]) -> Result<(), cadence::MetricError> {
    let sink = |socket| BufferedUdpMetricSink::from(&*target.addr, socket);
    let sink = match UdpSocket::bind("[::]:0").map_err(Into::into).and_then(sink) {
        Ok(sink) => sink,
        // The machine has no IPv6.
        Err(_) => sink(UdpSocket::bind("0.0.0.0:0")?)?,
    };
    let client = StatsdClient::from_sink("", sink);
    for line in lines {
        let name = match &target.dialect {
            Dialect::Tags(_) => line.name.clone(),
            Dialect::Words => {
                let words = line.labels.iter().map(|(_, value)| word(value));
                [line.name.clone()].into_iter().chain(words).collect::<Vec<_>>().join(".")
            }
        };
        // For StatsD, a signed number is a change of the gauge, not its value.
        let value = real(line.value).max(0.0);
        match line.kind {
            #[expect(clippy::cast_possible_truncation, reason = "a rise of whole numbers")]
            Kind::Counter => {
                tagged(client.count_with_tags(&name, value as i64), target, line).try_send()?;
            }
            Kind::Gauge => {
                tagged(client.gauge_with_tags(&name, value), target, line).try_send()?;
            }
        }
    }
    client.flush()
}

fn tagged<'m, 'c, T: cadence::Metric + From<String>>(
    mut metric: MetricBuilder<'m, 'c, T>,
    target: &'m Target,
    line: &'m Line,
) -> MetricBuilder<'m, 'c, T> {
    if let Dialect::Tags(own) = &target.dialect {
        for (key, value) in &line.labels {
            metric = metric.with_tag(key, value);
        }
        for (key, value) in own {
            metric = match key.is_empty() {
                true => metric.with_tag_value(value),
                false => metric.with_tag(key, value),
            };
        }
    }
    metric
}

/// Returns a value as a part of a name, without characters that have a meaning there.
fn word(value: &str) -> String {
    value.replace(['.', ':', '|', '@', '#', ' ', '\n'], "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metrics(ended: i64) -> Metrics {
        let metric = |name, kind, scope, labels: Labels, value| Metric {
            name,
            help: "",
            kind,
            scope,
            values: vec![(labels, Value::Whole(value))],
        };
        let job = vec![("job", "a.b".to_owned())];
        Metrics(vec![
            metric("cronclave.leads", Kind::Gauge, Scope::Node, Vec::new(), 1),
            metric("cronclave.job_ended_runs", Kind::Counter, Scope::Cluster, job, ended),
        ])
    }

    #[test]
    fn leader_sends_the_increase_since_the_last_sample() {
        let mut before = Before::default();
        let names = |lines: Vec<Line>| -> Vec<String> {
            lines.into_iter().map(|line| format!("{} {}", line.name, real(line.value))).collect()
        };
        assert_eq!(names(before.lines(&metrics(7), "s1", true)), ["cronclave.leads 1"]);
        assert_eq!(names(before.lines(&metrics(9), "s1", false)), ["cronclave.leads 1"]);
        let sent = names(before.lines(&metrics(12), "s1", true));
        assert_eq!(sent, ["cronclave.leads 1", "cronclave.job_ended_runs_total 3"]);
        assert_eq!(names(before.lines(&metrics(12), "s1", true)), ["cronclave.leads 1"]);
    }

    #[test]
    fn parts_of_seconds_add_up() {
        let mut before = Before::default();
        let sent = [0.5, 1.1, 1.7, 2.6].map(|total| {
            let mut metrics = metrics(0);
            metrics.0.truncate(1);
            metrics.0[0].kind = Kind::Counter;
            metrics.0[0].values[0].1 = Value::Real(total);
            before.lines(&metrics, "s1", true).iter().map(|line| real(line.value)).sum::<f64>()
        });
        assert_eq!(sent, [0.0, 0.0, 1.0, 1.0]);
    }

    #[test]
    fn each_dialect_has_its_own_form_of_labels() {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        server.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let addr = server.local_addr().unwrap().to_string();
        let mut before = Before::default();
        before.lines(&metrics(1), "s1", true);
        let lines = before.lines(&metrics(3), "s1", true);
        let received = |dialect| {
            send(&Target { addr: addr.clone(), dialect }, &lines).unwrap();
            let mut bytes = [0; 1_500];
            let len = server.recv(&mut bytes).unwrap();
            String::from_utf8_lossy(&bytes[..len]).trim().to_owned()
        };
        assert_eq!(
            received(Dialect::Words),
            "cronclave.leads.s1:1|g\ncronclave.job_ended_runs_total.a_b:2|c"
        );
        let own = vec![("env".to_owned(), "test".to_owned()), (String::new(), "cron".to_owned())];
        assert_eq!(
            received(Dialect::Tags(own)),
            "cronclave.leads:1|g|#node:s1,env:test,cron\n\
             cronclave.job_ended_runs_total:2|c|#job:a.b,env:test,cron"
        );
    }
}
