//! The job options and requests that the clients of a plan use, and how often: [`Features`].

use std::collections::BTreeMap;
use std::fmt;

use cronclave_core::jobs::options::JobOption;
use cronclave_core::state::level::Level;

macro_rules! request_kinds {
    ($($level:ident: $($kind:ident = $name:literal),+;)+) => {
        /// What a client asks for.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum RequestKind { $($($kind,)+)+ }

        impl RequestKind {
            /// All kinds, each with its name and the level that it needs.
            pub(crate) const ALL: &[(Self, &str, Level)] =
                &[$($((Self::$kind, $name, Level::$level),)+)+];

            /// Returns its name and the level that it needs.
            pub(crate) fn describe(self) -> (&'static str, Level) {
                match self { $($(Self::$kind => ($name, Level::$level),)+)+ }
            }
        }
    };
}

request_kinds! {
    FIRST: Delete = "delete", Toggle = "toggle", Run = "run", Save = "save";
    CLOCK: Zone = "zone";
    RULES: Force = "force", DeleteTree = "delete-tree", Cancel = "cancel", Pause = "pause-jobs",
        PauseCluster = "pause-cluster", Limit = "limit", Calendar = "calendar",
        Misfire = "default-misfire", ForgetRuns = "forget-runs", Count = "count";
    ACCESS: RunWith = "run-with", Token = "token", Role = "role", ListAs = "list-as";
    EXECUTORS: Secret = "secret", Notify = "notify";
    BATCHES: Batch = "batch";
    ZONE_RULES: ZoneRules = "zone-rules";
    TRANSACTIONS: Transaction = "transaction", Restore = "restore", Undo = "undo",
        Rename = "rename", Rekey = "rekey", Owners = "owners";
    STEPS: RunAs = "run-as", Approve = "approve", Rerun = "rerun", Backfill = "backfill";
    TEAMS: SetTeam = "set-team";
    FLEET: Drain = "drain";
    ACKNOWLEDGEMENTS: Acknowledge = "acknowledge";
    RERUNS: RerunMissing = "rerun-missing", MarkDone = "mark-done";
    SURVIVORS: GiveUp = "give-up";
    STEPS: Edit = "edit";
    OLD_CLUSTER: ReleaseLeases = "release-leases";
    BACKUP_AGE: BackupSaved = "backup-saved";
}

/// The fields that jobs have in Dkron, and forms of their schedules and commands.
const JOB_FIELDS: &str = "tags retries concurrency metadata ephemeral disabled starts_at \
                          expires_at processors cron local-hours after uses-secret job-step \
                          wait-step date-filters image-tag boolean-condition";

/// Habits of clients: their jobs belong to teams, they call with any token, create a job that they
/// miss, give a pause an end, send requests that are planned on the same state, and name a wrong
/// parent or parameter. Their processes take seconds to end when they are killed, or run for long.
/// Their notification rules wait for several failures. Steps give lists of up to 20 items. Even a
/// few jobs belong to three teams. Processes survive their end. The last agent enforces no leases.
const HABITS: &str = "team any-token recreate timed-pause race mistake slow-kill long-run \
                      after-failures long-list three-teams survivor no-leases";

/// With any number above 0, nodes join, renew their certificates, and rotate their keys.
pub(crate) const CERTIFICATES: &str = "certificates";

/// With any number above 0, the run ends with the loss of all servers, and a recovery.
pub(crate) const RECOVERY: &str = "recovery";

/// With any number above 0, the cluster after that loss is restored from a backup instead.
pub(crate) const FROM_BACKUP: &str = "from-backup";

/// With any number above 0, clients never insist on work that is done or lost.
pub(crate) const CAREFUL: &str = "careful";

/// The percentage of the repairs in which careful clients insist on finished work after all.
pub(crate) const WHOLE: &str = "whole";

/// With any number above 0, clients never give `--allow-repeats`. Otherwise they always do.
pub(crate) const NO_REPEATS: &str = "no-repeats";

/// The weight of small edits among the requests. Clients then also rerun jobs without steps by
/// their id, and name the day of a nightly job.
pub(crate) const EDIT: &str = "edit";

/// The percentage of the jobs that run once a day, a few seconds after they are saved.
pub(crate) const NIGHTLY: &str = "nightly";

/// The features that a seed draws from streams of their own.
pub(super) const DRAWN_APART: [&str; 9] =
    [CERTIFICATES, RECOVERY, CAREFUL, AT_LIMIT, FROM_BACKUP, WHOLE, NIGHTLY, EDIT, NO_REPEATS];

/// The percentage of the jobs with a field just below, at or just above its limit.
pub(crate) const AT_LIMIT: &str = "at-limit";

/// The features of a plan that names none.
const PLAIN: &str = "delete=10 toggle=10 run=20 save=60";

/// Options that stand for a set of features. Their value scales the set, in percent.
const SHARES: [(&str, &str); 4] = [
    ("variety", "tags=80 retries=100 ephemeral=30 starts_at=25 expires_at=25 zone=5 run-with=8"),
    (
        "rules",
        "parents=50 run_on=80 concurrency=80 metadata=50 retries=70 retry_backoff=55 \
         retry_jitter=25 retry_on=80 retry_lost=20 node_wait=25 misfire=30 misfire_grace=15 \
         misfire_max=15 calendars=15 expect_start_within=15 expect_end_by=15 max_runtime=15 \
         cancel=14 pause-jobs=8 pause-cluster=5 limit=14 calendar=3 default-misfire=3 force=3 \
         delete-tree=3 forget-runs=2 count=2",
    ),
    ("timed-pauses", "timed-pause=100"),
    ("secrets", "uses-secret=100 secret=15 notify=15"),
];

/// Options that stand for a set of features, each with the number of jobs per unit of its value.
const COUNTS: [(&str, usize, &str); 3] = [
    (
        "steps",
        1,
        "steps=80 params=100 at_once=100 concurrency=80 retries=70 retry_on=70 misfire_grace=100 \
         timed-pause=100 save=8 delete=2 toggle=0 run=0 cancel=18 rerun=27 backfill=15 \
         pause-jobs=3 run-as=12 approve=30",
    ),
    (
        "teams",
        5,
        "team=100 steps=15 metadata=80 uses-secret=40 shared_with=50 parents=20 tags=60 \
         concurrency=40 misfire_grace=100 save=15 delete=3 delete-tree=2 toggle=3 run=40 force=7 \
         cancel=4 secret=10 notify=6 limit=6 token=6 set-team=3",
    ),
    (
        "fleet",
        1,
        "slots=50 priority=60 sticky=30 prefer=25 pause_after_failures=30 tags=30 concurrency=20 \
         misfire_grace=100 save=4 delete=1 toggle=0 run=80 force=5 cancel=3 drain=5",
    ),
];

/// A number from 0 to 100 for each feature. For a request it is its weight among the requests, and
/// else the percentage of the jobs or requests that have the feature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Features(BTreeMap<&'static str, u32>);

impl Default for Features {
    fn default() -> Self {
        Self::of(PLAIN)
    }
}

impl Features {
    /// Returns the names of all features. Those of job options come from the product's table.
    pub fn names() -> impl Iterator<Item = &'static str> {
        let options = JobOption::all().map(|option| option.name);
        let requests = RequestKind::ALL.iter().map(|kind| kind.1);
        options.chain(JOB_FIELDS.split(' ')).chain(HABITS.split(' ')).chain(requests).chain([
            CERTIFICATES,
            RECOVERY,
            CAREFUL,
            AT_LIMIT,
            FROM_BACKUP,
            WHOLE,
            NIGHTLY,
            NO_REPEATS,
        ])
    }

    /// Returns the features of a text that is known to be valid.
    pub(crate) fn of(text: &str) -> Self {
        let mut features = Self(BTreeMap::new());
        features.read(text, 100).expect("the features are valid");
        features
    }

    pub(crate) fn get(&self, name: &str) -> u32 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// Replaces the requests by those in `text`, which is known to be valid.
    pub(crate) fn replace_requests(&mut self, text: &str) {
        RequestKind::ALL.iter().for_each(|kind| self.set(kind.1, 0));
        self.read(text, 100).expect("the features are valid");
    }

    /// Sets the number of a feature; 0 switches it off.
    pub fn set(&mut self, name: &'static str, value: u32) {
        match value {
            0 => self.0.remove(name),
            _ => self.0.insert(name, value),
        };
    }

    /// Reads words such as `steps=50`, and sets each feature to `percent` of its number.
    pub(super) fn read(&mut self, text: &str, percent: u32) -> Result<(), String> {
        for word in text.split_whitespace() {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            let name = Self::names().find(|it| *it == name).ok_or_else(|| {
                format!("{name:?} is not one of {}", Vec::from_iter(Self::names()).join(", "))
            })?;
            let value = value.parse::<u32>().ok().filter(|value| *value <= 100);
            let value = value.ok_or_else(|| format!("{word:?}: {name}=N, from 0 to 100"))?;
            self.set(name, (value * percent).div_ceil(100));
        }
        Ok(())
    }

    /// Reads an option that stands for a set of features, and may change the number of `jobs`.
    pub(super) fn read_set(
        &mut self,
        (name, value): (&str, u8),
        jobs: &mut usize,
    ) -> Result<(), String> {
        let count = COUNTS.iter().find(|set| set.0 == name);
        match (value, count, SHARES.iter().find(|set| set.0 == name)) {
            (0, ..) => Ok(()),
            (_, Some((_, each, set)), _) => {
                let earlier = if self.get("recreate") > 0 { *jobs } else { 0 };
                *jobs = earlier + each * usize::from(value) + usize::from(name == "steps");
                self.read(&format!("recreate=100 cron=100 {set}"), 100)
            }
            (..=100, _, Some((_, set))) => self.read(set, value.into()),
            _ => Err("at most 100".to_owned()),
        }
    }
}

/// Shows the features that differ from the default.
impl fmt::Display for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = Self::default();
        let names = Self::names().filter(|name| self.get(name) != plain.get(name));
        let words: Vec<String> = names.map(|name| format!("{name}={}", self.get(name))).collect();
        f.write_str(&words.join(" "))
    }
}
