//! The variants and public fields of the library's types in the release `736cc118`. This file does
//! not compile if one of them is gone.

#![allow(elided_lifetimes_in_paths, reason = "the list has only the names of types")]

items! {
    cli::addr::AddrError { Ambiguous HostPort NoInterface NoPublic Template }
    codec::backup::File { Backup Text }
    codec::backup::ReadError { Invalid TooLarge }
    codec::frame::FrameError { Checksum Kind Magic TooLong Version }
    codec::frame::Lane { Append Bulk Control }
    codec::log::DamageReason { Checksum EntriesMissing Header NewerFormat OutOfOrder SnapshotMissing
        Unchained Unreadable WrongCluster WrongNode WrongNumber }
    codec::log::EncodeError { OutOfOrder TooLong TooManyFacts }
    codec::log::RecoverError { Damage Load }
    codec::log::Seen { Mark Record Span }
    codec::log::SegmentEnd { Broken Clean NeverBegun }
    codec::log::Step { Create Remove Sync SyncDir Write }
    codec::record::Record { Checkpoint Committed Doubt Entry Local Purge Reset Settled Truncate
        Vote }
    codec::snapshot::SnapshotDamage { Checksum NewerFormat Unreadable }
    codec::value::ValueError { End Flag NewerFormat NotDescribed Number Refused Text UnknownLength
        UnknownVariant }
    consensus::Appended { Conflict HigherVote Success }
    consensus::Ballot { Binding Pre }
    consensus::ChangeError { InProgress NotLeader Refused Unknown }
    consensus::Content { Blank Command Membership }
    consensus::Described { Command Other }
    consensus::Inadmissible { BadChunk BadMembership BeyondVote ContradictsCommitted
        ContradictsItself DamagedSnapshot ForgedOwnVote LostEntries NoSession NotConsecutive
        NotItsVote NumberTooHigh SecondLeader WrongCommit WrongVoteState }
    consensus::ProposeError { Busy LeaseExpired LogFull NotLeader Unknown }
    consensus::Reach { Empty Growing Upto }
    consensus::RescueError { Decode NoMembership NotAMember }
    consensus::Settled { ByLeader WithoutQuorum }
    consensus::SnapshotDone { Built Installed Read Received Verified }
    consensus::SnapshotTask { Build Close Discard Install Read Receive Verify }
    consensus::TransferError { InDoubt InProgress NotLeader NotReachable NotVoter }
    consensus::TransferRefused { LogNotFlushed VoteChanged }
    consensus::Trust { InDoubt Sure }
    consensus::Waiting { Election Leader Voters }
    dispatch::agent::Effect { EndLeftover Kill Launch Persist Refused Release Report TakeOver }
    dispatch::agent::Fact { Acknowledged Ended Starting }
    dispatch::backfills::Earlier { Active Failed NotRun Succeeded Unknown }
    dispatch::message::Message { Ack Cancel Order Report }
    dispatch::message::Progress { Finished Started }
    dispatch::output::Answer { Absent Busy Part }
    dispatch::output::Patience { AtOnce Waits }
    dispatch::output::Position { Byte End }
    dispatch::output::Stage { Ended Open }
    dispatch::plan::collisions::Cause { ClockChange Holiday LeftOut Limit Node Overlap Peak Slots }
    dispatch::plan::undo::Changes { After Last One }
    dispatch::repeats::RepeatError { Active Changed Impossible }
    dispatch::repeats::Version { Current Original }
    dispatch::report::ReportError { Future NoJob Reversed TooLong TooManyLines TooManyRecords }
    dispatch::report::result::Verdict { Cancelled Disabled Failed Late Lost MadeUp Missed OnTime
        Pending Skipped Unknown }
    driver::Turn { Again Wait }
    executors::Executor { Message Plugin }
    executors::FieldKind { Choice Flag Ignored Line Object Text }
    executors::Mechanism { Plain Sha256 Sha512 }
    executors::Pull { Always Missing Never }
    executors::SettingsError { Missing NoCommand Operator UnknownKey Value Words }
    executors::Tls { Checked Off Unchecked }
    executors::command_words::WordsError { Backslash Quote }
    executors::output_processors::Processor { Elasticsearch Files Fluent Log Syslog }
    executors::plugins::PluginKind { Executor Processor }
    executors::plugins::Plugins { Any Only }
    executors::references::Format { Json Plain Raw }
    executors::references::RunFact { Date Id Item PreviousDate PreviousTime Time }
    executors::references::Subject { Param Result Run }
    history::audit_entry::Act { Access Acknowledge Approval Backfill Calendar Cancel Change Create
        Delete Forget Limit Misfire Node Notify Pause Repeat Resume Run Secret Timezone
        TimezoneRules }
    history::change::Change { Did Forget Put Rename }
    history::query::Order { Ascending Descending }
    history::query::Select { Deeds During DuringByPrefix Ended Latest OnNode OnNodeByPrefix One Part
        Scheduled StepsOf WithoutSteps }
    history::query::Sort { Attempt Due FinishedAt Id StartedAt }
    history::query::Subject { Anything Job }
    history::store::HistoryError { Block Damaged Io NewerFormat Stopped }
    id::JobNameError { Empty Illegal TooLong }
    jobs::access::AccessChange { DropRole Expel Grant Revoke SetRole SetTeam Used }
    jobs::access::Credential { NoToken Token }
    jobs::access::Denial { Credential Hidden NoCalendar NotApprover NotCovered NotOfTheTeam
        OnlySomeJobs ParentNotShared Rank SecretOfOthers TeamIsFull }
    jobs::access::Rank { Admin Editor Operator Viewer }
    jobs::backfill::BackfillStatus { Cancelled Done Paused Running }
    jobs::backfill::Redo { All Failed None }
    jobs::calendars::Days { Range Weekly Yearly }
    jobs::definitions::Definition { Calendar Expelled Job Limit Misfire Notification Pause Role
        Secret Team Timezone Token }
    jobs::definitions::DefinitionKind { Calendar Expelled Job Limit Misfire Notification Pause Role
        Secret Team Timezone Token }
    jobs::execution::Outcome { Cancelled Claimed Failed Lost Missed Running Skipped Succeeded
        Waiting }
    jobs::execution::Trigger { Manual Parent Retry Schedule }
    jobs::job::Concurrency { Allow Forbid Queue Replace }
    jobs::json::SpecError { Invalid Payload }
    jobs::nodes::NodeChange { Drain Forget Resume }
    jobs::notifications::Occasion { Approval Failure Late Lost Missed Overdue Paused Recovery Start
        Success }
    jobs::options::CatchUp { All Latest None }
    jobs::options::Keeps { Tail Whole }
    jobs::options::OptionKind { Choice Count Duration Flag Names Object Objects Priority Tags Text }
    jobs::options::RetryOn { Any Other Same }
    jobs::options::RunOn { Completion Failure Success }
    jobs::options::hook::Proof { Signature Token }
    jobs::options::parameters::ParamType { Boolean Choice Date Integer List Text }
    jobs::options::steps::Elements { Of Written }
    jobs::options::steps::Source { Param Result }
    jobs::options::steps::StepRunOn { Always Completion Failure Success }
    jobs::pause_scope::PauseEnd { After At }
    jobs::pause_scope::Scope { Cluster Job Label }
    jobs::run_status::JobStatus { Failed PartiallyFailed Success Untriggered }
    jobs::secrets::SecretUsers { Both Jobs Rules }
    jobs::workflow_run::RepeatFrom { Failures Start Step }
    jobs::workflow_run::StepStatus { Active Blocked Failed LeftOut Pending Succeeded }
    membership::autopilot::Change { InFlight Settled }
    membership::autopilot::Health { Alive Dead }
    membership::autopilot::Role { Learner Voter }
    membership::autopilot::Step { AddLearner HandOver Promote Readdress Remove RemoveLearner
        Replace }
    membership::autopilot::Wish { Leave Stay }
    membership::formation::FormationEffect { Initialize Persist Send Waiting }
    membership::formation::Message { Pledge Propose Refuse Release }
    membership::formation::Pledge { Open Sealed }
    membership::formation::Refusal { Expect Founded Invalid NotVirgin Pledged TooMany }
    membership::formation::Start { Alone Joining }
    membership::gossip::DatagramError { Foreign Full Malformed OtherCluster TooLong }
    membership::gossip::Profile { Lan Local Wan }
    membership::roster::RosterEffect { Datagram Down Introduce Introduced JoinFailed Left Rejected
        Renewed Resolve Up }
    node::BootError { Consensus Local }
    node::Timer { Consensus Formation Gossip Links Repeat Request Schedule Stop }
    node::config::NodeRole { Agent Server }
    node::io::Event { AccessKnown ClockOff ClockSet ClusterJoined DiskFree DiskFull HistoryBehind
        HistoryCaughtUp InDoubt JobDeleted JobStored JobTrouble Launching LeaderKnown LeadershipLost
        LeadershipWon LevelRaised MemberDown MemberLeft MemberUp NoLeader Refused Rejected RunEnded
        RunMarked RunStarted SettingNotice Settled TimeoutsChanged VotersChanged }
    node::io::Input { ConnectFailed Connected Datagram Delivery Detach Disconnected DiskFailed
        DiskFree DiskFull Frame HistoryKept HistoryRead HistoryRoom OutputRead Persisted Request
        Resolved Retag RunFinished RunStarted Shutdown SnapshotDone Timeout Told }
    node::io::Output { Close Datagram Dial EndLeftover Event Halt History Kill Launch Persist
        ReadHistory ReadOutput Reincarnate Release Reply Resolve Send Snapshot Stopped TakeOver
        Tell }
    node::policy::ZoneOrigin { Machine Set Unknown }
    node::request::Consistency { Linearizable Stale }
    node::request::MemberStatus { Alive Failed Left }
    node::request::RaftRole { Leader Learner None Voter }
    node::request::Reply { Executions Failed HandsOver Left Members Output Removed Status View
        Written }
    node::request::Request { Executions ExecutionsAs HandOver Leave Members Output Read Remove
        Status Transaction Write WriteBy }
    node::request::RequestError { Busy DiskFull HistoryUnavailable Invalid JobNotFound LogFull
        NoLeader NotAllowed NotHandedOver NotServer OutputUnavailable Paused SavedInPart ServerAlive
        ServerNeeded ServerNotFound Stopping Unknown UnknownDiskFull }
    node::request::Write { Access Acknowledge Batch Cancel Count DeleteJob DeleteTree ForceJob
        ForgetRuns Node Part PutJob Rule Run RunAs RunJob RunWith SetTimezone ToggleJob ZoneRules }
    schedule::ClockChange { First Second Skipped }
    schedule::DurationError { Invalid MissingUnit Negative UnknownUnit }
    schedule::FieldProblem { AboveMaximum BelowMinimum Empty HashRange LastOfNone NotANumber
        Reversed TooManyHyphens TooManySlashes ZeroStep }
    schedule::Replaces { Any NotNewer Older }
    schedule::ScheduleError { After At Descriptor Empty Every Field FieldCount Reboot TooLong
        TooMany UnknownZone Untranslatable ZoneAlone }
    shell::config::LogFormat { Journald Json Text }
    shell::config::LogLevel { Debug Error Info Trace Warn }
    shell::config::Mode { Dev Normal }
    shell::config::settings::Kind { AllowList Duration List Number Switch Tags Text Timeout Zone }
    shell::config::settings::Raw { List Map Text }
    shell::config::settings::Standing { Built Needless NotBuilt NotBuiltNoFlag }
    shell::disk::DataDirError { Damaged Io Locked Log NewerFormat NewerLevel OtherCluster
        OtherName }
    shell::disk::DiskEvent { Free Full Written }
    shell::disk::SnapshotEvent { Done Failed }
    shell::disk::ToolError { Damaged Dir Refused Rescue }
    shell::disk::history::ArchiveError { Damaged Io NewerFormat }
    shell::disk::history::ArchiveEvent { Failed Kept Read Room }
    shell::disk::history::Depth { Summary Whole }
    shell::disk::history::Room { Enough Short }
    shell::exec::ExecEvent { Finished Output Started }
    shell::exit::ExitClass { Damaged Environment }
    shell::exit::ExitError { Damaged Environment Restart Usage }
    shell::http_auth::AuthError { BadToken NoToken NoTokensYet NotYet OtherRole }
    shell::kube::KubeError { Refused Silent }
    shell::net::NetEvent { ConnectFailed Connected Datagram Disconnected Frame Resolved }
    shell::node_io::End { Halted Reborn Stopped }
    shell::telemetry::Kind { Counter Gauge }
    shell::telemetry::Scope { Cluster Node }
    shell::telemetry::Value { Real Whole }
    shell::telemetry::statsd::Dialect { Tags Words }
    shell::trust::Names { Given None Own }
    shell::trust::Role { Agent Server }
    shell::trust::Stance { Accept Require Send }
    shell::trust::TrustError { File Refused Unusable }
    state::claim::Plan { Asked Force Miss MissAll Run Skip SkipAll Wait With }
    state::command::ClusterRule { Calendar EndPauses Limit Misfire Notify Pause PauseUntil Resume
        Secret }
    state::command::Command { Access Acknowledge Admit Batch Cancel Claim Count DeleteJob DeleteTree
        Delivery Finished ForgetRuns Found Mark Node Nodes Pass Place PutJob Raise Refound Rule Run
        SetClock Settings Started ToggleJob Told Transaction ZoneRules }
    state::command::Role { Agent Server }
    state::command_result::Applied { Admitted Cancelled Claimed ClockSet Deleted Finished Founded
        Marked Placed Put Rejected Repeated Saved SettingsChanged Staged Started Toggled }
    state::command_result::Fate { Ends Known Starts Waits }
    state::command_result::Reject { AlreadyApplied BackfillHasEnded BackfillIsActive BadTeam
        CalendarInUse Changed Circle Denied Disabled Early Ended ExecutionNotFound Forgotten
        HasChildren JobIsPaused JobNotFound NameTaken NodeNotFound NotAnEnd NotDue OlderZoneRules
        OtherCluster ParentNotFound PartsDropped QuotaOfJobs RepeatedBoot RetryClaimed RoleInUse
        RuleNotFound RunIsActive StaleRevision TooManyBackfills TooManyDeliveries TooManyNodes
        TooManyParts TooManyRules }
    state::run_command::BackfillChange { Cancel Pause Resume }
    state::run_command::RunCommand { Approve Backfill ChangeBackfill Repeat }
    state::run_problems::Kind { Failed Late Lost Missed NodeSilent Overdue Waiting }
    state::workflows::ParentError { Circle NotFound }
}

fields! {
    cli::addr::Interface { ip name }
    codec::DecodeError { reason what }
    codec::backup::Backup { changes executions header lines missing }
    codec::backup::End { crc32c lines missing }
    codec::backup::Header { cluster cronclave_backup index missing taken_at version }
    codec::log::Cut { len offset segment }
    codec::log::LogDamage { offset reason segment }
    codec::log::LogLimits { record_len_max segment_len spare_segments }
    codec::log::Owner { cluster node }
    codec::log::SegmentHeader { cluster life node number }
    codec::log::SegmentSurvey { begins chain end entries first header is_chained last len life
        number sealed terms used votes }
    codec::record::Doubt { len next offset segment }
    codec::record::Recovered { checkpoint committed doubt entries locals purged snapshot vote }
    codec::record::Snapshot { data file meta }
    codec::snapshot::Header { crc history_len history_upto index meta_len origin state_len }
    codec::snapshot::History { blocks upto }
    codec::snapshot::Origin { cluster node }
    codec::snapshot::SnapshotFile { crc index len }
    consensus::DurablePosition { last term was_cut }
    consensus::EngineConfig { batch_bytes election_max election_min heartbeat id log multiplier
        snapshot_bytes_max }
    consensus::Follower { acked matched }
    consensus::LogBounds { bytes_max keep_bytes keep_entries snapshot_after_bytes }
    consensus::NotLeader { leader }
    consensus::Peer { addr name }
    consensus::PeerLogState { membership reach trust }
    consensus::Promise { term upto }
    consensus::SnapshotSource { index meta }
    consensus::Status { applied committed doubt followers is_fresh is_joint is_settled last leader
        learners log_bytes members purged role snapshot term unsynced_since voters }
    consensus::Survey { committed last members membership purged snapshot term voted_for voters }
    consensus::Voters { halves index term }
    dispatch::backfills::BackfillPlan { all runs }
    dispatch::explain::Explanation { answer is_due rows }
    dispatch::forecast::Due { at change is_paused job }
    dispatch::launch::Confinement { account is_shared lacks_tokens reserved team }
    dispatch::launch::LaunchSpec { attempt config confinement due execution executor job keeps
        processors run secrets time trace }
    dispatch::launch::RunContext { is_step results values variables }
    dispatch::leader::NodeView { audience disk_full id level limits name session stopping tags }
    dispatch::leader::OutgoingMessage { is_of_team name notices recipient remaining rule secrets
        upto }
    dispatch::leader::Patience { lost_after misfire_grace settle target_wait }
    dispatch::leader::Step { cancels claims lost marks orders placements tellings wake }
    dispatch::message::Order { slots spec term }
    dispatch::message::Report { execution progress }
    dispatch::output::Part { bytes from stage written }
    dispatch::output::Question { execution from patience }
    dispatch::plan::collisions::Collision { at cause count name }
    dispatch::plan::edits::Plan { after before edits implied now rejected }
    dispatch::plan::owners::Owner { name takes_over }
    dispatch::plan::restore::Backup { cluster jobs settings teams }
    dispatch::plan::restore::Restore { left_out plan settings }
    dispatch::plan::restore::SavedJob { anchor counts cursor spec }
    dispatch::plan::runs::JobRuns { after appear before is_estimated job moves until vanish }
    dispatch::plan::undo::Undo { conflicts kept wanted }
    dispatch::report::Options { details from jobs labels late_after role to zone }
    dispatch::report::result::Gap { from reason to }
    dispatch::report::result::JobReport { counts deleted gaps job notes scheduled times }
    dispatch::report::result::Line { attempts count delay_seconds due due_last finished_at nodes
        reason run started_at verdict }
    dispatch::report::result::Report { counts from jobs notes scheduled timezone to }
    executors::Account { group user }
    executors::ContainerSettings { command environment image login memory_max network processors_max
        pull timeout user volumes }
    executors::Field { example help is_rare is_required kind label name preset }
    executors::HttpSettings { authorities believes_anybody body certificate codes headers is_verbose
        method pattern timeout url }
    executors::MessageSettings { attributes body key needs_stream place rabbit server statuses
        timeout }
    executors::PodSettings { container namespace pod timeout }
    executors::Queue { deletes_itself is_durable is_exclusive }
    executors::RabbitSettings { content_type delivery_mode exchange message_id queue }
    executors::ShellSettings { account allowed_exit_codes arguments command directory environment
        is_script memory_max payload processors_max program timeout waits_for_output }
    executors::TaskSettings { allows_shell cluster command container definition environment
        is_fargate log_group region security_groups subnets tags_of timeout }
    executors::command_words::Words { operator words }
    executors::output_processors::Named { config name }
    executors::references::Kinds { has_params has_steps }
    executors::references::Reference { default format subject text }
    history::audit_entry::AuditEntry { act at before by id job note setting }
    history::audit_entry::Author { credential from name }
    history::query::Page { deeds rows scan total }
    history::query::Period { from has_later_ends to }
    history::query::Query { job open select }
    history::query::Scan { complete_from next next_to }
    history::retention::Limits { age bytes rows_per_job }
    id::CommandId { boot node seq }
    id::ExecutionId { claim slot }
    jobs::access::Access { expelled is_closed roles teams tokens }
    jobs::access::Membership { prefixes rank team }
    jobs::access::Role { jobs labels rank teams }
    jobs::access::Token { created expires hash role used }
    jobs::backfill::Backfill { active created_at ended_at failed failed_times id left_out plan
        position reached reason status succeeded total }
    jobs::backfill::BackfillOptions { at_once from has_children is_newest_first params redo to }
    jobs::backfill::BackfillTimes { job options revision times }
    jobs::calendars::Calendar { days }
    jobs::definitions::Edit { after before progress }
    jobs::definitions::Item { definition }
    jobs::definitions::Key { kind name }
    jobs::definitions::PauseOptions { allows_edits reason until }
    jobs::definitions::Progress { anchor catches_up counts }
    jobs::execution::Execution { attempt claimed_at course due exit_code finished_at group id job
        job_created node not_before outcome output output_truncated reason revision span started_at
        trigger }
    jobs::execution::ExecutionDetails { after avoids awaits_slots cancelled expect has_own_number
        in_turn is_confined is_forced lineage marks prefers recovery request results slots step with
        workflow }
    jobs::execution::Marks { is_late is_overdue }
    jobs::execution::Recovery { first has_succeeded node }
    jobs::execution::RunResult { exit_code outcome output output_truncated reason results }
    jobs::execution::Target { id name }
    jobs::execution_totals::Totals { cancelled failed lost millis missed missed_at skipped
        succeeded }
    jobs::job::Job { anchor created cursor error_count last_error last_group last_success late next
        recent revision served spec status success_count totals }
    jobs::job::JobSpec { concurrency disabled displayname ephemeral executor executor_config
        expires_at metadata name owner owner_email retries rules schedule starts_at tags timezone }
    jobs::late_times::Late { reason run spans }
    jobs::late_times::Span { count first last }
    jobs::nodes::Avoidance { reason until }
    jobs::nodes::Drain { reason since until }
    jobs::nodes::KnownNode { avoided drain gone_since profile }
    jobs::nodes::NodeLimits { is_avoided is_drained max_runs }
    jobs::nodes::NodeNews { avoided described forgotten gone }
    jobs::nodes::NodeProfile { dials_out gossip_addr has_left id max_runs name peer_addr runs_jobs
        tags team }
    jobs::notifications::Notice { at due execution job node occasion owner_email reason started }
    jobs::notifications::Notify { channel gap jobs labels on settings }
    jobs::options::Expect { end_within max_runtime start_within }
    jobs::options::JobOption { alias default description kind level name section see }
    jobs::options::Misfire { grace max policy }
    jobs::options::Retry { backoff has_jitter max_interval never_lost on }
    jobs::options::Rules { calendars expect keeps misfire parents processors retry run_on }
    jobs::options::hook::Hook { delivery_header header per_minute proof secret }
    jobs::options::parameters::Param { default description kind max min of pattern }
    jobs::options::steps::Approval { question role timeout }
    jobs::options::steps::Condition { source }
    jobs::options::steps::Step { at_once conditions executor executor_config for_each max_runtime
        may_fail metadata name parents results run_on same_node_as undoes }
    jobs::recent::Acknowledge { jobs note problem }
    jobs::recent::Acknowledgement { at by note problem }
    jobs::recent::Recent { acknowledged failures nodes }
    jobs::run_details::InTurn { at_once place }
    jobs::run_details::RunRequest { backfill inputs is_without_children params time }
    jobs::run_details::RunTimes { previous time }
    jobs::run_details::StepExecution { is_approval item name part round run }
    jobs::run_status::Counts { errors last_error last_success status successes }
    jobs::run_status::Group { failed id open succeeded }
    jobs::secrets::Secret { jobs sealed set users }
    jobs::teams::Quotas { jobs output_per_day runs runs_per_minute }
    jobs::teams::Team { account nodes prefixes quotas }
    jobs::view::ExecutionView { after attempt backfill cancelled due due_count due_last
        executor_config exit_code finished_at group id item job_name late lateness node_name outcome
        output output_truncated overdue params reason results round run started_at step success time
        trigger }
    jobs::view::JobView { concurrency dependent_jobs disabled displayname ephemeral error_count
        executor executor_config expires_at id last_error last_success late metadata missed name
        next owner owner_email parent_job paused processors retries rules schedule starts_at status
        success_count tags timezone waiting }
    jobs::workflow_run::Part { execution item reason results status }
    jobs::workflow_run::StepProgress { began_at ended_at parts reason round status }
    jobs::workflow_run::WorkflowRun { cancels definition params revision round steps times }
    jobs::workflow_walk::Script { cancel_in failures params results }
    membership::autopilot::Present { addr id name wish }
    membership::autopilot::Server { addr answered disk_full health id matched name role wish }
    membership::autopilot::View { change committed last leader present servers }
    membership::formation::Candidate { addr cluster expect id name virgin }
    membership::formation::Proposal { cluster members proposer }
    membership::gossip::Gossiper { boot generation gossip id peer_port server }
    membership::gossip::Holdings { entries jobs last }
    membership::roster::Config { cluster join me profile reconnect_timeout retry_interval }
    membership::roster::Stranger { addr cluster holds is_sought known_for }
    node::config::NodeConfig { boot dead_server_grace gossip_addr incarnation join joins log name
        patience peer_addr profile raft_multiplier reconnect_timeout retry_interval role tags
        timezone version }
    node::io::Identity { is_server issued name team }
    node::io::Reader { node number }
    node::policy::Policy { dials_out holds_level leave_drain level max_runs notify runs_jobs
        takes_over zone zone_rules }
    node::request::Division { remedy what }
    node::request::Holding { is_set name version }
    node::request::Member { audience disk_full gossip_addr id name peer_addr raft status tags work }
    node::request::MemberWork { avoided dials_out drain gone_since is_stopping max_runs
        slots_in_use }
    node::request::NodeStatus { applied cluster committed disk_full divided id in_doubt is_leader
        is_stopping leader name observed running server tags term voters waiting_for }
    node::request::Observed { clocks division expelled founders history_behind holding replaced
        silent unable }
    node::request::RunOptions { id is_forced is_hook params settings time }
    node::request::View { applied leader state }
    schedule::Series { count last }
    schedule::Upcoming { at change }
    schedule::ZoneUpdate { replaces rules source }
    shell::aws::AwsConfig { endpoint keys region }
    shell::aws::Keys { id secret session }
    shell::cluster_file::CalendarEntry { days managed_by name }
    shell::cluster_file::ClusterFile { calendars jobs limits misfire notifications pauses roles
        secrets teams timezone }
    shell::cluster_file::LimitEntry { label managed_by max }
    shell::cluster_file::NotificationEntry { channel gap jobs labels managed_by name on settings
        to }
    shell::cluster_file::PauseEntry { cluster edits job label managed_by reason until }
    shell::cluster_file::QuotasEntry { jobs output_per_day runs runs_per_minute }
    shell::cluster_file::RoleEntry { jobs labels managed_by name rank }
    shell::cluster_file::SecretEntry { name }
    shell::cluster_file::TeamEntry { account managed_by name nodes prefixes quotas }
    shell::config::AgentConfig { advertise advertise_rpc_port allowed bind bootstrap_expect
        config_file data_dir dead_server_grace drain_timeout finders history http_addr http_cert
        http_open http_origins is_named_by_host join log_bounds log_format log_level log_limits
        misfire_grace mode node_name outputs profile raft_multiplier reconnect_timeout reload
        retry_interval retry_join rpc_port secrets_dir server services tags timezone trust
        upgrade_hold warnings zone_origin }
    shell::config::Integrations { oidc_scopes page_url second_key secret_stores }
    shell::config::Reloaded { config_file log_level tags warnings }
    shell::config::Services { mail notify provider telemetry }
    shell::config::settings::Found { key origin value }
    shell::config::settings::Key { alias default help is_lenient is_secret kind more name standing }
    shell::config::settings::Settings { file warnings }
    shell::counters::Counters { log node waiting }
    shell::counters::LogCounters { bytes entries groups sync_micros syncs }
    shell::counters::NodeCounters { inputs requests turns write_micros writes }
    shell::counters::Refusals { peers }
    shell::counters::RunCounters { ended untaken }
    shell::counters::Waiting { disks peers requests runs }
    shell::disk::At { index term }
    shell::disk::Completion { result write }
    shell::disk::FileView { file len }
    shell::disk::Held { first last unreadable }
    shell::disk::Inspection { damage doubt history known_formats moves_pending node path raft repair
        segments snapshots spares torn used_by }
    shell::disk::Listed { len offset seen segment }
    shell::disk::Place { file offset reason segment }
    shell::disk::RecoverPlan { cluster id name old_cluster survey }
    shell::disk::RepairPlan { cluster damage held name old_cluster survey }
    shell::disk::history::HistorySummary { damage len path rows upto }
    shell::event_feed::FeedEvent { event number }
    shell::event_feed::Listener { has_gap missed next }
    shell::event_feed::RunCall { begun ended job parent run }
    shell::exec::Allowed { commands executors users }
    shell::exec::Confiner { allowed is_api_open private }
    shell::exec::KeepLimits { age bytes }
    shell::exec::Secrets { dir vault }
    shell::exec::Supervision { folder is_on log_format log_level node_id }
    shell::exec::Terms { agent allowed confiner ecs engine has_traces limits node notes plugins pods
        refuses_jobs secrets }
    shell::http::HttpConfig { auth body_len_max counters feed has_dkron_names life node_name
        notifier origins page_url provider resources vault version }
    shell::http::Remote { addr is_here }
    shell::http_auth::Caller { credential from is_news name role }
    shell::http_auth::Origin { addr is_here }
    shell::net::NetLimits { connect_timeout keep_alive queue_len_max sessions_max silence_max }
    shell::node_io::InputChannels { archive calls control disk exec net snapshots }
    shell::node_io::ServerStorage { archive snapshots }
    shell::notify::MailConfig { from host needs_tls password payload port prefix username }
    shell::oidc::Person { name role }
    shell::oidc::ProviderConfig { claim client_id client_secret issuer page roles }
    shell::oidc::Trip { nonce state verifier }
    shell::telemetry::Observed { counters feed node resources }
    shell::telemetry::Sources { counters has_dkron_names members resources state status version }
    shell::telemetry::TelemetryConfig { addr has_dkron_names statsd traces }
    shell::telemetry::limited_resources::HistorySize { bytes bytes_max }
    shell::telemetry::limited_resources::LimitedResources { history https peers unconfined }
    shell::telemetry::statsd::Target { addr dialect }
    shell::tls::ClientFiles { authorities believes_anybody own }
    shell::tls::recorder::Recorder { address }
    shell::trust::JoinToken { gossip server }
    shell::trust::ServerAddrs { gossip peers }
    shell::trust::TrustConfig { files join_token key stance }
    shell::trust::TrustFiles { ca cert key names }
    shell::yaml::Fault { column line text }
    state::claim::Asked { id is_forced is_hook request settings targets }
    state::claim::Claim { due job next plan revision trigger }
    state::cluster_state::NodeRecord { boot id role }
    state::command::Placement { begins execution reason targets }
    state::command::Stamped { by command id stamp }
    state::command::Timing { anchor next }
    state::command_result::Rows { count fate first }
    state::delivery::DeliveryResult { error recipient rule sent upto }
    state::delivery::RecipientError { is_final reason recipient }
    state::delivery::SentMessage { errors notices }
    state::limits::Reached { label max }
    state::moved_runs::MovedRun { from job to }
    state::moved_runs::MovedRuns { jobs runs unlisted }
    state::outlet::DeferredMail { notices trouble }
    state::outlet::NotificationQueue { begin deferred dropped dropped_at last rule told trouble
        waiting }
    state::outlet::Trouble { next reason since tries }
    state::pauses::Pause { allows_edits from reason scope until }
    state::quotas::Usage { jobs output_today runs runs_this_minute waiting }
    state::run_command::Repeat { round }
    state::run_counts::Day { failed number succeeded }
    state::run_problems::JobProblem { count error_line execution exit_code job kind last_at
        last_line node reason recovered_at since }
    time::Now { mono wall }
}
