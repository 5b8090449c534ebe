//! Every input that a fuzzer has kept, through the body that it was kept for. A file that fails
//! is a bug that was found once: give it a name that says what it was, and keep it.

#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "a failed replay names its file")]

use std::fs;
use std::path::{Path, PathBuf};

use cronclave::fuzzing::{log, node_inputs, schedule, wire};
use cronclave_consensus::simulator::fuzzing;

/// Replays the corpus of `target`; it holds at least `least` files.
fn replay(target: &str, least: usize, body: fn(&[u8])) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(target);
    let entries = fs::read_dir(&dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(files.len() >= least, "{} holds only {} files", dir.display(), files.len());
    for file in files {
        // The name of the file comes before the panic that it may cause.
        println!("replaying {}", file.display());
        body(&fs::read(&file).unwrap());
    }
}

#[test]
fn no_kept_fate_of_a_cluster_breaks_a_rule() {
    replay("cluster", 20, |input| fuzzing::fuzz_cluster(input, |_| ()));
}

#[test]
#[cfg(feature = "server")]
fn no_kept_fault_of_a_disk_loses_data() {
    replay("storage", 4, cronclave_disk::fuzzing::storage);
}

#[test]
fn mutations_keep_the_steps_of_a_cluster_whole() {
    let mut input = Vec::new();
    for seed in 0..1_000 {
        fuzzing::mutate(&mut input, seed);
        assert_eq!((input.len() - fuzzing::SETUP_LEN) % fuzzing::STEP_LEN, 0);
    }
}

#[test]
fn no_kept_input_halts_a_node() {
    replay("node_inputs", 8, node_inputs::fuzz_node_inputs);
}

#[test]
fn no_kept_stream_unwinds_the_reader_of_frames() {
    replay("wire_decode", 4, wire::fuzz_wire_frames);
}

#[cfg(feature = "server")]
#[test]
fn no_kept_stranger_is_let_in() {
    replay("stranger", 4, cronclave::shell::trust::fuzz_stranger);
}

#[test]
fn no_kept_disk_unwinds_recovery_or_loses_what_was_synced() {
    replay("log_recover", 4, log::fuzz_log_recover);
}

#[test]
fn no_kept_text_unwinds_a_schedule() {
    replay("schedule_parse", 8, schedule::fuzz_schedule);
}

#[cfg(feature = "server")]
#[test]
fn no_kept_file_is_imported_as_an_invalid_job() {
    replay("imports", 4, cronclave::cli::fuzzing::fuzz_imports);
}

#[cfg(feature = "server")]
#[test]
fn no_kept_job_changes_on_its_way_through_yaml() {
    replay("job_yaml", 4, cronclave::cli::fuzzing::fuzz_job_yaml);
}

#[cfg(feature = "server")]
#[test]
fn no_kept_template_unwinds() {
    replay("templates", 4, cronclave::shell::notify::fuzz_template);
}

#[cfg(feature = "server")]
#[test]
fn no_kept_request_gets_more_than_its_join_token_allows() {
    replay("join", 4, cronclave::shell::trust::fuzz_join);
}

#[cfg(feature = "server")]
#[test]
fn no_kept_changes_of_tokens_admit_a_wrong_caller() {
    replay("access", 4, cronclave::shell::http_auth::fuzz_access);
}
