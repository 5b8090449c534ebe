//! Teams, their tokens, secrets, files and backups, as admins and members manage them.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::process::{Command, Stdio};

use crate::cluster::Cluster;

const KEY: &str = "AAECAwQFBgcICQoLDA0ODw==";

/// Somebody who runs commands against the server of a cluster.
struct User<'a> {
    cluster: &'a Cluster,
    token: String,
}

impl<'a> User<'a> {
    fn admin(cluster: &'a Cluster) -> Self {
        let token = fs::read_to_string(cluster.nodes[0].dir.join("data/local-token"));
        Self { cluster, token: token.expect("a server has one") }
    }

    /// Creates a token, and returns its holder.
    fn invite(&self, args: &str) -> Self {
        let said = self.ok(&format!("token create {args}"));
        Self { cluster: self.cluster, token: said.lines().next().unwrap_or_default().to_owned() }
    }

    /// Returns whether a command succeeds, and all that it prints.
    fn run(&self, line: &str, input: &str) -> (bool, String) {
        let file = self.cluster.path("input");
        fs::write(&file, input).expect("the folder is ours");
        let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
        command.env_clear().env("CRONCLAVE_TOKEN", &self.token).current_dir(self.cluster.path(""));
        command.stdin(Stdio::from(fs::File::open(file).expect("it was just written")));
        command.args(line.split(' ')).args(["--addr", &self.cluster.url(0, "")]);
        let output = command.output().expect("the binary starts");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.success(), said)
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let (is_ok, said) = self.run(line, "a value");
        assert!(is_ok, "{line}: {said}");
        said
    }

    #[track_caller]
    fn says(&self, line: &str, part: &str) {
        let said = self.ok(line);
        assert!(said.contains(part), "{line}: {said}");
    }

    #[track_caller]
    fn fails(&self, line: &str, reason: &str) {
        let (is_ok, said) = self.run(line, "a value");
        assert!(!is_ok && said.contains(reason), "{line}: {said}");
    }

    #[track_caller]
    fn apply(&self, file: &str, is_saved: bool, part: &str) {
        let (is_ok, said) = self.run("apply - --yes --days 1", file);
        assert!(is_ok == is_saved && said.contains(part), "{file}: {said}");
    }
}

fn job(name: &str, more: &str) -> String {
    let when = if more.contains("parents") { "" } else { "schedule: '@manually', " };
    format!(
        "{{ name: {name}, {when}executor: shell, executor_config: {{ command: date }}, {more} }}"
    )
}

/// Starts a server with the teams `web` and `data`, which have no nodes.
fn with_teams() -> Cluster {
    let cluster = Cluster::start_with(1, 0, &["--encrypt", KEY]);
    let admin = User::admin(&cluster);
    crate::cluster::wait("the level of teams", || {
        admin.run("team set web --prefix web-", "").0.then_some(())
    });
    admin.ok("team set data --prefix data-");
    cluster
}

#[test]
fn an_admin_learns_what_a_team_gains_and_loses() {
    let cluster = with_teams();
    let admin = User::admin(&cluster);
    admin.apply(&job("shop-a", "shared_with: [wbe]"), true, "shared_with names wbe");
    admin.says("team set Web --prefix Web-*,shop-,", "takes over 1 job (shop-a)");
    admin.says("team set web --max-output-per-day 1.5GB", "neither nodes nor an account");
    admin.says("team set web --max-jobs 1 --node w*", "output today: 0 B of 1.5 GiB");
    admin.apply(&job("web-a", ""), false, "quota of 1 jobs");
    admin.says("team set web --max-jobs none", "jobs: 1\n");
    admin.apply(&job("web-a", ""), true, "no node may run it");
    admin.says("team set web --account www --dry-run", "web-a: runs on");
    admin.says("team show web", "account: none");
    admin.fails("team set web --max-runs many", "must be a number, or none");
    admin.fails("team set web --node ,", "only empty entries");
    admin.fails("team set data --prefix web-x", "the team web already has");
    admin.fails("team set web --prefix web-", "the team loses job shop-a");
    admin.apply("teams: [{ name: web, prefixes: web- }]", true, "the team loses job shop-a");
    admin.says("export -", "confined: true");
    admin.ok("undo --yes");
    admin.says("team show web", "prefixes: shop-, web-\n  nodes: w*\n");
    admin.ok("export files");
    admin.says("apply files --prune", "are up to date");
    admin.invite("ci --team web --role viewer");
    admin.fails("team delete web --force", "revoke web/ci first");
    admin.ok("token revoke ci --team web");
    admin.fails("team delete web", "the team loses job shop-a, job web-a");
    admin.ok("team delete web --force");
    admin.fails("team show web", "not found");
}

#[test]
fn an_admin_of_a_team_manages_what_it_owns_and_nothing_else() {
    let cluster = with_teams();
    let admin = User::admin(&cluster);
    let web = admin.invite("lead --team Web --role Admin");
    let both = admin.invite("grace --role Web:editor,data:viewer,");
    both.says("whoami", "data:viewer,web:editor");
    admin.fails("token create web/lead --role admin", "add --team web");
    admin.fails("token create a --team wbe --role admin", "not found");
    web.invite("ci --role editor").fails("secret set web-a", "needs the role admin");
    web.fails("token create a --role web:viewer,data:viewer", "belongs to one team");
    web.fails("token revoke data/a", "(403)");
    assert!(!web.ok("token list").contains("grace"));
    web.says("token revoke ci", "is revoked");
    admin.ok("secret set data-taken");
    for line in ["secret set data-taken", "secret set data-free", "limit set a 1", "secret rekey"] {
        web.fails(line, "(403)");
    }
    web.fails("team set web --max-jobs 5", "(403)");
    web.says("secret set web-pager --for-rules", "for notification rules");
    web.says("secret set web-pager", "for notification rules");
    web.fails("secret set web-pager --job web-a", "add --for-jobs");
    web.ok("limit set web-db 1");
    web.ok("calendar set web-rest SAT");
    web.fails("notify set web-a --by slack --to ${secret:data-taken}", "meant for others");
    let receiver = TcpListener::bind((cluster.addr_of(0), 0)).unwrap();
    let local = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = local.local_addr().unwrap().port();
    for addr in [receiver.local_addr().unwrap().to_string(), format!("localhost:{port}")] {
        web.ok(&format!("notify set web-a --by webhook --to http://{addr}/"));
        web.fails("notify test web-a", "cannot send to a loopback");
    }
    for listener in [receiver, local] {
        listener.set_nonblocking(true).unwrap();
        assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}

#[test]
fn files_and_backups_of_a_member_have_nothing_of_other_teams() {
    let cluster = with_teams();
    let admin = User::admin(&cluster);
    let [web, data] =
        ["web", "data"].map(|it| admin.invite(&format!("a --team {it} --role admin")));
    for (user, team) in [(&web, "web"), (&data, "data")] {
        user.apply(&job(&format!("{team}-a"), ""), true, "1 entry saved");
        user.ok(&format!("secret set {team}-s --for-rules"));
        user.ok(&format!("calendar set {team}-c SAT"));
        user.ok(&format!("notify set {team}-n --by mail"));
        user.ok(&format!("pause --job {team}-a"));
        user.ok(&format!("limit set {team}-l 1"));
    }
    admin.ok("calendar set holidays SUN");
    for line in ["export -", "backup --history", "diff --at 2020-01-01", "team list"] {
        let said = web.ok(line);
        let said = said.replace("metadata", "");
        assert!(said.contains("web-") && !said.contains("data"), "{line}: {said}");
    }
    web.says("undo --yes", "limit web-l will be deleted");
    web.ok("export files");
    web.says("apply files --prune", "are up to date");
    web.ok("backup web.jsonl");
    web.ok("job delete web-a");
    assert!(!web.ok("restore web.jsonl").contains("set again"));
    web.says("pauses", "web-a");

    web.apply(&job("web-b", "parents: [data-a]"), false, "not shared");
    data.apply(&job("data-a", "shared_with: [web]"), true, "saved");
    web.apply(&job("web-b", "parents: [data-a]"), true, "saved");
    data.ok("job delete data-a --cascade");
    web.says("job history web-b", "was deleted");
    assert!(!data.ok("undo --yes --json").contains("web-b"));
    web.apply(&job("web-b", "parents: [data-a]"), true, "up to date");
    admin.fails("pause --team wbe", "not found");
    admin.ok("pause --team web");
    web.says("pauses", "team web");
    web.fails("resume --team web", "an operator of the cluster has set");
    data.fails("resume --team web", "(403)");

    admin.ok("role set old --rank editor --job old-*");
    let old = admin.invite("old --role old");
    old.apply(&job("old-a", ""), true, "saved");
    admin.apply(&job("old-a", ""), true, "up to date");
    admin.apply(&job("old-a", "confined: false"), true, "- confined: true");
    let said = old.ok("backup").replace("metadata", "");
    // Rules that are newer than the built-in ones are in base64, which has any short word.
    let said: String = said.lines().filter(|it| !it.starts_with("{\"timezone_rules\"")).collect();
    assert!(["web", "data", "holidays"].iter().all(|it| !said.contains(it)), "{said}");
    admin.ok("backup all.jsonl");
    let other = Cluster::start_with(1, 0, &["--encrypt", KEY]);
    let (heir, file) = (User::admin(&other), cluster.path("all.jsonl"));
    heir.fails(&format!("restore {} --job web-a", file.display()), "belongs to the team web");
    assert!(!heir.ok(&format!("restore {}", file.display())).contains("set again"));
    assert_eq!(heir.ok("export -"), admin.ok("export -"));
    assert_eq!(heir.ok("secret list"), admin.ok("secret list"));
    User { cluster: &other, token: web.token }.says("whoami", "web:admin");
}
