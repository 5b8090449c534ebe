//! Removes secrets from the command line of the agent: [`hide`], [`check`].
//!
//! Every account can read `/proc/PID/cmdline`, and Landlock cannot close one file of `/proc`. The
//! kernel reads the arguments from the memory of the process, so they are overwritten there.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::OnceLock;

use procfs::process::Process;

/// Shorter values are hidden, but not searched for, since any command line may contain them.
const SEARCHED_LEN_MIN: usize = 8;

/// Number of parents of the agent whose command lines are searched.
const PARENTS_MAX: usize = 32;

/// The flags that had a secret, with their values.
static SECRETS: OnceLock<Vec<(String, String)>> = OnceLock::new();

/// Overwrites the values of the flags for which `is_secret` holds. Only the first call counts.
pub(super) fn hide(is_secret: impl Fn(&str, &str) -> bool) {
    SECRETS.get_or_init(|| {
        let words: Vec<Vec<u8>> = std::env::args_os().map(|it| it.into_encoded_bytes()).collect();
        let (mut secrets, mut end) = (Vec::new(), 0);
        for (at, word) in words.iter().enumerate() {
            end += word.len();
            let (text, before) = (String::from_utf8_lossy(word), &words[at.saturating_sub(1)]);
            let before = String::from_utf8_lossy(before);
            let joined = text.strip_prefix("--").and_then(|text| text.split_once('='));
            let found = joined.or_else(|| Some((before.strip_prefix("--")?, &*text)));
            if let Some((flag, value)) = found.filter(|(flag, value)| is_secret(flag, value)) {
                let len = value.len().min(word.len());
                if let Err(error) = overwrite(end - len, len) {
                    tracing::warn!(flag, %error, "the list of processes shows a secret setting");
                }
                secrets.push((flag.to_owned(), value.to_owned()));
            }
            end += 1;
        }
        secrets
    });
}

fn overwrite(offset: usize, len: usize) -> io::Result<()> {
    let stat = Process::myself().and_then(|agent| agent.stat()).map_err(io::Error::other)?;
    let shown = fs::read("/proc/self/cmdline")?;
    let words = std::env::args_os().flat_map(|it| it.into_encoded_bytes().into_iter().chain([0]));
    // They differ under an emulator, or if the program was started through the dynamic linker.
    let start = stat.arg_start.filter(|start| *start != 0 && words.eq(shown));
    let start = start.ok_or_else(|| io::Error::other("the place of the arguments is unknown"))?;
    let memory = OpenOptions::new().write(true).open("/proc/self/mem")?;
    memory.write_all_at(&vec![b'*'; len], start + offset as u64)
}

/// Checks that neither the agent nor a program that has started it, such as `sudo`, shows one of
/// the secrets.
pub(super) fn check() -> Result<(), String> {
    let all = SECRETS.get().into_iter().flatten();
    let secrets: Vec<_> = all.filter(|(_, value)| value.len() >= SEARCHED_LEN_MIN).collect();
    if secrets.is_empty() {
        return Ok(());
    }
    let parent = |process: &Process| Process::new(process.stat().ok()?.ppid).ok();
    for process in std::iter::successors(Process::myself().ok(), parent).take(1 + PARENTS_MAX) {
        let line = process.cmdline().unwrap_or_default().join(" ");
        if let Some((flag, _)) = secrets.iter().find(|(_, value)| line.contains(value.as_str())) {
            return Err(format!(
                "a confined job could read --{flag} in the list of processes: move it to the \
                 configuration file of this node"
            ));
        }
    }
    Ok(())
}
