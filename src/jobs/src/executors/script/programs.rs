//! What well-known programs do with their arguments: [`Runner`], [`wrapped`].
//!
//! A list of options with a value has the letters first, then the long names: `Cu --chdir`.

/// The way in which a program runs code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Runner {
    /// A shell: it runs the script of `-c`, a file, or its input.
    Shell,
    /// It passes the value of `-c` to a shell, or else starts a shell or another program.
    Login,
    /// It joins its arguments to a script. With the options that have a value, and the number of
    /// operands before the script.
    Joins(&'static str, usize),
    /// The program passes its input to a shell.
    Input,
    /// The program runs a file in the current shell.
    Source,
    /// The program passes remote paths to a shell.
    Copy,
    /// It runs the value of an option, a file, or its input.
    Interpreter(&'static Options),
    /// Its first operand is code, and so is the value of `-e`: awk and sed. With the options that
    /// have a value.
    Filter(&'static str),
    /// It expands its arguments, and passes them to a shell.
    Make,
}

impl Runner {
    /// Returns how the program with this name runs code, if it does.
    pub(super) fn of(name: &str) -> Option<Self> {
        Some(match name {
            "sh" | "ash" | "bash" | "csh" | "dash" | "fish" | "ksh" | "mksh" | "rbash" | "tcsh"
            | "zsh" => Self::Shell,
            "su" | "runuser" | "flock" | "script" => Self::Login,
            "ssh" | "autossh" | "rsh" => Self::Joins("BbcDEeFIiJLlmOoPpQRSWw", 1),
            "sg" | "tmux" => Self::Joins("nst", 1),
            "eval" | "trap" => Self::Joins("", 0),
            "watch" => Self::Joins("nq --equexit --interval", 0),
            "parallel" | "pdsh" | "pssh" | "parallel-ssh" | "clush" => {
                let valued = "hjlnw --delimiter --group --hosts --jobs --load --max-args \
                    --max-procs --timeout --user";
                Self::Joins(valued, 0)
            }
            "at" | "batch" | "crontab" => Self::Input,
            "." | "source" => Self::Source,
            "scp" | "rsync" => Self::Copy,
            "awk" | "gawk" | "mawk" => {
                Self::Filter("FilvW --assign --field-separator --include --load")
            }
            "sed" | "gsed" => Self::Filter("l --line-length"),
            "make" | "gmake" => Self::Make,
            _ => match name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.') {
                "python" => Self::Interpreter(&PYTHON),
                "perl" => Self::Interpreter(&PERL),
                "ruby" => Self::Interpreter(&RUBY),
                "node" | "nodejs" => Self::Interpreter(&NODE),
                "php" => Self::Interpreter(&PHP),
                _ => return None,
            },
        })
    }

    /// Returns whether an argument of an unknown program, as in `docker exec web sh`, is taken for
    /// a program that runs code. Names such as `eval` and `watch` are ordinary subcommands there.
    /// The words `before` and after it show if it is only a name, as in `journalctl -u ssh`.
    pub(super) fn is_unmistakable(before: &str, name: &str, next: &str) -> bool {
        let long_option = next.strip_prefix("--").filter(|it| !it.is_empty());
        match Self::of(name) {
            Some(Self::Shell) => {
                !is_among(before, "-s --shell")
                    && long_option.is_none_or(|it| is_among(it, OF_SHELLS))
            }
            Some(Self::Interpreter(options)) if *options == PYTHON && long_option.is_some() => {
                false
            }
            // Without arguments it runs its input.
            Some(Self::Interpreter(_)) => next.is_empty() || next.starts_with('-'),
            Some(Self::Filter(_) | Self::Make) => !before.is_empty(),
            _ if is_among(name, "ssh autossh") => {
                long_option.is_none() && !is_among(before, "-c -u --connection --unit")
            }
            Some(_) | None => is_among(name, "su runuser flock xargs"),
        }
    }
}

/// The long options of Bash.
const OF_SHELLS: &str =
    "debug debugger init-file login noediting noprofile norc posix rcfile restricted verbose";

/// The options of an interpreter.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Options {
    /// Options that are known to have a value.
    valued: &'static str,
    /// Options whose value is code that runs instead of a script.
    pub(super) code: &'static str,
    /// Options whose value may be code that runs before the script, as in `--import data:...`.
    pub(super) preludes: &'static str,
    /// Common long options that the script may follow directly, besides all with `--no-`.
    flags: &'static str,
}

const PYTHON: Options = Options { valued: "cWX", code: "c", preludes: "", flags: "" };

const PERL: Options = Options { valued: "eEIMm", code: "eE", preludes: "M", flags: "" };

const RUBY: Options =
    Options { valued: "CeEIrX", code: "e", preludes: "", flags: "--disable-gems --jit --yjit" };

const NODE: Options = Options {
    valued: "Cepr --eval --experimental-loader --import --loader --print --require --test-reporter",
    code: "ep --eval --print",
    preludes: " --experimental-loader --import --loader --test-reporter",
    flags: "--enable-source-maps --experimental-strip-types --experimental-vm-modules --expose-gc \
        --openssl-legacy-provider --preserve-symlinks --trace-deprecation --trace-uncaught \
        --trace-warnings --use-openssl-ca",
};

const PHP: Options = Options {
    valued: "BcdErRz",
    code: "BErR --process-begin --process-code --process-end --run",
    preludes: "",
    flags: "--file",
};

impl Options {
    /// Returns whether a word has one of the options in `list`, with or without its value.
    pub(super) fn is_in(&self, word: &str, list: &str) -> bool {
        let (letters, names) = list.split_once(' ').unwrap_or((list, ""));
        match valued_option(word, self.valued) {
            Some(option) => option.starts_with(|letter| letters.contains(letter)),
            None => {
                word.starts_with("--") && is_among(word.split('=').next().unwrap_or(word), names)
            }
        }
    }
}

/// Programs that never start one of their arguments.
pub(in crate::executors) const HARMLESS: &str = ": [ [[ cat cd chmod chown cp curl echo egrep \
    fail2ban-client grep jq ln logger ls mkdir mv pgrep pkill printf rm service systemctl tee test \
    touch type ufw wc which";

/// Programs that write their input or their arguments to a file that an argument names.
pub(super) const WRITERS: &str = "cp dd install ln mv sed sponge tee";

/// Variables whose values a shell runs.
pub(super) const CODE_VARIABLES: [&str; 5] =
    ["BASH_ENV", "GIT_SSH_COMMAND", "PROMPT_COMMAND", "PS4", "RSYNC_RSH"];

/// Returns whether `word` is in a list of words that spaces separate.
pub(in crate::executors) fn is_among(word: &str, list: &str) -> bool {
    list.split(' ').any(|it| it == word)
}

/// Returns the last part of a path.
pub(in crate::executors) fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Returns whether a word is a group of short options with one of these letters.
pub(super) fn has_option(word: &str, letters: &str) -> bool {
    let group = word.strip_prefix('-').unwrap_or_default().chars();
    group.take_while(char::is_ascii_alphanumeric).any(|letter| letters.contains(letter))
}

/// Returns a group of short options from the first letter on that is in `valued`. The rest of the
/// word, if any, is the value of that option.
fn valued_option<'a>(word: &'a str, valued: &str) -> Option<&'a str> {
    let valued = valued.split(' ').next()?;
    let is_flag = |letter: char| letter.is_ascii_alphanumeric() && !valued.contains(letter);
    let rest = word.strip_prefix('-')?.trim_start_matches(is_flag);
    rest.starts_with(|letter| valued.contains(letter)).then_some(rest)
}

/// Returns the position of the word after the options and a number of `operands`. `valued` has the
/// options that take a value.
pub(super) fn after_options(words: &[&str], valued: &str, mut operands: usize) -> usize {
    let mut at = 0;
    while let Some(word) = words.get(at) {
        // Before an operand, `--` may not be the end: `flock -- FILE -c SCRIPT` starts a shell.
        if *word == "--" && operands == 0 {
            // For `env`, a single dash is an option even here.
            return at + 1 + usize::from(words.get(at + 1) == Some(&"-"));
        } else if word.starts_with("--") {
            at += usize::from(is_among(word, valued));
        } else if word.starts_with('-') {
            at += usize::from(valued_option(word, valued).is_some_and(|it| it.len() == 1));
        } else if operands == 0 {
            break;
        } else {
            operands -= 1;
        }
        at += 1;
    }
    at.min(words.len())
}

/// Returns the possible positions of the word after the options of an interpreter, in order.
/// There are several after an unknown long option, which may have a value: Node.js has hundreds.
pub(super) fn after_interpreter_options(words: &[&str], options: &Options) -> Vec<usize> {
    let words = &words[..words.iter().position(|it| *it == "-").unwrap_or(words.len())];
    let after = |from: usize| {
        let at = from + after_options(&words[from..], options.valued, 0);
        // In Node.js, `-p` takes no value if `-e` follows.
        words.len().min(at + usize::from(matches!(words[..at], [.., "-pe" | "-e" | "--eval"])))
    };
    let is_flag = |it: &str| it == "--" || it.starts_with("--no-") || is_among(it, options.flags);
    let may_have_value = |it: &&str| it.starts_with("--") && !it.contains('=') && !is_flag(it);
    let may_continue =
        |at: usize| at < words.len() && words[..at].last().is_some_and(may_have_value);
    std::iter::successors(Some(after(0)), |at| may_continue(*at).then(|| after(at + 1))).collect()
}

/// Returns the position of the word after the options of a shell. In Bash and Dash, each `o` in a
/// group takes a name from the next words, as in `-ouex pipefail`.
pub(super) fn after_shell_options(words: &[&str]) -> usize {
    let is_name = |word: &&&str| word.chars().all(|c| c.is_ascii_alphabetic() || c == '_');
    let mut at = 0;
    while let Some(word) = words.get(at).filter(|it| it.starts_with(['-', '+'])) {
        at += 1;
        if is_among(word, "- --") {
            break;
        }
        if word.starts_with("--") {
            at += usize::from(is_among(word, "--init-file --rcfile"));
        } else {
            let count = word.matches(['o', 'O']).count();
            let names = words[at..].iter().take(count).take_while(is_name).count();
            at += names.max(usize::from(word.find(['o', 'O']) == Some(word.len() - 1)));
        }
    }
    at.min(words.len())
}

/// Returns whether `words` begin with options that Bash or Dash would accept, up to a `-c`.
pub(in crate::executors) fn may_be_for_shell(words: &[&str]) -> bool {
    const SHORT: &str = "aBbCcEefHhIiklmnOoPprsTtuVvx";
    let is_known = |option: &&&str| match option.strip_prefix("--") {
        Some(name) => is_among(name, OF_SHELLS),
        None => option[1..].chars().all(|letter| SHORT.contains(letter)),
    };
    let options = words[..after_shell_options(words)].iter().filter(|it| it.starts_with('-'));
    options.take_while(is_known).any(|it| has_option(it, "c"))
}

/// For a program that starts another one, returns the position of that one among the arguments.
/// Assignments to variables may come first.
pub(super) fn wrapped(name: &str, arguments: &[&str]) -> Option<usize> {
    const SETPRIV: &str = " --ambient-caps --apparmor-profile --bounding-set --egid --euid \
        --groups --inh-caps --pdeathsig --regid --reuid --rgid --ruid --securebits --selinux-label";
    const SUDO: &str = "CDghpRrTtUu --chdir --chroot --close-from --command-timeout --group --host \
        --other-user --prompt --role --type --user";
    const UNSHARE: &str = "GRSw --boottime --map-group --map-groups --map-user --map-users \
        --monotonic --propagation --root --setgid --setgroups --setuid --wd";
    const XARGS: &str =
        "adEILnPs --arg-file --delimiter --max-args --max-chars --max-procs --process-slot-var";
    let (valued, operands) = match name {
        "command" if arguments.first().is_some_and(|it| has_option(it, "vV")) => return None,
        "builtin" | "busybox" | "chronic" | "command" | "coproc" | "nohup" | "setsid" => ("", 0),
        "gosu" | "su-exec" | "taskset" => ("", 1),
        "chroot" => (" --groups --userspec", 1),
        "chrt" => ("DPT --sched-deadline --sched-period --sched-runtime", 1),
        "env" => ("aCu --argv0 --chdir --unset", 0),
        "exec" => ("a", 0),
        "flock" => ("Ew --conflict-exit-code --timeout --wait", 1),
        "nice" | "ionice" => ("cnp --adjustment --class --classdata", 0),
        "runuser" => ("Gguw --group --supp-group --user --whitelist-environment", 0),
        "setpriv" => (SETPRIV, 0),
        "stdbuf" => ("eio --error --input --output", 0),
        "sudo" | "doas" => (SUDO, 0),
        "time" => ("fo --format --output", 0),
        "timeout" => ("ks --kill-after --signal", 1),
        "unshare" => (UNSHARE, 0),
        "xargs" => (XARGS, 0),
        "find" => {
            return arguments.iter().position(|it| is_among(it, "-exec -execdir")).map(|at| at + 1);
        }
        _ => return None,
    };
    Some(after_options(arguments, valued, operands))
}
