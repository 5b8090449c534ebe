//! `cronclave join-token`: the tokens with which nodes join.

use std::num::NonZeroU32;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use cronclave_net::trust::JoinToken;
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::json;

use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, rows, table, text};
use crate::complain;

/// The subcommands of `cronclave join-token`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum JoinTokenCommand {
    /// Create a join token and print it; it is not shown again
    Create {
        /// Role of the nodes that join with the token
        #[arg(long = "for", value_parser = ["agent", "server"], default_value = "agent")]
        role: String,
        /// Team of the agents that join with the token; their names have to begin with its prefix
        #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        team: Option<String>,
        /// How many nodes can join with the token (default: any number)
        #[arg(long, value_name = "COUNT")]
        uses: Option<NonZeroU32>,
        /// How long the token is valid, such as 30m or 90d, or never
        #[arg(long, value_name = "DURATION", default_value = "24h")]
        expires_in: String,
    },
    /// List the join tokens; those of cronclave init appear at their first use
    List,
    /// Revoke a join token; the nodes that have joined with it stay
    Revoke {
        /// The id of the token, or the token itself
        id: String,
    },
}

/// Runs a subcommand of `cronclave join-token`.
pub(crate) fn run(command: &JoinTokenCommand, client: &ClusterClient) -> Result<(), ExitError> {
    match command {
        JoinTokenCommand::Create { role, team, uses, expires_in } => {
            let body = json!({ "for": role, "team": team, "uses": uses, "expires_in": expires_in });
            let made = client.change(&Method::POST, &["v1", "join-tokens"], Some(&body))?;
            client.show(&made, || format!("{}\n", text(&made, "token")));
            let (id, flag) = (text(&made, "id"), if role == "server" { " --server" } else { "" });
            complain(&format!(
                "Its id is {id}. Run on each new machine:\n  \
                 cronclave agent{flag} --join-token TOKEN\n"
            ));
        }
        JoinTokenCommand::List => {
            let tokens = client.get(&["v1", "join-tokens"], &[])?;
            let fields = ["id", "for", "team", "status", "used", "uses", "created", "expires"];
            let headings = ["ID", "FOR", "TEAM", "STATUS", "USED", "OF", "CREATED", "EXPIRES"];
            client.show(&tokens, || table(&headings, rows(&tokens, &fields)));
        }
        JoinTokenCommand::Revoke { id } => {
            // A whole token is no typo, even if the cluster has not seen it yet.
            let (id, query) = match id.parse::<JoinToken>() {
                Ok(token) => (token.id().to_string(), &[("force", "true")][..]),
                Err(_) => (id.clone(), &[][..]),
            };
            let path = ["v1", "join-tokens", &id];
            let answer =
                client.call(&Method::DELETE, &path, query, None, ANSWER_TIMEOUT)?.good()?;
            client.show(&answer.body, || format!("join token {id} is revoked\n"));
        }
    }
    Ok(())
}
