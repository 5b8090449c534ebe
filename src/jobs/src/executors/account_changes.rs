//! Finds the programs with which a command changes its account: [`program_in`].

use super::script::programs::{HARMLESS, base_name, is_among};

/// Programs that run their arguments under another account.
const PROGRAMS: &str = "doas dzdo ksu pkexec run0 runuser su sudo";

/// Programs whose arguments run on another machine or in a container.
const REMOTE: &str = "docker kubectl podman ssh";

/// Returns the first program of a command or script that changes the account. This only looks at
/// words, so it also finds one behind `nice` or in `sh -c`, but none in a file that is run.
pub(crate) fn program_in(command: &str) -> Option<&str> {
    let lines = command.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.flat_map(|line| line.split([';', '&', '|', '(', '`'])).find_map(|simple| {
        let words = simple.split_whitespace().map(|it| base_name(it.trim_matches(['"', '\''])));
        let mut words = words.take_while(|it| !is_among(it, HARMLESS) && !is_among(it, REMOTE));
        words.find(|it| is_among(it, PROGRAMS))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_programs_that_run_here_count() {
        for (command, program) in [
            ("sudo -u app dump", Some("sudo")),
            ("cd /srv && nice /bin/su - app -c 'dump | gzip'", Some("su")),
            ("sh -c 'doas dump'", Some("doas")),
            ("echo $(runuser -u app id)", Some("runuser")),
            ("dump --sum /var/su/file", None),
            ("# needs no sudo\ngrep sudo /var/log/auth.log", None),
            ("ssh db sudo dump", None),
        ] {
            assert_eq!(program_in(command), program, "{command}");
        }
    }
}
