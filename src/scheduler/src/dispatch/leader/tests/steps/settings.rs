//! Tests of the dates and images that the leader sends to nodes.

use super::*;

#[test]
fn dates_of_a_run_stay_in_the_time_zone_with_which_it_began() {
    let reference = "${run:time|offset=-6mo}";
    let job = |zone: &str| {
        let config = json!({ "command": format!("echo {reference}") });
        let second = json!({ "name": "b", "parents": "a", "executor_config": config });
        json!({ "timezone": zone, "steps": [{ "name": "a" }, second] })
    };
    let mut cluster = Cluster::new(job("Europe/Vienna"));
    cluster.ask(&json!({ "for": "2026-12-01" }));
    cluster.put(job("Asia/Tokyo"));
    cluster.succeed("a");
    assert_eq!(cluster.order("b").0.run.values[reference], "2026-06-01T00:00:00+02:00");
}

#[test]
fn older_nodes_get_no_settings_that_they_would_misread() {
    for value in ["1,2", "${run:date|utc}"] {
        for tag in ["1", "1:1"] {
            let mut cluster = Cluster::new(json!({ "env": { "A": value }, "tags": { "dc": tag } }));
            cluster.bench.nodes[..2].iter_mut().for_each(|node| node.level = Level::STEPS);
            cluster.run();
            assert_eq!((&*cluster.active(), &*cluster.order("job").1), ("job", "c"));
        }
    }
}

#[test]
fn node_gets_the_image_only_with_a_valid_tag() {
    let mut cluster = Cluster::new(json!({
        "executor": "docker", "image": "app:${param:v}", "params": { "v": "1.2" },
        "tags": { "dc": "1:1" },
    }));
    let run = cluster.ask(&json!({ "params": { "v": "5000/other" } })).first;
    assert!(cluster.row(run).reason.starts_with("the tag \"5000/other\" of the image is not"));
    cluster.run();
    assert_eq!(cluster.order("job").0.config["image"], "app:1.2");
}
