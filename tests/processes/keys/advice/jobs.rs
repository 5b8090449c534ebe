//! Advice about runs, notifications and the history.

use std::sync::atomic::Ordering;

use super::*;
use crate::keys::clock;
use crate::notify::Receiver;

#[test]
fn late_and_missed_runs_are_explained_and_dropped() {
    let mut cluster = prepare(1, &[]);
    (0..2).for_each(|node| clock::install(&mut cluster, node));
    let cluster = &start(cluster);
    let job = |name, node, grace| {
        let more = json!({ "schedule": "@every 1s", "tags": { "name": node },
                           "misfire_grace": grace });
        save(cluster, name, "sleep 1", more);
    };
    job("late", "absent", "1h");
    job("missed", "absent", "1s");
    job("slow", "a0", "1h");
    assert_has(&follow(cluster, 0, &remedy(cluster, "runs_missed"), "job history"), "absent");
    clock::set_ahead(cluster, 200);
    assert_has(&follow(cluster, 0, &remedy(cluster, "runs_late"), "job explain"), "absent");
    follow(cluster, 0, &remedy(cluster, "catching_up"), "misfire");
    ["late", "missed"].into_iter().for_each(|name| job(name, "a0", "1h"));
    assert_well(cluster);
}

#[test]
fn receiver_node_and_history_are_repaired() {
    let (cluster, receiver) = (&start(prepare(1, &["--history-bytes=1MiB"])), Receiver::start());
    let rule = format!("notify set ops --by webhook --to {} --gap 0s", receiver.url);
    run(cluster, 0, &rule).unwrap();
    run(cluster, 0, "pause --job tick").unwrap();
    let mount = cluster.path("mount");
    let more = json!({ "tags": { "dc": "dc1:1" }, "prefer": { "name": "a0" },
                       "executor_config": { "command": "true", "cwd": mount } });
    fs::create_dir(&mount).unwrap();
    for name in ["x", "y", "z"] {
        save(cluster, name, "", more.clone());
        run(cluster, 0, &format!("job run {name} --wait 20s")).unwrap();
    }
    fs::remove_dir(&mount).unwrap();
    for name in ["x", "y", "z"] {
        run(cluster, 0, &format!("job run {name} --wait 20s")).unwrap_err();
    }
    fs::create_dir(&mount).unwrap();
    follow(cluster, 0, &remedy(cluster, "node_avoided"), "node resume");
    run(cluster, 0, "resume --job tick").unwrap();

    assert_has(&remedy(cluster, "notifications_fail"), "cronclave notify list");
    assert_has(&run(cluster, 0, "notify list").unwrap(), "503");
    receiver.listens.store(true, Ordering::Relaxed);
    run(cluster, 0, "notify test ops").unwrap();

    save(cluster, "loud", "head -c 30000 /dev/urandom | base64", json!({}));
    (0..40).for_each(|_| drop(run(cluster, 0, "job run loud --wait 20s")));
    assert_has(&remedy(cluster, "history_full"), "raise history-bytes");
    run(cluster, 0, "job clear-history loud").unwrap();
    assert_well(cluster);
}

#[test]
fn crowded_job_is_cancelled_and_a_wrong_mail_address_is_corrected() {
    let mut cluster = prepare(1, &[]);
    let host = format!("--mail-host={}", cluster.addr_of(0));
    cluster.nodes[0].args.extend([host, "--mail-port=2525".to_owned()]);
    let cluster = &start(cluster);
    run(cluster, 0, "limit set db 0").unwrap();
    let items = json!({ "name": "a", "command": ":", "metadata": { "db": "a" },
                        "for_each": Vec::from_iter(0..1_000), "at_once": 1_000 });
    cluster.put_job(0, &json!({ "name": "many", "schedule": "@manually", "steps": [items] }));
    (0..9).for_each(|_| drop(run(cluster, 0, "job run many").unwrap()));
    assert_has(&follow(cluster, 0, &remedy(cluster, "limit_reached"), "job explain"), "db");
    let rows: Vec<Value> =
        serde_json::from_str(&run(cluster, 0, "running --json").unwrap()).unwrap();
    for row in rows.iter().filter(|it| it["job_name"] == "many") {
        run(cluster, 0, &format!("job cancel many {}", row["id"].as_str().unwrap())).unwrap();
    }
    assert_well(cluster);

    let mail = |address| {
        save(cluster, "mailed", ":", json!({ "owner_email": address }));
        run(cluster, 0, "job run mailed --wait 20s").unwrap();
    };
    mail("no address");
    assert_has(&remedy(cluster, "notifications_dropped"), "owner_email");
    // This one is kept for the mail server, which does not run.
    mail("ada@a.test");
    remedy(cluster, "notifications_fail");
    assert_has(&json!(problems(cluster, 0)).to_string(), "has dropped 1 in all");
}
