//! What a node keeps from confined jobs, and the search for jobs that are not confined.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use cronclave_config::{AgentConfig, settings};
use cronclave_core::node::policy::Policy;
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_exec::{Confiner, Executor};
use cronclave_handle::client::Backend;
use cronclave_handle::http_auth::HttpAuth;
use cronclave_telemetry::Observed;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

/// Time between two searches for unconfined jobs, unless a role changes.
const SEARCH_EVERY: Duration = Duration::from_secs(60);

/// Time between a change of tokens or roles and the next look at them.
const SEARCH_PAUSE: Duration = Duration::from_secs(2);

/// The most unconfined jobs that a search finds.
const FOUND_MAX: usize = 1_000;

/// Removes secret settings from the command line of this process.
pub(super) fn hide_arguments() {
    Confiner::hide_arguments(|flag, value| {
        let has_login = value.contains("secret_access_key=") || value.contains("session_token=");
        has_login || settings::find(flag).is_some_and(|key| key.is_secret)
    });
}

/// Returns what confined jobs must not reach.
pub(super) fn confiner(config: &AgentConfig) -> Confiner {
    let settings = config.settings();
    let files = [
        Some(config.data_dir.clone()),
        config.config_file.clone(),
        config.secrets_dir.clone(),
        config.http_cert.as_ref().map(|(_, key)| key.clone()),
        config.trust.files.as_ref().map(|files| files.key.clone()),
        settings.secrets_vault_token_file.path(),
    ];
    let mut confiner = Confiner::default();
    confiner.private = files.into_iter().flatten().collect();
    confiner.allowed = settings.allow_confined.get().unwrap_or_default();
    confiner.is_api_open = config.server && config.http_open;
    confiner
}

/// Lets the node report what its executor refuses.
pub(super) fn report_restrictions(config: &AgentConfig, executor: &Executor, policy: &mut Policy) {
    let (mut restrictions, confiner) = (config.allowed.restrictions(), confiner(config));
    restrictions.cannot_confine = confiner.check_machine().err();
    match &restrictions.cannot_confine {
        _ if !policy.runs_jobs => {}
        Some(reason) => tracing::warn!(
            reason,
            "commands of teams and of other confined jobs cannot run on this node"
        ),
        None if restrictions.is_unprivileged => tracing::info!(
            "the agent is not root, so it runs commands of a team only on that team's own node"
        ),
        None => {}
    }
    restrictions.confined = confiner.allowed.into_iter().filter(|it| !it.contains('/')).collect();
    restrictions.is_api_open = confiner.is_api_open;
    restrictions.cannot_enforce_leases = !executor.enforces_leases();
    restrictions.cannot_kill_others = !executor.can_signal_any_account();
    policy.restrictions = Some(Arc::new(restrictions));
}

/// Searches for the jobs of the problem `jobs_unconfined` for as long as a server runs. Comparing
/// all jobs with all roles takes too long for each request of the problems.
pub(super) async fn find_unconfined(observed: Observed, auth: Arc<HttpAuth>) {
    // A server that checks no caller has no roles in force.
    let Some(mut changes) = auth.changes() else { return };
    let (mut roles, mut next) = (None, Instant::now());
    loop {
        sleep(SEARCH_PAUSE).await;
        changes.mark_unchanged();
        let Reply::View(view) = observed.node.request(Request::Read(Consistency::Stale)).await
        else {
            continue;
        };
        if next <= Instant::now() || roles.as_ref() != Some(&view.state.access().roles) {
            roles = Some(view.state.access().roles.clone());
            let search = move || {
                view.state.unconfined_jobs().take(FOUND_MAX).map(|(job, _)| job.clone()).collect()
            };
            // It fails only during shutdown.
            let Ok(found) = spawn_blocking(search).await else { return };
            *observed.resources.unconfined.lock().unwrap_or_else(PoisonError::into_inner) = found;
            next = Instant::now() + SEARCH_EVERY;
        } else {
            drop(view);
        }
        // The next search is due after the timeout as well.
        let _ = timeout_at(next, changes.changed()).await;
    }
}
