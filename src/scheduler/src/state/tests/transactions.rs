//! Tests of transactions, and of the permissions of their clients.

use super::*;
use crate::history::audit_entry::Author;
use crate::model::access::{self, AccessChange, Credential, Denial, Rank, Token};
use crate::model::definitions::{Definition, Edit, Item};
use crate::planning::plan::edits::with_timings_after;
use crate::state::level::Level;
use crate::state::parts::Part;
use crate::state::transactions::PARTS_MAX;

impl Bench {
    pub(super) fn newest_level() -> Self {
        let mut bench = Self::default();
        bench.raise_to(Level::KNOWN);
        bench
    }

    fn saving(&self, job: &str) -> Edit {
        let after = Item::from(Arc::new(spec(job)));
        Edit::new(self.state.item(&after.definition), after)
    }

    /// Returns the command for the part `number` of the transaction `id`, which has one edit in
    /// each.
    fn part(&self, id: u64, edits: &[Edit], number: usize) -> Command {
        let mut part = Part::new(number as u32, edits.len(), vec![edits[number].clone()]);
        part.transaction.seq = id;
        let staged = self.state.staged_before(&part).map(|(edit, _)| edit);
        Command::Transaction(
            part.with(with_timings_after(&self.state, staged, &part.edits, self.now).unwrap()),
        )
    }

    fn send(&mut self, id: u64, edits: &[Edit], number: usize) -> Applied {
        self.run(self.part(id, edits, number))
    }

    pub(super) fn commit(&mut self, edits: &[Edit]) -> Applied {
        (0..edits.len()).map(|number| self.send(0, edits, number)).last().unwrap()
    }

    fn run_by_token(&mut self, command: Command) -> Applied {
        let credential = Some(Credential::of(&[1; 32]));
        let by = Some(Arc::new(Author { name: "ci".to_owned(), from: String::new(), credential }));
        self.log.push(Stamped { stamp: self.now, id: None, command, by });
        self.state.apply(LogIndex(self.log.len() as u64), self.log.last().unwrap()).0
    }

    fn give_role(&mut self, rank: Rank, jobs: &str) {
        let role = access::Role {
            rank,
            jobs: vec![jobs.to_owned()],
            labels: Vec::new(),
            teams: Vec::new(),
        };
        self.run(Command::Access(AccessChange::SetRole { name: "team".to_owned(), role }));
        let (role, expires) = ("team".to_owned(), Some(secs(100)));
        let token = Token { hash: [1; 32], role, created: self.now, expires, used: None };
        self.run(Command::Access(AccessChange::Grant { name: "ci".to_owned(), token }));
    }
}

#[test]
fn staged_parts_show_nowhere_and_survive_a_snapshot() {
    let mut bench = Bench::newest_level();
    let edits = ["a", "b", "c"].map(|job| bench.saving(job));
    assert_eq!(
        [0, 1].map(|number| bench.send(1, &edits, number)),
        [Applied::Staged, Applied::Staged]
    );
    assert_eq!((bench.state.job_count(), bench.state.next_due()), (0, None));
    bench.state = crate::codec::decode("state", &crate::codec::encode(&bench.state)).unwrap();
    assert!(matches!(bench.send(1, &edits, 2), Applied::Saved(_)));
    assert_eq!((bench.state.job_count(), bench.state.staged_parts()), (3, 0));
}

#[test]
fn commit_saves_nothing_if_a_staged_job_was_changed_meanwhile() {
    let mut bench = Bench::newest_level();
    let edits = ["a", "b", "c"].map(|job| bench.saving(job));
    bench.send(1, &edits, 0);
    bench.send(1, &edits, 1);
    bench.put(JobSpec { retries: 1, ..spec("b") });
    assert_eq!(bench.send(1, &edits, 2), Applied::Rejected(Reject::Changed));
    assert_eq!((bench.state.job_count(), bench.state.staged_parts()), (1, 0));
}

#[test]
fn parts_are_dropped_after_a_minute_and_by_a_new_time_zone() {
    for (later, command) in
        [(61, Command::Mark(Vec::new())), (1, Command::Settings { timezone: "Asia/Tokyo".into() })]
    {
        let mut bench = Bench::newest_level();
        let edits = ["a", "b"].map(|job| bench.saving(job));
        bench.send(1, &edits, 0);
        bench.at(later).run(command);
        assert_eq!(bench.state.staged_parts(), 0);
        assert_eq!(bench.send(1, &edits, 1), Applied::Rejected(Reject::PartsDropped));
        assert_eq!(bench.state.job_count(), 0);
    }
}

#[test]
fn time_that_passes_before_the_commit_does_not_run() {
    let mut bench = Bench::newest_level();
    let edits = ["a", "b"].map(|job| bench.saving(job));
    bench.send(1, &edits, 0);
    bench.at(25).send(1, &edits, 1);
    assert_eq!((bench.job("a").next, bench.job("a").cursor), (Some(secs(25)), secs(25)));
    assert!(bench.rows_of("a").is_empty());
}

#[test]
fn staged_parts_of_all_transactions_are_limited() {
    let mut bench = Bench::newest_level();
    let edits = ["a", "b"].map(|job| bench.saving(job));
    (0..PARTS_MAX as u64).for_each(|id| assert_eq!(bench.send(id, &edits, 0), Applied::Staged));
    assert_eq!(bench.send(9_999, &edits, 0), Applied::Rejected(Reject::TooManyParts));
    assert!(matches!(bench.send(7, &edits, 1), Applied::Saved(_)));
}

#[test]
fn role_counts_as_it_is_at_the_commit() {
    let denied = |denial| Applied::Rejected(Reject::Denied(denial));
    let revoke = Command::Access(AccessChange::Revoke { name: "ci".to_owned() });
    type Meanwhile<'a> = &'a dyn Fn(&mut Bench);
    let cases: [(Meanwhile<'_>, Denial); 4] = [
        (&|bench| bench.give_role(Rank::Operator, "web-*"), Denial::Rank(Rank::Editor)),
        (&|bench| bench.give_role(Rank::Editor, "web-b"), Denial::NotCovered),
        (&|bench| drop(bench.run(revoke.clone())), Denial::Credential),
        (&|bench| bench.now = secs(100), Denial::Credential),
    ];
    for (meanwhile, denial) in cases {
        let mut bench = Bench::newest_level();
        bench.at(90).give_role(Rank::Editor, "web-*");
        let edits = ["web-a", "web-b"].map(|job| bench.saving(job));
        assert_eq!(bench.run_by_token(bench.part(1, &edits, 0)), Applied::Staged);
        meanwhile(&mut bench);
        assert_eq!(bench.run_by_token(bench.part(1, &edits, 1)), denied(denial));
        assert_eq!(bench.state.job_count(), 0);
    }
}

#[test]
fn job_of_a_later_part_gets_a_time_zone_that_comes_after_an_unchanged_job() {
    let mut bench = Bench::newest_level();
    bench.put(spec("child"));
    let nightly = JobSpec { schedule: "0 0 3 * * *".into(), ..spec("nightly") };
    let wanted =
        [Item::from(Definition::Timezone("Asia/Kolkata".into())), Arc::new(nightly).into()];
    let [zone, job] = wanted.map(|it| Edit::new(bench.state.item(&it.definition), it));
    bench.commit(&[bench.saving("child"), zone, job]);
    let next = bench.state.job(&name("nightly")).unwrap().next.unwrap().to_string();
    assert!(next.ends_with("T21:30:00Z"), "{next}");
}

#[test]
fn job_outside_of_the_role_cannot_be_touched_or_renamed_into_it() {
    let mut bench = Bench::newest_level();
    bench.give_role(Rank::Admin, "web-*");
    let other = bench.put(spec("db"));
    let execution = bench.fire("db", &["n1"])[0];
    let rename = Edit::new(Arc::clone(&other.spec).into(), Arc::new(spec("web-db")).into());
    let zone = Edit::new(
        Definition::Timezone(String::new()).into(),
        Definition::Timezone("UTC".into()).into(),
    );
    for (command, denial) in [
        (Command::DeleteJob { name: name("db") }, Denial::Hidden),
        (Command::ForgetRuns { name: name("db") }, Denial::Hidden),
        (Command::Cancel { execution, reason: String::new() }, Denial::Hidden),
        (
            Command::Claim(vec![bench.claim_of("db", Trigger::Manual, Plan::Run(vec![]))]),
            Denial::Hidden,
        ),
        (bench.part(1, &[rename], 0), Denial::Hidden),
        (bench.part(1, &[zone], 0), Denial::OnlySomeJobs),
        (Command::DeleteTree { name: name("web-a") }, Denial::OnlySomeJobs),
    ] {
        assert_eq!(bench.run_by_token(command), Applied::Rejected(Reject::Denied(denial)));
    }
}

#[test]
fn state_below_level_9_applies_a_write_whatever_its_credential() {
    let mut bench = Bench::default();
    bench.raise_to(Level::BATCHES);
    bench.put(spec("a"));
    assert!(matches!(
        bench.run_by_token(Command::DeleteJob { name: name("a") }),
        Applied::Deleted(_)
    ));
}
