//! Compares with etcd, with minimal clients and with those of Go. They take turns on new clusters,
//! so that a machine whose speed varies treats both alike.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::SERVERS;
use crate::cluster::Cluster;
use crate::etcd::{self, Grpc, Members};
use crate::load::{self, BODY_LEN, Client, Http, Seen, WARM_UP};
use crate::sample::{Sample, Used};

/// How often each is measured. Odd, so that there is a median.
const ROUNDS: usize = 3;

/// What some clients saw, and the microseconds of CPU that all servers used meanwhile.
type Measured = (Seen, f64);

/// Which clients write, and where. Those of Go are the program of `benches/peers`.
#[derive(Clone, Copy)]
enum Kind<'a> {
    MinimalAtLeader,
    GoAtLeader(&'a Path),
    /// Each write goes to the next server.
    GoAtAll(&'a Path),
}

/// How clients write.
#[derive(Clone, Copy)]
struct Load<'a> {
    kind: Kind<'a>,
    clients: usize,
    length: Duration,
}

/// Prints the rates of writes, and their cost. `go` is the program of `benches/peers`.
pub(crate) fn compare(go: Option<&Path>, clients: &[usize], length: Duration) {
    let version = etcd::version().unwrap_or_else(|reason| panic!("{reason}"));
    println!(
        "\nwrites of {BODY_LEN} bytes, beside etcd {version}: medians of {ROUNDS} rounds of \
         {length:?}"
    );
    println!(
        "{:<20} {:<10} {:>9} {:>8} {:>8} {:>15} {:>15}",
        "clients", "servers", "writes/s", "refused", "p99 ms", "CPU us, servers", "CPU us, clients"
    );
    let mut kinds = vec![("minimal, leader", Kind::MinimalAtLeader)];
    if let Some(go) = go {
        kinds.extend([("Go, leader", Kind::GoAtLeader(go)), ("Go, all", Kind::GoAtAll(go))]);
    }
    for (name, kind) in kinds {
        for &clients in clients {
            let (load, mut all) = (Load { kind, clients, length }, [Vec::new(), Vec::new()]);
            for round in 0..ROUNDS {
                for peer in [round % 2, 1 - round % 2] {
                    all[peer].push(if peer == 0 { ours(load) } else { theirs(load) });
                }
            }
            let label = format!("{clients} {name}");
            for (peer, mut rounds) in ["Cronclave", "etcd"].into_iter().zip(all) {
                rounds.sort_by_key(|(seen, _)| seen.writes());
                let (seen, cpu) = &rounds[ROUNDS / 2];
                let (rate, refused, late) = (seen.rate(), seen.refused, seen.quantile(0.99));
                let [servers, own] = [*cpu, seen.cpu_micros].map(|it| it / seen.writes() as f64);
                println!(
                    "{label:<20} {peer:<10} {rate:>9.0} {refused:>8} {late:>8.1} \
                     {servers:>15.0} {own:>15.0}"
                );
            }
        }
    }
}

fn ours(load: Load<'_>) -> Measured {
    let cluster = Cluster::start(SERVERS, 0);
    let addr = |node: usize| SocketAddr::from((cluster.addr_of(node), 8080));
    let all: Vec<SocketAddr> = (0..SERVERS).map(addr).collect();
    let pids: Vec<u32> = (0..SERVERS).map(|node| cluster.pid(node)).collect();
    measure::<Http>("cronclave", addr(cluster.leader()), &all, &pids, load)
}

fn theirs(load: Load<'_>) -> Measured {
    let members = Members::start();
    measure::<Grpc>("etcd", members.leader(), &members.all(), &members.pids(), load)
}

fn measure<C: Client>(
    peer: &str,
    leader: SocketAddr,
    all: &[SocketAddr],
    pids: &[u32],
    load: Load<'_>,
) -> Measured {
    let sample = || -> Vec<Sample> { pids.iter().map(|pid| Sample::take(*pid, None)).collect() };
    let go = |program: &Path, addrs: &[SocketAddr]| {
        let addrs: Vec<String> = addrs.iter().map(ToString::to_string).collect();
        let mut command = Command::new(program);
        command.args(["-peer", peer, "-addr", &addrs.join(",")]);
        command.args(["-clients", &load.clients.to_string()]);
        command.args(["-warm-up", &format!("{WARM_UP:?}")]);
        command.args(["-length", &format!("{:?}", load.length)]);
        let child = command.stdout(Stdio::piped()).spawn().expect("the clients start");
        std::thread::sleep(WARM_UP);
        let before = sample();
        let output = child.wait_with_output().expect("the clients end");
        (seen_by_go(&output.stdout, load), before, sample())
    };
    let (seen, before, after) = match load.kind {
        Kind::MinimalAtLeader => {
            load::run::<C, _>(leader, load.clients, load.length, &mut 0, sample)
        }
        Kind::GoAtLeader(program) => go(program, &[leader]),
        Kind::GoAtAll(program) => go(program, all),
    };
    let used = before.into_iter().zip(after).map(|(a, b)| Used::between(a, b).cpu_micros_all());
    (seen, used.sum())
}

fn seen_by_go(output: &[u8], load: Load<'_>) -> Seen {
    let seen: Value = serde_json::from_slice(output).expect("the clients print JSON");
    let mut micros: Vec<u32> = serde_json::from_value(seen["micros"].clone()).expect("some write");
    micros.sort_unstable();
    Seen {
        clients: load.clients,
        seconds: load.length.as_secs_f64(),
        refused: seen["refused"].as_u64().expect("it is a number"),
        micros,
        cpu_micros: seen["cpu_micros"].as_f64().expect("it is a number"),
    }
}
