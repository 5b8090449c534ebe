//! Whether memory, disk and the cost of a run stay level: HTTP jobs, and commands with much output,
//! through restarts and the catch-up of a new server.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use rand::distr::{Alphanumeric, SampleString as _};

use super::callbacks::{SERVERS, Setup, sleep_until};
use super::cluster::{poll, wait};
use super::jobs;
use super::sample::Used;

/// The number of jobs that print [`OUTPUT_LEN`] bytes each second.
const COMMANDS: usize = 5;
const OUTPUT_LEN: usize = 200_000;
/// The number of equal parts of the time, each of which gives one line.
const LINES: u32 = 10;
/// How long a server may take to catch up.
const PATIENCE: Duration = Duration::from_secs(600);

/// Runs `rate` HTTP jobs each second, and the commands, for `seconds`.
pub(crate) fn measure(rate: usize, seconds: i64, history_mib: u64, program: Option<&Path>) {
    let mut setup = Setup::start(program, history_mib);
    let text = setup.cluster.path("output");
    fs::write(&text, Alphanumeric.sample_string(&mut rand::rng(), OUTPUT_LEN))
        .expect("there is room");
    for number in 0..COMMANDS {
        let mut job = jobs::running(&format!("command-{number}"), "* * * * * *");
        job["executor_config"]["command"] = format!("cat {}", text.display()).into();
        setup.cluster.put_job(0, &job);
    }
    sleep_until(setup.save(rate, |_| seconds + 86_400));
    println!(
        "\n{rate} HTTP jobs and {COMMANDS} commands with {OUTPUT_LEN} bytes of output each second, \
         history of {history_mib} MiB; costs are of all servers, sizes of the largest"
    );
    for line in 1..=LINES {
        print_line(&setup, Duration::from_secs(seconds.unsigned_abs()) / LINES);
        if line % 3 == 0 {
            restart_leader(&mut setup, line == 6);
        }
    }
}

fn runs(setup: &Setup) -> u64 {
    let successes = |number| {
        let job = || setup.cluster.get(0, &format!("/v1/jobs/command-{number}"));
        wait("a job", || job()?.json()["success_count"].as_u64())
    };
    (0..COMMANDS).map(successes).sum::<u64>() + setup.receiver.count() as u64
}

fn print_line(setup: &Setup, length: Duration) {
    let (first, before, begun) = (runs(setup), setup.samples(), Instant::now());
    thread::sleep(length);
    let runs = (runs(setup) - first) as f64;
    let used: Vec<Used> =
        before.into_iter().zip(setup.samples()).map(|(a, b)| Used::between(a, b)).collect();
    let [log, history, snapshots] = ["log", "history", "snapshots"].map(|part| {
        let dirs = setup.cluster.nodes.iter().map(|node| node.dir.join("data").join(part));
        dirs.map(|dir| allocated(&dir) >> 20).max().unwrap_or(0)
    });
    println!(
        "{:>6.0} runs/s, each {:.0} us of CPU and {:.0} bytes written; MiB: memory at most {}, \
         log {log}, history {history}, snapshots {snapshots}",
        runs / begun.elapsed().as_secs_f64(),
        used.iter().map(Used::cpu_micros_all).sum::<f64>() / runs,
        used.iter().map(Used::device_bytes).sum::<u64>() as f64 / runs,
        setup.peak_mib(),
    );
}

/// Returns the bytes that the files in `dir` take on the disk.
fn allocated(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|it| it.blocks() * 512).sum()
}

fn restart_leader(Setup { cluster, .. }: &mut Setup, loses_disk: bool) {
    let (node, begun) = (cluster.leader(), Instant::now());
    cluster.kill(node);
    if loses_disk {
        fs::remove_dir_all(cluster.nodes[node].dir.join("data")).expect("the directory is ours");
    }
    cluster.spawn(node);
    // Samples are compared by their position, so all supervisors have to be there.
    let is_back = || {
        cluster.get(node, "/v1/jobs/command-0").filter(|it| it.status == 200)?;
        cluster.supervisors(node).pop()
    };
    poll(PATIENCE, is_back).expect("the server catches up");
    cluster.settle(SERVERS, 0);
    let disk = if loses_disk { "an empty" } else { "its" };
    println!("the leader was killed, and is back with {disk} disk after {:.1?}", begun.elapsed());
}
