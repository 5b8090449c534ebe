//! Wall clocks of nodes that a test sets, with `clock.c`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::process::Command;

use crate::cluster::Cluster;

/// Gives a node the cluster's adjustable clock from its next start on, and the syncs of `hang.c`.
pub(super) fn install(cluster: &mut Cluster, node: usize) {
    let [library, file] = ["clock.so", "clock"].map(|name| cluster.path(name));
    if !library.exists() {
        let mut compiler = Command::new("cc");
        compiler.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests"));
        compiler.args(["-shared", "-fPIC", "processes/keys/clock.c", "half-broken/hang.c"]);
        assert!(
            compiler
                .args(["-ldl", "-o"])
                .arg(&library)
                .status()
                .expect("Rust links with cc")
                .success()
        );
        fs::write(&file, [0; 8]).expect("the directory is ours");
    }
    let variables = [("LD_PRELOAD", library.into()), ("CLOCK_FILE", file.into())];
    cluster.nodes[node].variables.extend(variables);
}

pub(super) fn set_ahead(cluster: &Cluster, seconds: i64) {
    let clock = File::options().write(true).open(cluster.path("clock"));
    clock.and_then(|it| it.write_all_at(&seconds.to_ne_bytes(), 0)).expect("the file is ours");
}
