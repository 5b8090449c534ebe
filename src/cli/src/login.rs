//! `cronclave login`, `logout` and `ca`: the address, the authority and the token of a cluster.

use std::io;

use clap::{Args, Subcommand};
use cronclave_net::tls::pinned::Pin;
use cronclave_net::tls::{self, ClientFiles};
use cronclave_process::exit::ExitError;
use reqwest::{Method, Url};
use rustls::ClientConfig;
use serde_json::{Value, json};

use crate::addr::is_loopback_host;
use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, plain, split_servers, text};
use crate::http_client::{CONNECT_TIMEOUT, Client, Roots, ca_file, failure, given_token, wait_for};
use crate::server_address::{address, base};
use crate::stored_login::Login;
use crate::{complain, confirm, say, secret};

/// The commands of this module.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum LoginCommand {
    /// Store the address, the certificate authority and a token of a cluster for later commands
    Login(LoginArgs),
    /// Delete what login has stored; the token stays valid
    Logout,
    /// Print the certificate of the cluster's authority for HTTPS, for browsers and curl
    Ca {
        /// Print only its fingerprint, for login
        #[arg(long)]
        fingerprint: bool,
        #[command(flatten)]
        client: ClusterClient,
    },
}

/// The arguments of `cronclave login`.
#[derive(Clone, Debug, Args)]
pub(crate) struct LoginArgs {
    /// Addresses of the servers, separated by commas; a host alone means https://HOST:8080
    #[arg(value_name = "URL,...")]
    servers: String,
    /// Output of `cronclave ca --fingerprint` on a server (default: show it, and ask)
    #[arg(long, value_name = "sha256:HEX", value_parser = parse_fingerprint)]
    fingerprint: Option<String>,
    /// Token to store (default: standard input, or $CRONCLAVE_TOKEN, or the stored one)
    #[arg(long, value_name = "TOKEN")]
    token: Option<String>,
}

fn parse_fingerprint(text: &str) -> Result<String, &'static str> {
    let text = text.trim_start_matches('\u{feff}').trim().to_lowercase();
    let digits = text.trim_start_matches("sha256:").replace(':', "");
    match digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        true => Ok(format!("sha256:{digits}")),
        false => Err("expected sha256: and 64 hex digits, as cronclave ca --fingerprint prints"),
    }
}

/// Runs one of the commands.
pub(crate) fn run(command: &LoginCommand) -> Result<(), ExitError> {
    match command {
        LoginCommand::Login(args) => login(args)?,
        LoginCommand::Logout if Login::delete()? => say("logged out\n"),
        LoginCommand::Logout => say("not logged in\n"),
        LoginCommand::Ca { fingerprint, client } => {
            let urls =
                client.servers()?.iter().map(|it| base(it)).collect::<Result<Vec<_>, _>>()?;
            let pin = first_answer(&urls, |url| fetch(url, Roots::of(url)?.tls()?))?;
            let pin = pin.ok_or_else(no_authority)?;
            let value = json!({ "fingerprint": pin.fingerprint(), "certificate": pin.pem() });
            let line = format!("{}\n", pin.fingerprint());
            client.show(&value, || if *fingerprint { line } else { pin.pem() });
        }
    }
    Ok(())
}

fn login(args: &LoginArgs) -> Result<(), ExitError> {
    let urls = urls(&args.servers)?;
    let pin = authority(&urls, args.fingerprint.as_deref())?;
    let ca_file = ca_file().or_else(|| Login::of(&urls[0])?.ca_file.clone());
    let ca_file = ca_file.and_then(|path| std::path::absolute(path).ok());
    let login = Login {
        servers: urls.iter().map(address).collect(),
        authority: pin.as_ref().map(Pin::pem),
        ca_file: if pin.is_none() { ca_file } else { None },
        token: token(args, &urls)?,
    };
    let who = first_answer(&urls, |url| {
        let http = Client::trusting(url.clone(), Roots::of_login(&login)?)?;
        let asked = http.ask(&Method::GET, &["v1", "whoami"], Some(&login.token), ANSWER_TIMEOUT);
        let who = serde_json::from_str::<Value>(&wait_for(asked)?).unwrap_or_default();
        let wrong = || ExitError::Environment(format!("{url} is not a server of Cronclave"));
        who["role"].is_string().then_some(who).ok_or_else(wrong)
    })?;
    let path = login.store()?;
    let (name, role) = (plain(&text(&who, "name")), plain(&text(&who, "role")));
    say(&format!("logged in as {name} with the role {role}; stored in {}\n", path.display()));
    if urls.iter().any(|it| it.scheme() == "http" && !it.host_str().is_some_and(is_loopback_host)) {
        complain("warning: the token is sent without encryption: set https on the servers\n");
    }
    for name in ["CRONCLAVE_ADDR", "CRONCLAVE_TOKEN"] {
        if std::env::var_os(name).is_some_and(|value| !value.is_empty()) {
            complain(&format!("warning: {name} is set, and commands prefer it to this login\n"));
        }
    }
    Ok(())
}

/// Parses the addresses, of which there is at least one.
fn urls(servers: &str) -> Result<Vec<Url>, ExitError> {
    let parse = |addr: &String| {
        let url = base(addr)?;
        let (host, port) = (url.host_str().unwrap_or_default(), url.port().unwrap_or(80));
        match addr.contains("://") {
            true => Ok(url.clone()),
            false => base(&format!("https://{host}:{port}{}", url.path())),
        }
    };
    let urls = split_servers(servers).iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    if urls.is_empty() || urls.iter().any(|url| url.scheme() != urls[0].scheme()) {
        let right = "addresses of servers, all with https:// or all with http://";
        return Err(ExitError::Usage(format!("{servers:?} is not valid: expected {right}")));
    }
    Ok(urls)
}

/// Returns the cluster's own authority, if its servers use it. It has to have the `expected`
/// fingerprint, or come from a server that is trusted already, or be confirmed by the user.
fn authority(urls: &[Url], expected: Option<&str>) -> Result<Option<Pin>, ExitError> {
    let anybody = ClientFiles { believes_anybody: true, ..ClientFiles::default() };
    let anybody = tls::client_of(&anybody).map_err(ExitError::Environment)?;
    let (url, shown) = first_answer(urls, |url| Ok((url.clone(), fetch(url, anybody.clone())?)))?;
    let Some(shown) = shown else { return expected.map_or(Ok(None), |_| Err(no_authority())) };
    let found = format!("the authority of {} is {}", address(&url), shown.fingerprint());
    let compare = "compare it with the output of cronclave ca --fingerprint on a server";
    if let Some(expected) = expected {
        let wrong = || ExitError::Environment(format!("{found}, not {expected}: {compare}"));
        return (shown.fingerprint() == expected).then_some(Some(shown)).ok_or_else(wrong);
    }
    if let Ok(trusted) = Roots::of(&url).and_then(|roots| fetch(&url, roots.tls()?)) {
        return Ok(trusted);
    }
    match confirm::answer(&format!("{found}:\n{compare}. Is it the same? [y/N] "))?.as_deref() {
        Some("y" | "yes") => Ok(Some(shown)),
        Some(_) => Err(ExitError::Environment("nothing was stored".to_owned())),
        None => Err(ExitError::Usage(format!("{found}: {compare}, and pass it as --fingerprint"))),
    }
}

fn token(args: &LoginArgs, urls: &[Url]) -> Result<String, ExitError> {
    let entered = args.token.clone().map_or_else(|| secret::read("token"), Ok);
    let fail = |cause| ExitError::Environment(format!("cannot read the token: {cause}"));
    // The stored token goes to no server that is new.
    let stored = || Some(urls.iter().map(Login::of).collect::<Option<Vec<_>>>()?[0].token.clone());
    let token = given_token(Some(&entered.map_err(fail)?)).or_else(|| given_token(None));
    let token = token.or_else(stored).filter(|it| it.bytes().all(|byte| byte.is_ascii_graphic()));
    token.ok_or_else(|| {
        let text = "no token was given: expected the one line that cronclave token create prints";
        ExitError::Usage(text.to_owned())
    })
}

/// Returns the authority of a server that `config` accepts.
fn fetch(url: &Url, config: ClientConfig) -> Result<Option<Pin>, ExitError> {
    let ("https", Some(host)) = (url.scheme(), url.host_str()) else { return Ok(None) };
    wait_for(async {
        let pin = Pin::fetch(config, host, url.port().unwrap_or(443));
        let pin = tokio::time::timeout(CONNECT_TIMEOUT, pin).await;
        let pin = pin.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        pin.map_err(|error| ExitError::Environment(failure(&address(url), &error)))
    })
}

/// Returns the result of the first server for which `ask` succeeds, or all errors.
fn first_answer<T>(
    urls: &[Url],
    ask: impl Fn(&Url) -> Result<T, ExitError>,
) -> Result<T, ExitError> {
    let mut errors = Vec::new();
    let answer =
        urls.iter().find_map(|url| ask(url).map_err(|it| errors.push(it.to_string())).ok());
    answer.ok_or_else(|| ExitError::Environment(plain(&errors.join("; "))))
}

fn no_authority() -> ExitError {
    let text = "the server does not use the authority of its cluster: that needs the setting \
                https, no http-cert-file, and an address with https://";
    ExitError::Environment(text.to_owned())
}
