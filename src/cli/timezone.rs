//! `cronclave timezone`: shows or changes the default time zone of the cluster.

use clap::Args;
use cronclave_common::exit::ExitError;
use reqwest::Method;
use serde_json::json;

use crate::cluster_client::{ANSWER_TIMEOUT, Asking};

/// The arguments of `cronclave timezone`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TimezoneArgs {
    /// The new time zone, such as Europe/Berlin; without it the current one is shown
    #[arg(value_name = "ZONE")]
    zone: Option<String>,
    #[command(flatten)]
    asking: Asking,
}

/// Sends the request and prints the answer.
pub(crate) fn run(args: &TimezoneArgs) -> Result<(), ExitError> {
    let body = args.zone.as_ref().map(|zone| json!({ "timezone": zone }));
    let method = if body.is_some() { Method::PUT } else { Method::GET };
    let path = ["v1", "timezone"];
    let answer = args.asking.call(&method, &path, &[], body.as_ref(), ANSWER_TIMEOUT)?;
    let answer = answer.good()?.body;
    args.asking.show(&answer, || format!("{answer}\n"));
    Ok(())
}
