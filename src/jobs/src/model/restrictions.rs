//! What a node refuses to run: [`Restrictions`]. The node enforces these rules, and the leader
//! applies them beforehand.

use serde::{Deserialize, Serialize};

use crate::executors::{Executor, Named, Quoted, Service};

/// The rights and settings of an agent by which it refuses jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Restrictions {
    /// Whether the agent is not root, so that it cannot use the account of a team.
    pub is_unprivileged: bool,
    /// The setting `allow-users`.
    pub users: Vec<String>,
    /// The setting `allow-executors`.
    pub executors: Vec<String>,
    /// Whether it has the setting `allow-commands`.
    pub restricts_commands: bool,
    /// The setting `allow-confined`, without its paths.
    pub confined: Vec<String>,
    /// Whether it is a server with `http-open`.
    pub is_api_open: bool,
    /// The reason why it cannot confine a process, as found at its start.
    #[serde(default, rename = "cannot_confine@2")]
    pub cannot_confine: Option<String>,
    /// Whether it has no supervisor that could end an execution when its lease does.
    #[serde(default, rename = "cannot_enforce_leases@2")]
    pub cannot_enforce_leases: bool,
    /// Whether it lacks the right to kill the processes of other accounts.
    #[serde(default, rename = "cannot_kill_others@2")]
    pub cannot_kill_others: bool,
}

impl Restrictions {
    /// Returns the number of bytes in the lists.
    pub fn text_len(&self) -> usize {
        let lists = self.users.iter().chain(&self.executors).chain(&self.confined);
        lists.chain(&self.cannot_confine).map(|it| it.len() + 1).sum()
    }

    fn restricts_processes(&self) -> bool {
        !self.users.is_empty() || self.restricts_commands
    }

    /// Checks whether jobs may use a built-in executor.
    ///
    /// # Errors
    /// If they may not, with the reason.
    pub fn check_executor(&self, executor: Executor) -> Result<(), String> {
        let name = executor.name();
        if self.executors.iter().any(|allowed| allowed == name) {
            return Ok(());
        }
        if self.executors.is_empty() {
            // A container can see any directory and run as any user, and the other two lists do not
            // apply to it.
            return match executor.is_container() && self.restricts_processes() {
                true => Err(format!(
                    "this node restricts accounts or commands, which containers can bypass: to \
                     allow them, add {name} to allow-executors"
                )),
                false => Ok(()),
            };
        }
        let (name, allowed) = (Quoted::new(name), self.executors.join(", "));
        Err(format!(
            "the executor {name} is not allowed on this node: allow-executors is {allowed}"
        ))
    }

    /// Checks whether jobs may use a plugin.
    ///
    /// # Errors
    /// If they may not, with the reason.
    pub fn check_plugin(&self, name: &str) -> Result<(), String> {
        let is_free = !self.restricts_processes() && self.executors.is_empty();
        if is_free || self.executors.iter().any(|allowed| allowed == name) {
            return Ok(());
        }
        Err(format!("the plugin {name} is not allowed on this node: add it to allow-executors"))
    }

    /// Checks an account against `allow-users`. Only the node can compare a name with a number.
    pub(super) fn check_user(&self, user: &str) -> Result<(), String> {
        let is_number = |text: &str| text.parse::<u32>().is_ok();
        let may_be_it = |it: &String| it == user || is_number(it) || is_number(user);
        if self.users.is_empty() || self.users.iter().any(may_be_it) {
            return Ok(());
        }
        Err(format!("the account {} is not in allow-users", Quoted::new(user)))
    }
}

/// Checks that a confined job cannot use the API of its node without a token.
///
/// # Errors
/// If it can, with the reason.
pub fn check_closed_api(is_api_open: bool) -> Result<(), String> {
    let text = "a confined job could call this server as an admin, because it has http-open: \
                remove that setting";
    if is_api_open { Err(text.to_owned()) } else { Ok(()) }
}

/// Checks the executor and the processors of a confined job against `allow-confined`.
///
/// # Errors
/// If one has the rights of the node and is not `allowed`, with the reason.
pub fn check_confined(
    allowed: &[String],
    executor: &str,
    processors: &[Named],
) -> Result<(), String> {
    let executor = uses_rights(Executor::of(executor)).then_some(("executor", executor));
    let processors = processors.iter().filter(|it| processor_uses_rights(it));
    let mut all = executor.into_iter().chain(processors.map(|it| ("processor", it.name.as_str())));
    match all.find(|(_, name)| allowed.iter().all(|it| it != name)) {
        Some((kind, name)) => Err(format!(
            "the {kind} {name} would give a confined job the rights of this node: to accept that, \
             add {name} to allow-confined on the node"
        )),
        None => Ok(()),
    }
}

/// Returns whether an executor acts with credentials or files of the agent.
pub fn uses_rights(executor: Executor) -> bool {
    match executor {
        Executor::Shell
        | Executor::Exec
        | Executor::Http
        | Executor::Message(Service::Grpc | Service::Kafka | Service::Nats | Service::RabbitMq) => {
            false
        }
        Executor::Docker
        | Executor::Ecs
        | Executor::Kubernetes
        | Executor::Plugin
        | Executor::Message(Service::PubSub) => true,
    }
}

/// Returns whether a processor uses files of the agent. Unknown ones do.
fn processor_uses_rights(processor: &Named) -> bool {
    match processor.name.as_str() {
        "log" | "elasticsearch" | "fluent" => false,
        "syslog" => processor.config.contains_key("socket"),
        _ => true,
    }
}
