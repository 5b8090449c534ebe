//! The values of a run that a command may run as code: [`Executor::exposures`].
//!
//! Such a job gets a warning when it is saved, and its node starts it only with plain values.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::executor::Executor;
use super::kubernetes::PodSettings;
use super::references::{self, Kinds, Subject};
use super::script::flow::{self, Danger};
use super::script::parser::parse;
use super::script::programs::may_be_for_shell;
use super::script::syntax::{Command, Part, Script, Word, leading_name};
use super::secret_refs;
use super::values::{Config, Quoted};
use super::variables::{self, environment};
use crate::collections::insertion::InsertAll as _;

/// The characters besides letters and digits that mean nothing to a shell.
const PLAIN: &str = "_-.,/:@+=%";

/// Prefix of the variables with parameters.
const PARAM: &str = "CRONCLAVE_PARAM_";

/// Surrounds the number of a reference while a setting is split. No command can contain it.
const MARK: char = '\0';

/// What to do about a value in a text that another shell runs.
const REMEDY: &str = "pass it as an argument, as in sh -c 'load \"$1\"' sh VALUE, or as input";

/// How to settle a finding that is wrong.
const IF_SAFE: &str =
    "; if every value is safe there, set trusted: true on the parameter or result";

/// A value of a run that a command may run as code.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exposure {
    /// The reference as it is written, or the name of the variable that has the value.
    pub source: String,
    danger: Danger,
}

impl Exposure {
    /// Returns whether a character means nothing to a shell.
    pub fn is_plain(c: char) -> bool {
        c.is_alphanumeric() || PLAIN.contains(c)
    }

    /// Returns the name of the parameter, if the value is one.
    pub fn param(&self) -> Option<String> {
        match references::valid(&self.source, Kinds::ALL).next().map(|found| found.subject) {
            Some(Subject::Param(name)) => Some(name),
            Some(_) | None => self.source.strip_prefix(PARAM).map(str::to_ascii_lowercase),
        }
    }

    /// Returns the warning for the author of the job. Arithmetic has none, since numbers pass.
    pub fn warning(&self) -> Option<String> {
        (self.danger != Danger::Arithmetic).then(|| {
            format!(
                "{} {}, so a run fails if its value has other characters than letters, digits and \
                 {PLAIN}: {}{IF_SAFE}",
                self.source,
                self.place(),
                self.remedy()
            )
        })
    }

    /// Returns why a new job is rejected, if the value is certain to be read as a script.
    pub(crate) fn refusal(&self) -> Option<String> {
        matches!(self.danger, Danger::InScript(_)).then(|| {
            let place = "a script for another shell, which would run its value";
            format!("{} cannot be in {place}: {REMEDY}{IF_SAFE}", self.source)
        })
    }

    /// Checks the value that a run has.
    ///
    /// # Errors
    /// If it has a character that could be syntax in its place.
    pub fn check(&self, value: &str) -> Result<(), String> {
        let is_syntax = |c: &char| match self.danger == Danger::Arithmetic {
            true => "$`".contains(*c),
            false => !Self::is_plain(*c),
        };
        value.chars().find(is_syntax).map_or(Ok(()), |c| {
            let (source, place, remedy) = (&self.source, self.place(), self.remedy());
            Err(format!("the value of {source} has the character {c:?}, and {place}: {remedy}"))
        })
    }

    fn place(&self) -> String {
        match &self.danger {
            Danger::InScript(program) | Danger::Code(program) => {
                format!("can get into code that {} runs", Quoted::new(program))
            }
            Danger::Program => "can get into the name of a program".to_owned(),
            Danger::Unclear => "is in a script that cannot be checked".to_owned(),
            Danger::Arithmetic => "can get into an expression that a shell evaluates".to_owned(),
        }
    }

    fn remedy(&self) -> &'static str {
        match self.danger {
            Danger::InScript(_) | Danger::Code(_) => REMEDY,
            Danger::Program => "name the program, and pass the value as an argument",
            Danger::Unclear => "use the syntax of POSIX without aliases, or move it to a file",
            Danger::Arithmetic => "give a value without it",
        }
    }
}

impl Executor {
    /// Returns the parameters, results and items that the command in `config` may run as code.
    pub fn exposures(self, config: &BTreeMap<String, String>, kinds: Kinds) -> Vec<Exposure> {
        if matches!(self, Self::Http | Self::Message(_) | Self::Plugin) {
            return Vec::new();
        }
        let found = config.values().flat_map(|text| references::valid(text, kinds));
        let found = found.filter(|it| !it.is_time_or_id()).map(|it| it.text);
        let variables = config.values().flat_map(|text| references::variables(text));
        let sources = Vec::from_iter(found.chain(variables).insert_all::<BTreeSet<_>>());
        if sources.is_empty() {
            return Vec::new();
        }
        let (script, is_assumed) = self.script(config, kinds, &sources);
        let exposed = flow::exposed(&script);
        let exposures = sources.into_iter().filter_map(|source| {
            let danger = exposed.as_ref().map_or(Some(&Danger::Unclear), |all| all.get(source))?;
            let danger = match (danger.clone(), is_assumed) {
                // Other programs have an option `-c` too, so the job is not rejected.
                (Danger::InScript(shell), true) => Danger::Code(shell),
                (other, _) => other,
            };
            Some(Exposure { source: source.to_owned(), danger })
        });
        exposures.collect()
    }

    /// Returns the name of the setting with the command.
    pub(crate) fn command_key(self) -> &'static str {
        if self == Self::Ecs { "overrides" } else { "command" }
    }

    /// Returns the command and the variables in `config` as a script, and whether that assumes a
    /// shell as the entry point of an image. `sources` is sorted.
    fn script(self, config: &Config, kinds: Kinds, sources: &[&str]) -> (Script, bool) {
        let text = |key: &str| config.get(key).map_or("", String::as_str);
        let marked = |text: &str| {
            references::replace(&text.replace(MARK, ""), kinds, |found| {
                let at = sources.binary_search(&found.text);
                Some(at.map_or_else(|_| "0".to_owned(), |at| format!("{MARK}{at}{MARK}")))
            })
        };
        let (mut script, mut words) = (Script::default(), Vec::new());
        if self.has_script(config) {
            script = parse(text("command"), &|rest| match references::at_start(rest, kinds) {
                Some(found) => Some(found.ok()?.text.len()),
                None => secret_refs::len_at_start(rest),
            });
        } else {
            words = self.words(marked(text(self.command_key())).trim());
        }
        if self == Self::Kubernetes && words.is_empty() {
            words = words_of_pod(config).unwrap_or_default();
        }
        let is_assumed = may_be_for_shell(&Vec::from_iter(words.iter().map(String::as_str)));
        if is_assumed {
            words.insert(0, "sh".to_owned());
        }
        let variables = match variables::object(text("env")) {
            Some(all) => all.into_iter().map(|(name, it)| (name, marked(&it))).collect(),
            None => environment(&marked(text("env"))),
        };
        let variables = variables.into_iter();
        script.body.push(vec![Command {
            assignments: variables.map(|(name, it)| (name, self.word(&it, sources))).collect(),
            words: words.iter().map(|it| self.word(it, sources)).collect(),
            ..Command::default()
        }]);
        (script, is_assumed)
    }

    /// Returns the parts of an argument with marks.
    fn word(self, marked: &str, sources: &[&str]) -> Word {
        let mut word = Word::default();
        for (at, mut rest) in marked.split(MARK).enumerate() {
            if at % 2 == 1 {
                let source = rest.parse().ok().and_then(|at: usize| sources.get(at));
                word.parts.extend(source.map(|it| Part::Placeholder((*it).to_owned())));
                continue;
            }
            while let Some(next) = rest.chars().next() {
                // Kubernetes replaces `$(NAME)`, if there is such a variable.
                if self == Self::Kubernetes
                    && let Some(name) = rest.strip_prefix("$(").map(leading_name)
                    && rest[2 + name.len()..].starts_with(')')
                {
                    word.parts.push(Part::Variable(name.to_owned()));
                }
                word.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
        word
    }
}

/// Returns the command in the setting `pod`, of the container that gets the variables of the run.
fn words_of_pod(config: &Config) -> Option<Vec<String>> {
    let settings = PodSettings::parse(config).ok()?;
    let containers = settings.pod["spec"]["containers"].as_array()?;
    let main = containers.iter().find(|it| it["name"] == settings.container)?;
    let words = ["command", "args"].into_iter().filter_map(|key| main[key].as_array()).flatten();
    Some(words.filter_map(Value::as_str).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_script_is_found_after_the_names_of_shell_options() {
        for shell in [
            "bash -euo pipefail -c",
            "bash -ouex pipefail -c",
            "bash -oc pipefail",
            "bash -oO pipefail extglob -c",
            "zsh -opipefail -c",
            "zsh -c -opipefail",
        ] {
            for (rest, count) in [("'eval $1' sh", 1), ("'load \"$1\"' sh", 0)] {
                let command = format!("{shell} {rest} ${{param:p}}");
                let config = [("command".to_owned(), command.clone())].into();
                let found = Executor::Shell.exposures(&config, Kinds::ALL);
                assert_eq!(found.len(), count, "{command}");
            }
        }
    }

    #[test]
    fn words_after_the_end_of_options_keep_their_positions() {
        for (script, count) in [
            (r#"set -- -x "$1"; eval echo $2"#, 1),
            (r#"set - -x "$1"; eval echo $2"#, 1),
            (r#"set -- -out f "$1"; eval echo $3"#, 1),
            (r#"set -- -x "$1"; load "$2""#, 0),
        ] {
            let command = format!("sh -c '{script}' sh ${{param:p}}");
            let config = [("command".to_owned(), command)].into();
            assert_eq!(Executor::Shell.exposures(&config, Kinds::ALL).len(), count, "{script}");
        }
    }

    #[test]
    fn code_of_an_interpreter_is_distinguished_from_its_options() {
        let wrong = [
            ("awk -- '-$1 > VALUE' a", true),
            ("awk '+$1 > VALUE' a", true),
            ("gawk --source='$1 > VALUE' a", true),
            ("gawk -e 'BEGIN { n = 1 }' -e '$n > VALUE' a", true),
            ("gawk -e 'BEGIN { n = 1 }' --source '$n > VALUE' a", true),
            ("gawk -i inplace '/VALUE/' a", true),
            ("gawk --assign n=1 '/VALUE/' a", true),
            ("mawk -W interactive '/VALUE/'", true),
            ("ruby -r json -e 'p VALUE'", true),
            ("node -r fs -e 'f(VALUE)'", true),
            ("node --require fs --eval 'f(VALUE)'", true),
            ("node --eval='f(VALUE)'", true),
            ("node --print 'f(VALUE)'", true),
            ("node -pe 'f(VALUE)'", true),
            ("perl -Mautodie -e 'print VALUE'", true),
            ("node -p -e 'f(VALUE)'", true),
            ("perl -pi.save -e 'print VALUE' a", true),
            ("perl -W -e 'print VALUE'", true),
            ("python3 -I -c 'print(VALUE)'", true),
            ("php -d memory_limit=1G -r 'f(VALUE);'", true),
            ("python3 -I load.py VALUE", false),
            ("python3 -m load -c VALUE", false),
            ("php -d memory_limit=1G load.php -r VALUE", false),
            ("node --eval 'f(process.argv)' VALUE", false),
            ("node --input-type module -e 'f(VALUE)'", true),
            ("node --title a --env-file .env --loader ./a.mjs -e 'f(VALUE)'", true),
            ("ruby --encoding utf-8 -e 'p VALUE'", true),
            ("php --define a=1 --run 'f(VALUE);'", true),
            ("php --process-code 'f(VALUE);'", true),
            ("php --run='f(VALUE);'", true),
            ("node --no-warnings app.js --day VALUE", false),
            ("node --title a app.js VALUE", false),
            ("node --no-warnings app.js -p VALUE", false),
            ("node --loader ./a.mjs app.js VALUE", false),
            ("node --import 'data:text/javascript,f(VALUE)' app.js", true),
            ("node --loader=VALUE app.js", true),
            ("perl '-Mconstant DAY => VALUE' load.pl", true),
            ("perl -Mstrict -I VALUE load.pl VALUE", false),
            ("setsid --wait perl -w -I lib -e 'print VALUE'", true),
            ("unshare --user -w /tmp awk '/VALUE/'", true),
            ("stdbuf --output L python3 -I -c 'print(VALUE)'", true),
            ("flock --conflict-exit-code 0 lock awk '/VALUE/'", true),
            ("chroot --userspec app / awk '/VALUE/'", true),
            ("setsid --wait load VALUE", false),
            ("env -- - awk '/VALUE/'", true),
            ("sudo -u app -- sh -c 'echo VALUE'", true),
            ("flock -- lock -c 'load VALUE'", true),
            ("awk -vlevel=VALUE -- '-$1 > level' VALUE", false),
            ("gawk --source=1 -v a=VALUE a", false),
            ("perl -se 'print $day' -- -day=VALUE", false),
        ]
        .into_iter()
        .filter(|(command, is_exposed)| {
            let config = [("command".to_owned(), command.replace("VALUE", "${param:p}"))].into();
            Executor::Shell.exposures(&config, Kinds::ALL).is_empty() == *is_exposed
        });
        assert_eq!(Vec::from_iter(wrong), []);
    }

    #[test]
    fn value_of_an_option_is_not_taken_for_the_script() {
        let wrong = [
            ("echo $V | node --loader ./a.mjs", true),
            ("echo $V | node --watch-path a.js", true),
            ("node --title a.js \"$V\"", true),
            ("node --title a --jitless \"$V\" now", true),
            ("echo $V | node --import ./a.mjs app.js", false),
            ("echo $V | node --enable-source-maps app \"$V\"", false),
            ("echo $V | node --title a.js -- app.js \"$V\"", false),
            ("echo $V | php --file load.php \"$V\"", false),
        ]
        .into_iter()
        .filter(|(script, is_exposed)| {
            let command = script.replace("$V", "$CRONCLAVE_PARAM_P");
            let config = [("command".into(), command), ("shell".into(), "true".into())].into();
            Executor::Shell.exposures(&config, Kinds::ALL).is_empty() == *is_exposed
        });
        assert_eq!(Vec::from_iter(wrong), []);
    }

    #[test]
    fn arguments_for_an_entry_point_are_checked_as_those_of_a_shell() {
        for (words, is_exposed) in [
            ("-c, eval $1, sh, VALUE", true),
            ("-c, ssh host load $0, VALUE", true),
            ("-c, load VALUE", true),
            ("-ec, load VALUE", true),
            ("-euo, pipefail, -c, load VALUE", true),
            ("--login, -c, load VALUE", true),
            ("-fc, load VALUE", true),
            ("-eufo, pipefail, -c, load VALUE", true),
            ("-o, xtrace, -c, load VALUE", true),
            ("-O, extglob, +e, -c, load VALUE", true),
            ("--posix, -c, load VALUE", true),
            ("--rcfile, /etc/profile, -ic, load VALUE", true),
            ("--output, -c, VALUE", false),
            ("-c, load $1, sh, VALUE", false),
            ("-czf, VALUE", false),
            ("-v, logs, -c, VALUE", false),
            ("-e, VALUE", false),
        ] {
            let args = Vec::from_iter(words.split(", ").map(|it| it.replace("VALUE", "$(A)")));
            let pod = json!({"spec": {"containers": [{"name": "a", "image": "a", "args": args}]}});
            let command = words.replace("VALUE", "${param:p}");
            for (executor, key, text) in [
                (Executor::Docker, "command", &command),
                (Executor::Ecs, "overrides", &command),
                (Executor::Kubernetes, "pod", &pod.to_string()),
            ] {
                let config = [(key, text.as_str()), ("env", "A=${param:a}")];
                let config = config.map(|(key, text)| (key.to_owned(), text.to_owned())).into();
                let found = executor.exposures(&config, Kinds::ALL);
                assert_eq!(found.len(), usize::from(is_exposed), "{text}");
                assert_eq!(found.iter().find_map(Exposure::refusal), None, "{text}");
            }
        }
    }
}
