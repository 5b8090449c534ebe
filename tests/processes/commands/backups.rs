//! Backups in a directory, as scripts and lower roles make them.

use std::fs;

use serde_json::{Value, json};

use super::Shell;
use crate::cluster::Cluster;

#[test]
fn backup_prints_json_and_only_an_admin_deletes_older_ones() {
    let cluster = Cluster::start(1, 0);
    let (shell, dir) = (Shell { addr: cluster.url(0, "") }, cluster.path("backups"));
    let admin = shell.say(&["token", "create", "ada", "--role", "admin"]).trim().to_owned();
    let token =
        |name, role| shell.say(&["token", "create", name, "--role", role, "--token", &admin]);
    let editor = token("bob", "editor").trim().to_owned();
    let backup = ["backup", "--dir", dir.to_str().unwrap(), "--keep", "1", "--history", "--json"];

    let said = shell.say(&[&backup[..], &["--token", &admin]].concat());
    let said: Value = serde_json::from_str(&said).unwrap();
    let file = said["file"].as_str().unwrap();
    let len = fs::metadata(file).unwrap().len();
    assert_eq!(said, json!({ "file": file, "bytes": len, "missing": [], "deleted": 0 }));

    // Another entry gives the next backup another name within the same second.
    token("eve", "viewer");
    let refusal = shell.fail(&[&backup[..], &["--token", &editor]].concat(), 1);
    assert!(refusal.contains("--keep needs the role admin"), "{refusal}");
    assert_eq!((fs::read_dir(&dir).unwrap().count(), fs::exists(file).unwrap()), (2, true));
}
