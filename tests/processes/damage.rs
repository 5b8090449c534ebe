//! Servers whose files have wrong bits repair themselves.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use redb::ReadableTable;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::{Value, json};

use crate::cluster::{Cluster, Role, wait};
use crate::lives::{data, id, job, replaced};
use crate::lost_files::{assert_has, exit_code, files, fill_history};

const FLAGS: [&str; 8] = [
    "--scrub-interval",
    "1s",
    "--snapshot-after",
    "64KiB",
    "--log-keep-size",
    "600KiB",
    "--log-segment-size",
    "1MiB",
];

fn flip(path: &Path, at: usize, bit: u8) -> std::io::Result<()> {
    let (file, mut byte) = (fs::File::options().read(true).write(true).open(path)?, [0]);
    file.read_exact_at(&mut byte, at as u64)?;
    file.write_all_at(&[byte[0] ^ (1 << bit)], at as u64)
}

/// Flips a bit in the used part of a random file. Returns `None` if that has none, or is gone.
fn flip_any(dir: &Path, rng: &mut StdRng) -> Option<(PathBuf, usize)> {
    let all =
        ["", "log", "snapshots", "history"].into_iter().flat_map(|it| fs::read_dir(dir.join(it)));
    let mut all: Vec<PathBuf> = all.flatten().flatten().map(|entry| entry.path()).collect();
    all.sort();
    let path = all.choose(rng)?;
    let bytes = fs::read(path).ok().filter(|it| !it.is_empty())?;
    let at = (0..10_000).map(|_| rng.random_range(0..bytes.len())).find(|at| bytes[*at] != 0)?;
    flip(path, at, rng.random_range(0..8)).ok().map(|()| (path.clone(), at))
}

fn metric(cluster: &Cluster, node: usize, name: &str) -> u64 {
    wait(name, || {
        let text = cluster.get(node, "/metrics")?.text;
        text.lines().find(|line| line.starts_with(name))?.rsplit(' ').next()?.parse::<f64>().ok()
    }) as u64
}

fn problems(cluster: &Cluster, node: usize) -> Option<String> {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_cronclave"))
        .args(["status", "--json", "--addr", &cluster.url(node, "")])
        .output()
        .ok()?;
    Some(serde_json::from_slice::<Value>(&output.stdout).ok()?.get("problems")?.to_string())
}

/// Waits until `node` has checked all its files, and the cluster can lose a server.
fn await_clean(cluster: &Cluster, node: usize) {
    let passes = || metric(cluster, node, "cronclave_scrub_passes_total");
    let enough = passes() + 2;
    wait("two checks of all files", || {
        // A check begins once a second, and each look renders all metrics.
        std::thread::sleep(Duration::from_millis(200));
        (passes() >= enough).then_some(())
    });
    await_tolerance(cluster);
}

fn await_tolerance(cluster: &Cluster) {
    let is_clean = |node| {
        cluster
            .get(node, "/v1")
            .is_some_and(|it| it.status == 200 && it.json()["raft"]["can_lose"] == "1")
    };
    wait("a clean status", || (0..3).all(is_clean).then_some(()));
}

fn read(cluster: &Cluster, node: usize, path: &str) -> Value {
    wait(path, || cluster.get(node, path).filter(|it| it.status == 200)).json()
}

const LOUD: &str = "/v1/jobs/loud/executions?output_size_limit=100&_end=100";

/// Damages a running or a stopped server, waits for its repair, kills another one, and compares the
/// answers of the two that are left.
pub(crate) fn flip_bits(rounds: usize, seed: u64) {
    let (rng, mut cluster) = (&mut StdRng::seed_from_u64(seed), Cluster::start_with(3, 0, &FLAGS));
    fill_history(&cluster);
    let (loud, mut tick) = (read(&cluster, 0, LOUD), job("tick"));
    (tick["schedule"], tick["tags"]) = (json!("@every 1s"), json!({ "dc": "dc1:1" }));
    cluster.put_job(0, &tick);
    for round in 0..rounds {
        let (victim, is_stopped) = (rng.random_range(0..3), round % 3 == 2);
        let (before, other) = (id(&cluster, victim), (victim + rng.random_range(1..3)) % 3);
        cluster.put_job(victim, &job(&format!("round-{round}")));
        if is_stopped {
            cluster.kill(victim);
        }
        let (path, at) = wait("a file", || flip_any(&data(&cluster, victim), rng));
        let what = format!("seed {seed}, round {round}, byte {at} of {}", path.display());
        if is_stopped {
            cluster.spawn(victim);
        }
        await_clean(&cluster, victim);
        let is_promised =
            path.ends_with("superblock") || path.extension().is_some_and(|it| it == "log");
        assert!(id(&cluster, victim) == before || (is_stopped && is_promised), "{what}");
        assert_eq!(metric(&cluster, victim, "cronclave_digests_differed_total"), 0, "{what}");

        cluster.kill(other);
        let left = [victim, 3 - victim - other];
        cluster.put_job(victim, &tick);
        for node in left {
            assert_eq!(read(&cluster, node, LOUD), loud, "{what}");
            let jobs = read(&cluster, node, "/v1/jobs?_end=1000");
            assert_eq!(jobs.as_array().map(Vec::len), Some(round + 3), "{what}");
        }
        for path in ["/v1/jobs?_end=1000", "/v1/jobs/tick/executions?_end=5000", "/v1/audit"] {
            // A run can end between two reads.
            wait(&format!("equal answers to {path}: {what}"), || {
                (read(&cluster, left[0], path) == read(&cluster, left[1], path)).then_some(())
            });
        }
        cluster.spawn(other);
        await_tolerance(&cluster);
    }
}

#[test]
fn flipped_bits_change_no_answer() {
    flip_bits(6, 1);
}

/// Damages each copy of the output of `marked-NUMBER` in the history of a stopped server.
fn spoil_output(cluster: &Cluster, node: usize, number: usize) {
    let path = data(cluster, node).join("history/history.redb");
    let bytes = fs::read(&path).expect("the file is ours");
    let mark = [b'A' + number as u8; 64];
    let pages = bytes.chunks(4_096).enumerate().filter(|(_, page)| page.starts_with(&mark));
    assert!(pages.filter(|(page, _)| flip(&path, page * 4_096, 5).is_ok()).count() > 0);
}

#[test]
fn histories_with_different_damage_are_merged_and_a_common_gap_is_reported() {
    let mut cluster = Cluster::start_with(3, 0, &FLAGS);
    let path = |number| format!("/v1/jobs/marked-{number}/executions");
    let marked = ["A", "B", "C"].iter().enumerate().map(|(number, letter)| {
        let mut marked = job(&format!("marked-{number}"));
        marked["executor_config"] =
            json!({ "shell": "true", "command": format!("printf %020000d 0 | tr 0 {letter}") });
        marked["tags"] = json!({ "dc": "dc1:1" });
        cluster.put_job(0, &marked);
        cluster.post(0, &format!("/v1/jobs/marked-{number}/run"), "");
        wait("its end", || {
            Some(read(&cluster, 0, &path(number))).filter(|it| it[0]["success"] == true)
        })
    });
    let marked: Vec<Value> = marked.collect();
    fill_history(&cluster);
    let ids = [0, 1, 2].map(|node| id(&cluster, node));
    for spoiled in [[0, 1, 2], [0, 0, 0]] {
        (0..3).for_each(|node| cluster.kill(node));
        (0..3).for_each(|node| spoil_output(&cluster, node, spoiled[node]));
        assert_eq!(exit_code("log verify", &data(&cluster, 0)), Some(3));
        (0..3).for_each(|node| cluster.spawn(node));
        let is_lost = spoiled == [0; 3];
        for node in 0..3 {
            let first = if is_lost { json!([]) } else { marked[0].clone() };
            assert_eq!(read(&cluster, node, &path(0)), first);
            (1..3)
                .for_each(|number| assert_eq!(read(&cluster, node, &path(number)), marked[number]));
        }
        await_tolerance(&cluster);
        assert_eq!(wait("a status", || problems(&cluster, 0)).contains("history_lost"), is_lost);
    }
    assert_eq!([0, 1, 2].map(|node| id(&cluster, node)), ids);
    cluster.post(0, "/v1/jobs/marked-0/run", "");
    wait("a new run", || (read(&cluster, 1, &path(0))[0]["success"] == true).then_some(()));

    // A new server does not make the others wait for an absent voter again, which takes 30 s.
    cluster.kill(2);
    let (new, join) = (cluster.add("s3", Role::Server), cluster.addr_of(0).to_string());
    cluster.nodes[new]
        .args
        .extend(FLAGS.into_iter().chain(["--retry-join", &join]).map(String::from));
    cluster.spawn(new);
    wait("its state", || cluster.get(new, "/v1/jobs/marked-1?stale").filter(|it| it.status == 200));
    // The others look for new sources twice a second.
    std::thread::sleep(Duration::from_secs(1));
    let begun = Instant::now();
    assert_eq!(read(&cluster, 0, &path(1)), marked[1]);
    assert!(begun.elapsed() < Duration::from_secs(8), "{:?}", begun.elapsed());
}

#[test]
fn two_of_three_servers_fetch_their_snapshots_without_a_leader() {
    let mut cluster = Cluster::start_with(3, 0, &FLAGS);
    fill_history(&cluster);
    let loud = read(&cluster, 0, LOUD);
    for node in [1, 2] {
        cluster.kill(node);
        fs::remove_dir_all(data(&cluster, node).join("snapshots")).expect("the directory is ours");
    }
    [1, 2].into_iter().for_each(|node| cluster.spawn(node));
    await_tolerance(&cluster);
    for node in [1, 2] {
        assert_eq!(read(&cluster, node, LOUD), loud);
        assert!(
            replaced(&cluster, node).is_empty() && cluster.log(node).contains("fetched a snapshot")
        );
    }
}

#[test]
fn a_file_that_cannot_be_checked_is_a_problem_until_it_can() {
    let cluster = Cluster::start_with(1, 0, &FLAGS);
    (0..2).for_each(|_| cluster.put_job(0, &crate::load::job("large", &"x".repeat(40_000))));
    let snapshots = data(&cluster, 0).join("snapshots");
    wait("a snapshot", || files(&snapshots, "snap").pop());
    // A second one may follow at once.
    let enough = metric(&cluster, 0, "cronclave_scrub_passes_total") + 3;
    wait("three checks of all files", || {
        std::thread::sleep(Duration::from_millis(200));
        (metric(&cluster, 0, "cronclave_scrub_passes_total") >= enough).then_some(())
    });
    let snapshot = files(&snapshots, "snap").into_iter().max().expect("one stays");
    // Not even root can read a directory as a file.
    let other = data(&cluster, 0).join("other");
    fs::create_dir(&other).expect("the directory is ours");
    for is_unreadable in [true, false] {
        renameat_with(CWD, &snapshot, CWD, &other, RenameFlags::EXCHANGE).expect("both are ours");
        let is_right = |it: &String| it.contains("storage_unchecked") == is_unreadable;
        wait("the status", || problems(&cluster, 0).filter(is_right));
    }
}

#[test]
fn data_that_all_servers_have_set_aside_comes_back_with_one_command() {
    let mut cluster = Cluster::start(3, 0);
    cluster.put_job(0, &job("acknowledged"));
    (0..3).for_each(|node| cluster.kill(node));
    let [dirs, kept] =
        [data as fn(&Cluster, usize) -> PathBuf, |it, node| it.path(&format!("kept-{node}"))]
            .map(|path| [0, 1, 2].map(|node| path(&cluster, node)));
    for node in 0..3 {
        fs::rename(dirs[node].join("superblock"), &kept[node]).expect("the file is ours");
        cluster.spawn(node);
        wait("the advice", || problems(&cluster, node).filter(|it| it.contains("replaced-*")));
        cluster.kill(node);
        let restore = format!("log restore --yes {}", cluster.nodes[node].name);
        assert_eq!([(); 2].map(|()| exit_code(&restore, &dirs[node])), [Some(0), Some(1)]);
        fs::rename(&kept[node], dirs[node].join("superblock")).expect("the file is ours");
    }
    (0..3).for_each(|node| cluster.spawn(node));
    assert_has(&cluster, 2, "acknowledged");
}

/// Replaces each `original` in `bytes`.
fn forge(bytes: &mut [u8]) {
    for at in 0..bytes.len() {
        if bytes[at..].starts_with(b"original") {
            bytes[at..][..8].copy_from_slice(b"ordinary");
        }
    }
}

fn forge_audit_log(dir: &Path) -> Result<(), redb::Error> {
    let db = redb::Database::open(dir.join("history/history.redb"))?;
    let change = db.begin_write()?;
    let mut table = change.open_table(redb::TableDefinition::<(u64, u32), &[u8]>::new("deeds"))?;
    let all: Vec<_> =
        table.iter()?.flatten().map(|it| (it.0.value(), it.1.value().to_vec())).collect();
    for (key, mut value) in all {
        forge(&mut value);
        let sum = crc32c::crc32c(&value[4..]);
        value[..4].copy_from_slice(&sum.to_le_bytes());
        table.insert(key, &*value)?;
    }
    drop(table);
    Ok(change.commit()?)
}

fn forge_snapshot(path: &Path) -> std::io::Result<()> {
    let mut bytes = fs::read(path)?;
    forge(&mut bytes);
    for (at, covered) in [(12, 80..bytes.len()), (76, 0..76)] {
        let sum = crc32c::crc32c(&bytes[covered]);
        bytes[at..][..4].copy_from_slice(&sum.to_le_bytes());
    }
    fs::write(path, bytes)
}

#[test]
fn wrong_data_with_right_checksums_is_found_by_comparison() {
    let mut cluster = Cluster::start_with(3, 0, &FLAGS);
    let mut marked = job("marked");
    for command in ["echo original", "echo original again"] {
        marked["executor_config"]["command"] = json!(command);
        cluster.put_job(0, &marked);
    }
    fill_history(&cluster);
    let (before, dir) = (id(&cluster, 1), data(&cluster, 1));
    for (path, is_state) in [("/v1/jobs/marked/versions", false), ("/v1/jobs", true)] {
        cluster.kill(1);
        match is_state {
            true => files(&dir.join("snapshots"), "snap")
                .iter()
                .for_each(|it| forge_snapshot(it).unwrap()),
            false => forge_audit_log(&dir).unwrap(),
        }
        assert_eq!(exit_code("log verify", &dir), Some(0));

        cluster.spawn(1);
        wait("the repair", || {
            cluster.put_job(0, &job("other"));
            (!read(&cluster, 1, path).to_string().contains("ordinary")).then_some(())
        });
        await_tolerance(&cluster);
        assert!(metric(&cluster, 0, "cronclave_digests_differed_total") > 0);
        wait("the count", || {
            (metric(&cluster, 1, "cronclave_damage_found_total") > 0).then_some(())
        });
        assert_eq!(id(&cluster, 1) != before, is_state);
    }
}

#[test]
fn a_server_with_a_damaged_synced_entry_rejoins_by_itself() {
    let mut cluster = Cluster::start(3, 0);
    cluster.put_job(1, &job("acknowledged"));
    let before = id(&cluster, 1);
    cluster.kill(1);
    flip(&files(&data(&cluster, 1).join("log"), "log")[0], 100, 6).expect("the file is ours");
    cluster.spawn(1);
    await_tolerance(&cluster);
    assert_has(&cluster, 1, "acknowledged");
    assert_ne!(id(&cluster, 1), before);
}
