//! Compares what is found about the values in scripts with what real shells do with them.

use std::path::Path;
use std::process::{Command, Stdio};

use cronclave_jobs::executors::references::Kinds;
use cronclave_jobs::executors::{Exposure, script_references, secret_refs};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::run_values::{order, run_on};
use super::*;

/// Values that create the file `mark` if a shell reads them: outside of single quotes, and inside.
const VALUES: [&str; 2] = ["a[$(touch  mark)]", "'$(touch  mark)'"];

/// Commands that only pass on the word `VALUE`, and write it to the file `got`.
const SAFE: &[&str] = &[
    "printf %s VALUE > got",
    "sh -c 'printf %s \"$1\"' sh VALUE > got",
    "V=VALUE bash -euo pipefail -c 'printf %s \"$V\"' > got",
    "printf %s VALUE | ssh -p 22 host 'cat > got'",
    "flock -w 5 lock printf %s VALUE > got",
    "bash -s VALUE <<'IN'\nprintf %s \"$1\" > got\nIN",
    "eval \"$(echo :)\"; printf %s VALUE > got",
    "w=VALUE; eval 'printf %s \"$w\"' > got",
    "again() { \"$@\"; }; again printf %s VALUE > got",
    "p=printf; $p %s VALUE > got",
    "retry() { shift; \"$@\"; }; retry 3 printf %s VALUE > got",
];

/// Commands that run the word `VALUE`.
const UNSAFE: &[&str] = &[
    "sh -c 'echo 'VALUE",
    "/bin/sh -e -c -- \"echo '\"VALUE\"'\"",
    "\"ba\"s\\h -o pipefail \\\n -c 'echo 'VALUE",
    "timeout -k 1 60 env A=1 dash -c 'echo 'VALUE",
    "dash -ouec nounset 'echo 'VALUE",
    "bash -ouex pipefail -c 'echo 'VALUE",
    "(set -- -x VALUE; eval echo \"$2\")",
    "eval echo VALUE",
    "command eval 'echo '\\'VALUE\\'",
    "ssh -p 22 host echo VALUE",
    "su user -c 'echo 'VALUE",
    "flock lock -c 'echo 'VALUE",
    "flock -w 5 lock --command 'echo 'VALUE",
    "bash -euo pipefail <<IN\necho VALUE\nIN",
    "cat <<-IN |\n\techo VALUE\n\tIN\nssh -p 22 host",
    "{ sh; } <<IN\necho VALUE\nIN",
    "echo echo VALUE | cat | sh",
    "echo echo VALUE > file.sh; . ./file.sh",
    "file=a.sh; echo echo VALUE | tee $file; sh a.sh",
    "(trap 'echo 'VALUE EXIT)",
    "sh -c 'eval echo \"$1\"' sh VALUE",
    "code='eval echo \"$1\"'; sh -c \"$code\" sh VALUE",
    "w=VALUE bash <<'IN'\neval echo $w\nIN",
    "remote='ssh -p 22 host'; $remote echo VALUE",
    "\"$SHELL\" -c 'echo 'VALUE",
    "again() { \"$@\"; }; again eval echo VALUE",
    "echo VALUE | xargs -I % sh -c 'echo %'",
    "w=VALUE; : `eval echo \\$w`",
    "w=VALUE bash -c 'echo $((w + 1))'",
    "bash -c '[[ $1 -gt 0 ]]' bash VALUE",
    "bash -c 'sh <<< \"echo $1\"' bash VALUE",
    "bash -c 'source <(echo echo \"$1\")' bash VALUE",
];

/// Ways in which the word `VALUE` reaches `BODY`, each with the word that has it there. `#` is
/// replaced by a number.
const CARRIERS: &[(&str, &str)] = &[
    ("v#=VALUE\nBODY", "\"$v#\""),
    ("export v#=VALUE; BODY", "\"${v#%.txt}\""),
    ("v#=VALUE; BODY", "\"${unset:-$v#}\""),
    ("for v# in VALUE; do BODY\ndone", "\"${v#}\""),
    ("f#() { BODY\n}; f# a VALUE", "\"$2\""),
    ("f#() (shift; BODY\n); f# a VALUE", "\"$1\""),
    ("printf '%s\\n' VALUE | while read -r v#; do BODY\ndone", "\"$v#\""),
    ("printf %s VALUE > file#; BODY", "\"$(cat file#)\""),
    ("v#=$(printf %s VALUE); g#() { echo \"$v#\"; }; BODY", "\"$(g#)\""),
    ("sh -c QUOTED sh VALUE", "\"$1\""),
];

/// Places for the commands `BODY`.
const PLACES: &[&str] = &[
    "BODY",
    "out=$( BODY\n)",
    ": \"it's $( BODY\n)\"",
    "cd .;BODY",
    "( BODY\n) 2>&1",
    "# don't overlap\nBODY",
    "if ! false; then BODY\nfi",
    "case a in (b) ;; a|c) BODY\n;; esac",
    ": <<'TEXT'\n\"it's` $(\nTEXT\nBODY",
    ": a#b \\' \"${unset:-it}'s\" ${unset:-'}'} $((1 << 2)) &&\n{ BODY\n}",
];

/// Fills the only directory of `PATH`. `ssh` and `su` are stand-ins that start a local shell.
const PROGRAMS: &str = r#"set -e; mkdir bin; cd bin
for it in sh dash bash cat env flock tee timeout touch xargs; do ln -s "$(command -v $it)" $it; done
ln -s /usr/bin/printf printf
printf '#!/bin/sh\nshift 3; exec sh -c "${*:-sh}"' > ssh
printf '#!/bin/sh\nshift; exec sh "$@"' > su
chmod +x ssh su"#;

fn exposures(executor: Kind, config: &[(&str, &str)]) -> Vec<Exposure> {
    executor.exposures(&launch(config).config, Kinds::ALL)
}

fn of_script(script: &str) -> Vec<Exposure> {
    exposures(Kind::Shell, &[("command", script), ("shell", "true")])
}

/// Returns a script in which a parameter reaches `command` over some steps.
fn generate(command: &str, random: &mut StdRng) -> String {
    let mut script = command.to_owned();
    for number in 0..*[0, 1, 2, 3].choose(random).unwrap() {
        let (carrier, word) = CARRIERS.choose(random).unwrap();
        let numbered = |text: &str| text.replace('#', &number.to_string());
        let body = script.replace("VALUE", &numbered(word));
        let body = PLACES.choose(random).unwrap().replace("BODY", &body);
        let quoted = format!("'{}'", body.replace('\'', r"'\''"));
        script = numbered(carrier).replace("BODY", &body).replace("QUOTED", &quoted);
    }
    let sources = ["${param:p}", "\"${param:p}\"", "'${param:p}'", "\"$CRONCLAVE_PARAM_P\""];
    let script = script.replace("VALUE", sources.choose(random).unwrap());
    PLACES.choose(random).unwrap().replace("BODY", &script)
}

/// Runs a script without any check. Returns whether the value was run, and what has arrived.
fn unchecked(shell: &str, script: &str, value: &str, top: &Path) -> (bool, String) {
    let dir = tempfile::tempdir_in(top).unwrap();
    let script = script_references::rewrite(script, Kinds::ALL, |_| Some("P".to_owned())).unwrap();
    let mut command = Command::new(top.join("bin").join(shell));
    command.env_clear().env("PATH", top.join("bin")).current_dir(&dir).stdin(Stdio::null());
    command.envs([("P", value), ("CRONCLAVE_PARAM_P", value), ("SHELL", "/bin/sh")]);
    command.args(["-c", &script]).output().unwrap();
    let got = std::fs::read_to_string(dir.path().join("got"));
    (dir.path().join("mark").exists(), got.unwrap_or_default())
}

/// The variable `SCRIPT_SEEDS` asks for more scripts.
#[test]
fn value_is_refused_if_dash_or_bash_would_run_it() {
    let top = tempfile::tempdir().unwrap();
    if !Command::new("sh").args(["-c", PROGRAMS]).current_dir(&top).status().unwrap().success() {
        return skip::skip("dash, bash or flock is missing");
    }
    for seed in 0..std::env::var("SCRIPT_SEEDS").map_or(2, |it| it.parse().unwrap()) {
        let mut random = StdRng::seed_from_u64(seed);
        for command in SAFE.iter().chain(UNSAFE) {
            let (script, is_safe) = (generate(command, &mut random), SAFE.contains(command));
            let (found, mut has_run) = (of_script(&script), false);
            for (shell, value) in VALUES.iter().flat_map(|it| [("dash", it), ("bash", it)]) {
                let (is_run, got) = unchecked(shell, &script, value, top.path());
                let is_refused = found.iter().any(|it| it.check(value).is_err());
                assert!(is_refused || !is_run, "seed {seed}: {shell} runs the value:\n{script}");
                // Within `$(...)`, bash 5.2 loses a semicolon that follows a here-document.
                let is_misread = shell == "bash" && script.contains("<<") && script.contains("$( ");
                assert!(
                    !is_safe || is_misread || got == *value,
                    "seed {seed}: {shell} gets {got}:\n{script}"
                );
                has_run |= is_run;
            }
            assert_eq!((found.is_empty(), !has_run), (is_safe, is_safe), "{found:?}\n{script}");
            assert!(found.iter().all(|it| it.check("eu-1/\u{e4}.csv").is_ok()));
        }
    }
}

#[test]
fn programs_are_distinguished_by_what_they_run() {
    for (script, is_exposed) in [
        ("docker exec -u app web sh -c \"load VALUE\"", true),
        ("docker run bash sh -c \"load VALUE\"", true),
        ("sudo -u app VALUE", true),
        ("sudo -iu app <<END\nload VALUE\nEND", true),
        ("runuser -l app --command=\"load VALUE\"", true),
        ("echo load VALUE | at now", true),
        ("scp a host:VALUE", true),
        ("python3 -c \"print('VALUE')\"", true),
        ("PY=/usr/bin/python3; $PY -c VALUE", true),
        ("PY=/usr/bin/python3; $PY load.py VALUE", false),
        ("awk -F , '/VALUE/' a", true),
        ("a=VALUE; [[ -f b || $a = c ]]", true),
        ("sed -i.bak s/a/VALUE/ b", true),
        ("docker exec web sed -e p -e s/a/VALUE/", true),
        ("make report TITLE=VALUE", true),
        ("poetry run python3 <<END\nprint('VALUE')\nEND", true),
        ("retry() { shift; \"$@\"; }; retry 3 VALUE a", true),
        ("sshpass -e ssh host load VALUE", true),
        ("nsenter -t 1 -u sh -c \"load VALUE\"", true),
        ("echo VALUE > a; cp a b; sh b", true),
        ("sed -i s/a/b/ VALUE; make -C VALUE all", false),
        ("cp VALUE app; /opt/app", false),
        ("useradd -s /bin/bash -c VALUE ada; journalctl -u ssh -S VALUE", false),
        ("report --country sh --lang python --title VALUE", false),
        ("alias a=eval\na VALUE", true),
        ("load VALUE\necho 'open", true),
        ("[[ -f b || -f VALUE ]] &> log", false),
        ("yq eval VALUE; kubectl logs -c VALUE; echo sh -c VALUE", false),
        ("sudo -u app load VALUE | python3 $HOME/a.py -c VALUE", false),
        ("flock lock tar -c VALUE | ssh $HOST 'cat > a'", false),
        (". /etc/profile; bash ~/load.sh VALUE >> \"$LOG\"", false),
        ("rsync -e ssh VALUE host:a; awk -v a=VALUE '{ print $1 }' VALUE", false),
        ("su app -c 'load \"$1\"' sh VALUE; ssh host load ${run:date}", false),
    ] {
        let found = of_script(&script.replace("VALUE", "${result:a.b}"));
        assert_eq!(!found.is_empty(), is_exposed, "{script}: {found:?}");
    }
    let pod = r#"{"spec": {"containers": [{"name": "a", "image": "a", "command": ["sh", "-c"],
                                           "args": ["load $(A)"]}]}}"#;
    for (executor, key, text) in [
        (Kind::Shell, "command", "ssh host load ${run:item|or=a b}"),
        (Kind::Docker, "command", "sh, -c, eval $A"),
        (Kind::Ecs, "overrides", "-c, load ${param:p}"),
        (Kind::Kubernetes, "pod", pod),
    ] {
        assert_eq!(exposures(executor, &[(key, text), ("env", "A=${param:a}")]).len(), 1, "{text}");
    }
}

#[tokio::test]
async fn stored_job_with_an_inner_shell_runs_only_with_plain_values() {
    for script in ["(sh -c \"echo ${param:p}\")", "eval echo $CRONCLAVE_PARAM_P"] {
        let config = [("command", script), ("shell", "true")];
        let run = |value| run_on(Terms::default(), order("shell", &config, value));
        assert_eq!(run("eu-1").await.output, "eu-1\n");
        let result = run("a; echo ran").await;
        assert!(result.output.is_empty() && result.reason.contains("character ';'"), "{result:?}");
    }
}

#[tokio::test]
async fn trusted_value_passes_unless_the_node_restricts_commands() {
    let mut spec = order("shell", &[("command", "eval echo ${param:p}"), ("shell", "true")], "a b");
    spec.run.trusted.insert("${param:p}".to_owned());
    assert_eq!(run_on(Terms::default(), spec.clone()).await.output, "a b\n");
    let mut terms = Terms::default();
    terms.allowed.commands = ["*".to_owned()].into();
    assert!(run_on(terms, spec).await.reason.contains("character ' '"));
}

#[test]
fn no_text_stops_the_parser() {
    let tokens = "${param:p},${secret:s},$(,$((,${,${a[,(,),{ ,},`,',\",\\,\n, ,;,;;,|,&,<,>,<<E\n,\
        \nE\n,<<,#,$,a,a=,a=(,a[,\u{e4},f(),function ,case ,in ,esac,for ,if ,[[ ,]],sh ,-c ,eval ,\
        su ,env ,xargs ,-I,find -exec,flock ,perl ,- ";
    let (tokens, mut random) = (Vec::from_iter(tokens.split(',')), StdRng::seed_from_u64(1));
    let mixed =
        (0..5_000).map(|n| (0..n % 16).map(|_| *tokens.choose(&mut random).unwrap()).collect());
    for text in mixed.chain(tokens.iter().map(|token| token.repeat(500))) {
        let script = format!(": ${{param:p}}; {text}");
        of_script(&script);
        secret_refs::in_script(&script, str::to_owned);
        drop(script_references::rewrite(&script, Kinds::ALL, |_| Some(String::new())));
    }
    let deep = script_references::rewrite(&"$( ".repeat(50_000), Kinds::ALL, |_| None);
    assert!(deep.unwrap_err().contains("64 levels"));
}
