//! `GET /debug/vars`: counters, memory and command line of this server, in the format of Go's
//! package `expvar`.

use axum::http::StatusCode;
use axum::response::Response;
use procfs::process::Process;
use serde_json::{Value, json};

use crate::ApiCall;

/// Flags whose values are shown. Those of others can be keys, passwords or addresses of webhooks.
const PUBLIC_FLAGS: [&str; 9] = [
    "--advertise-addr",
    "--bind-addr",
    "--bootstrap-expect",
    "--config",
    "--data-dir",
    "--http-addr",
    "--log-level",
    "--node-name",
    "--tag",
];

pub(crate) async fn show(asked: ApiCall) -> Response {
    let mut vars = json!(*asked.api.config.counters);
    let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    vars["cmdline"] = json!(without_secrets(&words.collect::<Vec<_>>()));
    vars["memstats"] = memory();
    asked.answer(StatusCode::OK, &vars)
}

/// Returns the fields of Go's `MemStats` that have a meaning without a garbage collector.
fn memory() -> Value {
    let Ok(status) = Process::myself().and_then(|process| process.status()) else {
        return json!({});
    };
    let [heap, all] = [status.rssanon, status.vmrss].map(|kib| kib.unwrap_or(0) * 1_024);
    json!({ "Alloc": heap, "HeapAlloc": heap, "HeapInuse": heap, "HeapSys": heap, "Sys": all })
}

/// Replaces the values of all but the [`PUBLIC_FLAGS`] in a command line.
fn without_secrets(words: &[String]) -> Vec<String> {
    let is_public = |flag: &str| PUBLIC_FLAGS.contains(&flag);
    let show = |(at, word): (usize, &String)| match (word.starts_with("--"), word.split_once('=')) {
        (true, Some((flag, _))) if !is_public(flag) => format!("{flag}=***"),
        // The first two words are the program and its command.
        (false, _) if at >= 2 && !is_public(&words[at - 1]) => "***".to_owned(),
        _ => word.clone(),
    };
    words.iter().enumerate().map(show).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_shows_no_secret() {
        let line = "c agent --server --encrypt a2V5== --tag a=b --mail-password=x --node-name=n";
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let shown = "c agent --server --encrypt *** --tag a=b --mail-password=*** --node-name=n";
        assert_eq!(without_secrets(&words).join(" "), shown);
    }
}
