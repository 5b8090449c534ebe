//! A server fetches its history over a link of 20 Mbit/s that breaks.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fs, io, thread};

use serde_json::json;

use crate::cluster::{Cluster, assert_every_second, lines, ticking, wait};
use crate::lives::{data, job};
use crate::lost_files::{await_history, files};

const BYTES_PER_SECOND: f64 = 2_500_000.0;
const RELAY_PORT: u16 = 6869;

/// The number of runs in the history, and the size of their output.
const RUNS: usize = 60;
const HISTORY_LEN: u64 = RUNS as u64 * 250_000;

/// Relays the sessions between the servers, each at the rate of the link.
#[derive(Default)]
struct Link {
    bytes: AtomicU64,
    is_narrow: AtomicBool,
    sockets: Mutex<Vec<TcpStream>>,
}

impl Link {
    fn listen(self: &Arc<Self>, addr: Ipv4Addr) {
        let listener = TcpListener::bind((addr, RELAY_PORT)).expect("the address is ours");
        let link = Arc::clone(self);
        thread::spawn(move || {
            listener.incoming().flatten().for_each(|it| drop(link.join(&it, addr)))
        });
    }

    fn join(self: &Arc<Self>, near: &TcpStream, addr: Ipv4Addr) -> io::Result<()> {
        let far = TcpStream::connect((addr, 6868))?;
        for (from, to) in [(near, &far), (&far, near)] {
            let (link, mut from, mut to) = (Arc::clone(self), from.try_clone()?, to.try_clone()?);
            to.set_nodelay(true)?;
            self.sockets().push(from.try_clone()?);
            thread::spawn(move || {
                drop(link.carry(&mut from, &mut to));
                to.shutdown(Shutdown::Both)
            });
        }
        Ok(())
    }

    fn carry(&self, from: &mut TcpStream, to: &mut TcpStream) -> io::Result<()> {
        let mut buffer = [0; 16 << 10];
        while let len @ 1.. = from.read(&mut buffer)? {
            if self.is_narrow.load(Ordering::Relaxed) {
                thread::sleep(Duration::from_secs_f64(len as f64 / BYTES_PER_SECOND));
                self.bytes.fetch_add(len as u64, Ordering::Relaxed);
            }
            to.write_all(&buffer[..len])?;
        }
        Ok(())
    }

    fn sockets(&self) -> MutexGuard<'_, Vec<TcpStream>> {
        self.sockets.lock().expect("no thread has panicked")
    }

    fn carried(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    fn cut(&self) {
        self.sockets().drain(..).for_each(|it| drop(it.shutdown(Shutdown::Both)));
    }
}

/// Fills the histories, until the log has lost its beginning and snapshots have no copy of them.
fn fill(cluster: &Cluster) {
    let mut loud = job("loud");
    loud["executor_config"]["command"] = json!("printf %0250000d 1");
    loud["tags"] = json!({ "dc": "dc1:1" });
    cluster.put_job(0, &loud);
    for runs in 1..=RUNS {
        cluster.post(0, "/v1/jobs/loud/run", "");
        (0..3).for_each(|node| await_history(cluster, node, runs));
    }
}

pub(crate) fn repair_a_history() {
    let port = RELAY_PORT.to_string();
    let flags =
        ["--advertise-rpc-port", &port, "--snapshot-after", "64KiB", "--log-keep-size", "1MiB"];
    let (mut cluster, link) = (Cluster::prepare(3, 0, &flags), Arc::new(Link::default()));
    for node in 0..3 {
        link.listen(cluster.addr_of(node));
        cluster.nodes[node].args.extend(["--tag".into(), format!("number={node}")]);
        cluster.spawn(node);
    }
    cluster.settle(3, 0);
    fill(&cluster);
    let ticks = cluster.path("ticks");
    cluster.put_job(0, &ticking("tick", &ticks, ("number", "0")));
    cluster.kill(2);
    fs::remove_dir_all(data(&cluster, 2).join("history")).expect("the directory is ours");
    let snapshots = files(&data(&cluster, 2).join("snapshots"), "snap");
    assert!(snapshots.iter().all(|it| fs::metadata(it).is_ok_and(|it| it.len() < 1 << 20)));

    link.is_narrow.store(true, Ordering::Relaxed);
    cluster.spawn(2);
    for third in [1, 2] {
        wait("a third of the history", || (link.carried() > third * HISTORY_LEN / 3).then_some(()));
        link.cut();
    }
    await_history(&cluster, 2, RUNS);
    let (carried, dues) = (link.carried(), lines(&ticks));
    assert!((HISTORY_LEN..HISTORY_LEN * 5 / 4).contains(&carried), "{carried} bytes were sent");
    assert!(dues.len() >= 5, "{dues:?}");
    assert_every_second(&dues);
    for path in ["/v1/jobs/loud/executions?_end=100", "/v1/jobs/tick/executions?_end=1000"] {
        // A run can end between two reads.
        wait("equal histories", || {
            let [repaired, other] = [2, 1].map(|node| cluster.get(node, path).map(|it| it.text));
            (repaired? == other?).then_some(())
        });
    }
}
