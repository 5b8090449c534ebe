//! Reports a test that cannot run on this machine, through `tests/skip.sh`.

use std::path::Path;
use std::process::Command;

/// Says that the current test is left out. The script writes past the harness, which hides the
/// output of a test that passes.
///
/// # Panics
/// With `CI=true`, unless the test is excused.
#[track_caller]
pub(crate) fn skip(reason: &str) {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let script = package.ancestors().map(|dir| dir.join("tests/skip.sh")).find(|it| it.exists());
    let thread = std::thread::current();
    let name = thread.name().expect("the harness names the thread for the test");
    let status = Command::new(script.expect("the script is there")).args([name, reason]).status();
    assert!(status.expect("the script starts").success(), "{name} was not run: {reason}");
}
