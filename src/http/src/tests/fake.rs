//! The test node's replies: it applies writes at once.

use cronclave_base::collections::string_map::StringMap;
use cronclave_jobs::history::audit_entry::Author;
use cronclave_scheduler::planning::moved_runs;
use cronclave_scheduler::planning::plan::edits::with_timings;

use super::*;

impl FakeNode {
    pub(super) fn new() -> Self {
        let limits = Limits { rows_per_job: 10_000, ..Limits::default() };
        let history = Store::open(MemoryBackend::new(), limits).unwrap();
        let (jobs, outputs) = (Jobs::default(), VecDeque::new());
        Self { jobs, history, index: 0, mood: Mood::Works, asked: Vec::new(), outputs }
    }

    pub(super) fn answer(&mut self, request: Request) -> Option<Reply> {
        self.asked.push(request.clone());
        match &mut self.mood {
            Mood::Works | Mood::ClockIsBehind => {}
            Mood::FailsAfter(0, error) | Mood::Fails(error) => {
                return Some(Reply::Failed(error.clone()));
            }
            Mood::FailsAfter(left, _) => *left -= 1,
            Mood::Lags(error) if matches!(request, Request::Read(Consistency::Linearizable)) => {
                return Some(Reply::Failed(error.clone()));
            }
            Mood::HistoryStalls if matches!(request, Request::Executions { .. }) => {
                return Some(Reply::Failed(RequestError::HistoryUnavailable("slow".to_owned())));
            }
            Mood::Lags(_) | Mood::HistoryStalls | Mood::Leaderless | Mood::Stops => {}
            Mood::Hangs => return None,
            Mood::Confused => return Some(Reply::Left),
        }
        Some(match request {
            Request::Write(write) => Reply::Written(Box::new(self.write(write, None))),
            Request::WriteBy(by, write) => match write.authorize(&self.jobs, &by) {
                Ok(()) => Reply::Written(Box::new(self.write(write, Some(by)))),
                Err(error) => Reply::Failed(error),
            },
            Request::Transaction(by, transaction) => {
                let mut applied = Applied::SettingsChanged;
                for write in transaction.writes() {
                    if let Some(Err(error)) = by.as_ref().map(|it| write.authorize(&self.jobs, it))
                    {
                        return Some(Reply::Failed(error));
                    }
                    if !matches!(applied, Applied::Rejected(_)) {
                        applied = self.write(write.clone(), by.clone());
                    }
                }
                Reply::Written(Box::new(applied))
            }
            Request::ExecutionsAs(role, job, ..) if self.jobs.hides(&role, &job) => {
                Reply::Failed(RequestError::JobNotFound(job))
            }
            Request::ExecutionsAs(_, job, select, _) => self.executions(job, select),
            Request::Read(_) => Reply::View(Box::new(View {
                state: self.jobs.clone(),
                applied: Some(LogIndex(self.index)),
                leader: Some(node_name()),
            })),
            Request::Executions { job, select, .. } => self.executions(job, select),
            Request::Output { .. } => {
                Reply::Output(self.outputs.pop_front().unwrap_or(Output::Absent))
            }
            Request::Members => Reply::Members(vec![member()]),
            Request::Status => Reply::Status(Box::new(self.status())),
            Request::Leave => Reply::Left,
            Request::Remove { member, is_forced: true } if member == "a/b" => Reply::Removed,
            Request::Remove { member, .. } => Reply::Failed(RequestError::ServerNotFound(member)),
            Request::HandOver { to: Some(to) } => Reply::HandsOver(NodeName::new(to).unwrap()),
            Request::HandOver { to: None } => {
                Reply::Failed(RequestError::NotHandedOver("no other server answers".to_owned()))
            }
        })
    }

    pub(super) fn executions(&self, job: JobName, select: Select) -> Reply {
        if let Select::Deeds { .. }
        | Select::Ended { .. }
        | Select::During { .. }
        | Select::DuringByPrefix { .. }
        | Select::OnNode { .. }
        | Select::OnNodeByPrefix { .. }
        | Select::Latest { .. }
        | Select::Scheduled { .. } = select
        {
            let page = self.history.page(&Query { job, open: Vec::new(), select }).unwrap();
            return Reply::Executions(Box::new(page));
        }
        let Some(stored) = self.jobs.job(&job) else {
            return Reply::Failed(RequestError::JobNotFound(job));
        };
        let open = self.jobs.open_of(stored).cloned().collect();
        let page = self.history.page(&Query { job, open, select }).unwrap();
        Reply::Executions(Box::new(page))
    }

    pub(super) fn write(&mut self, write: Write, by: Option<Arc<Author>>) -> Applied {
        let command = match write {
            Write::PutJob(spec) => {
                let next = (spec.schedule != NEVER).then(|| self.stamp());
                let timing = Timing { anchor: self.stamp(), next };
                Command::PutJob { spec, timing }
            }
            Write::DeleteJob(name) => Command::DeleteJob { name },
            Write::ToggleJob(name) => {
                let revision = self.jobs.job(&name).map(|job| job.revision).unwrap_or_default();
                Command::ToggleJob { name, revision, next: None }
            }
            Write::RunJob(job) => {
                let revision = self.jobs.job(&job).map(|job| job.revision).unwrap_or_default();
                let plan = Plan::Run(vec![Target { id: NodeId(1), name: node_name() }]);
                let (trigger, due) = (Trigger::Manual, self.stamp());
                Command::Claim(vec![Claim { job, revision, trigger, due, next: None, plan }])
            }
            Write::ZoneRules(update) => {
                moved_runs::command(&self.jobs, &update, self.stamp()).unwrap()
            }
            Write::SetTimezone(timezone) => Command::Settings { timezone },
            Write::ForceJob(job) => {
                let revision = self.jobs.job(&job).map(|job| job.revision).unwrap_or_default();
                let plan = Plan::Force(vec![Target { id: NodeId(1), name: node_name() }]);
                let (trigger, due) = (Trigger::Manual, self.stamp());
                Command::Claim(vec![Claim { job, revision, trigger, due, next: None, plan }])
            }
            Write::DeleteTree(name) => Command::DeleteTree { name },
            Write::Cancel { execution, reason } => Command::Cancel { execution, reason },
            Write::Rule(rule) => Command::Rule(rule),
            Write::ForgetRuns(name) => Command::ForgetRuns { name },
            Write::Count(name, counts) => Command::Count { name, counts },
            Write::Access(change) => Command::Access(change),
            Write::Batch(edits) => {
                Command::Batch(with_timings(&self.jobs, &edits, self.stamp()).unwrap())
            }
            Write::Part(part) => {
                let edits = with_timings(&self.jobs, &part.edits, self.stamp()).unwrap();
                Command::Transaction(part.with(edits))
            }
            Write::Run(command) => Command::Run(command),
            Write::Node(name, change) => Command::Node(name, change),
            Write::BackupSaved => Command::BackupSaved,
            Write::Trust(it) => Command::Trust(it),
            Write::Acknowledge(it) => Command::Acknowledge(it),
            Write::RunAs(job, options) => {
                let settings = options.settings.clone().expect("only a leader knows other options");
                self.claim_with(job, options.is_forced, settings)
            }
            Write::RunWith { name, is_forced, settings } => {
                self.claim_with(name, is_forced, settings)
            }
        };
        self.apply_by(command, by)
    }

    fn claim_with(&self, job: JobName, is_forced: bool, settings: Arc<StringMap>) -> Command {
        let revision = self.jobs.job(&job).map(|job| job.revision).unwrap_or_default();
        let targets = vec![Target { id: NodeId(1), name: node_name() }];
        let plan = Plan::With { targets, is_forced, settings };
        let (trigger, due) = (Trigger::Manual, self.stamp());
        Command::Claim(vec![Claim { job, revision, trigger, due, next: None, plan }])
    }

    pub(super) fn apply(&mut self, command: Command) -> Applied {
        self.apply_by(command, None)
    }

    fn apply_by(&mut self, command: Command, by: Option<Arc<Author>>) -> Applied {
        self.index += 1;
        let entry = Stamped { stamp: self.stamp(), id: None, command, by };
        let index = LogIndex(self.index);
        let (applied, changes) = self.jobs.apply(index, &entry);
        let changes: Vec<_> = changes.into_iter().map(|change| (index, change)).collect();
        self.history.apply(index, &changes).unwrap();
        applied
    }

    pub(super) fn stamp(&self) -> Wall {
        Wall::from_secs(1_700_000_000 + i64::try_from(self.index).unwrap())
    }

    pub(super) fn status(&self) -> NodeStatus {
        let leads = !matches!(self.mood, Mood::Leaderless);
        NodeStatus {
            id: NodeId(1),
            name: node_name(),
            server: true,
            cluster: None,
            tags: BTreeMap::from([("role".to_owned(), "web".to_owned())]),
            term: Term(3),
            leader: leads.then(node_name),
            is_leader: leads,
            applied: Some(LogIndex(self.index)),
            committed: Some(LogIndex(self.index)),
            voters: vec![node_name()],
            running: 0,
            disk_full: None,
            waiting_for: (!leads).then(|| "3 servers, know 1".to_owned()),
            in_doubt: None,
            is_stopping: matches!(self.mood, Mood::Stops),
            divided: Some("apart".to_owned()),
            observed: Observed {
                clocks: Vec::from_iter(
                    matches!(self.mood, Mood::ClockIsBehind).then(|| (node_name(), -600)),
                ),
                history_behind: matches!(self.mood, Mood::HistoryStalls),
                division: Some(Division { what: "apart".to_owned(), remedy: "join".to_owned() }),
                ..Observed::default()
            },
        }
    }
}
