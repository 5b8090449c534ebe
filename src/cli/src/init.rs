//! `cronclave init` and `keygen`: the secret of a new cluster, join tokens, and encryption keys.

use std::time::Duration;

use clap::{Args, ValueEnum};
use cronclave_jobs::model::teams::Team;
use cronclave_net::trust;
use cronclave_net::trust::{Authority, JoinToken, Role};
use cronclave_process::exit::ExitError;
use cronclave_schedule::values;

use crate::agent::AgentArgs;
use crate::agent_config::Place;
use crate::data_owner::AsOwner;
use crate::{agent, complain, say};

/// Longest time for which a join token can be valid.
const VALID_MAX: Duration = Duration::from_secs(366 * 86_400);

/// The arguments of `cronclave init`.
#[derive(Clone, Debug, Args)]
pub(crate) struct InitArgs {
    /// Role of the node that joins with the token
    #[arg(long = "for", value_enum, default_value_t = Kind::Agent)]
    kind: Kind,
    /// Team of the agents that join with the token; their names have to begin with its prefix
    #[arg(long, value_name = "NAME")]
    team: Option<String>,
    /// How long the token is valid, such as 30m or 24h
    #[arg(long, value_name = "DURATION", default_value = "24h")]
    expires_in: String,
    /// The settings of this server, as for cronclave agent
    #[command(flatten)]
    settings: AgentArgs,
}

/// The roles of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// A server, which votes and lets other nodes join
    Server,
    /// An agent, which only runs jobs
    Agent,
}

/// Creates the secret of a cluster, unless it exists, and prints a join token.
pub(crate) fn init(args: InitArgs) -> Result<(), ExitError> {
    let valid_for = values::duration_with_unit(&args.expires_in).ok();
    let valid_for = valid_for.filter(|it| !it.is_zero() && *it <= VALID_MAX).ok_or_else(|| {
        let text = &args.expires_in;
        ExitError::Usage(format!(
            "--expires-in {text:?} is not valid: expected a duration such as 30m or 24h, up to 366 \
             days"
        ))
    })?;
    args.team.iter().try_for_each(|team| check_team(team, args.kind))?;
    let place = agent::place(args.settings)?;
    let _owner = AsOwner::of(&place.data_dir)?;
    let is_new = place.key.is_none() && !has(&place, "trust/secret")?;
    if is_new {
        check_unused(&place)?;
    }
    // A server with `encrypt` uses that key, whatever its data directory holds.
    let authority = match &place.key {
        Some(key) => Authority::of_key(key),
        None => trust::init(&place.data_dir),
    };
    let authority = authority.and_then(|first| trust::key_in_use(&place.data_dir, first));
    let authority = authority.map_err(|error| ExitError::Environment(error.to_string()))?;
    if is_new {
        complain(&format!(
            "Created the secret of a NEW cluster in {}. If you wanted a token for a cluster that \
             exists, delete that directory, and run cronclave join-token create.\n",
            place.data_dir.join(trust::TRUST_DIR).display()
        ));
    }
    let role = match args.kind {
        Kind::Server => Role::Server,
        Kind::Agent => Role::Agent,
    };
    let token = match &args.team {
        Some(team) => JoinToken::issue_for_team(&authority, place.addrs, team, valid_for),
        None => JoinToken::issue(&authority, place.addrs, role, valid_for),
    };
    say(&format!("{token}\n"));
    let flags = match role {
        Role::Server => " --server",
        Role::Agent if args.team.is_some() => " --node-name NAME_WITH_THE_TEAMS_PREFIX",
        Role::Agent => "",
    };
    complain(&format!(
        "While this server runs with the data directory {}, run on each new machine:\n  \
         cronclave agent{flags} --join-token TOKEN\n",
        place.data_dir.display()
    ));
    if role == Role::Agent {
        complain(&format!(
            "Or, without open ports, with the URL of any server or of its proxy:\n  \
             cronclave agent{flags} --connect https://HOST --join-token TOKEN\n"
        ));
    }
    Ok(())
}

/// Checks that a new secret would not lock an agent out of its cluster.
fn check_unused(place: &Place) -> Result<(), ExitError> {
    // Only servers have a history. A single one without keys gets its first secret this way.
    let is_agent = has(place, "node.json")? && !has(place, "history/history.redb")?;
    let cause = if is_agent || has(place, "trust/node.pem")? {
        format!("{} belongs to an agent", place.data_dir.display())
    } else if place.has_other_keys {
        "join-token or tls-cert-file is set on this machine".to_owned()
    } else {
        return Ok(());
    };
    Err(ExitError::Environment(format!(
        "nothing was created: {cause}, and a new secret would not fit its cluster. For a join \
         token, run cronclave join-token create. A cluster without keys needs encrypt first"
    )))
}

fn has(place: &Place, file: &str) -> Result<bool, ExitError> {
    let path = place.data_dir.join(file);
    let fail = |cause| ExitError::Environment(format!("{}: {cause}", path.display()));
    path.try_exists().map_err(fail)
}

fn check_team(name: &str, kind: Kind) -> Result<(), ExitError> {
    if kind == Kind::Server {
        let text = "--team is only for agents, because a server has the data of all teams";
        return Err(ExitError::Usage(text.to_owned()));
    }
    let mut team = Team::default();
    team.prefixes.push(name.to_owned());
    team.checked(name).map(drop).map_err(ExitError::Usage)
}

/// Prints a key for the setting `encrypt`.
pub(crate) fn keygen() {
    say(&format!("{}\n", trust::draw_key()));
}
