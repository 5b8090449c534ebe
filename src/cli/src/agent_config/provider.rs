//! The settings of the OpenID Connect provider for signing in to the web UI.

use cronclave_process::exit::ExitError;
use cronclave_providers::oidc::ProviderConfig;

use crate::agent_config::Of;

/// URL of a web UI, for error messages.
pub(super) const PAGE_EXAMPLE: &str = "https://cron.example.com/";

/// Reads the settings `oidc-*`.
pub(super) fn read(of: &Of<'_>) -> Result<Option<ProviderConfig>, ExitError> {
    let issuer = of.text("oidc-issuer");
    if issuer.is_empty() {
        return Ok(None);
    }
    of.url("oidc-issuer", "https://id.example.com")?;
    let page = ["oidc-page", "page-url"].into_iter().find(|name| of.optional(name).is_some());
    let page = of.url(page.unwrap_or("oidc-page"), PAGE_EXAMPLE)?;
    if of.text("oidc-client-id").is_empty() {
        return Err(
            of.wrong_text("oidc-client-id", "the client id that is registered with the provider")
        );
    }
    let role = |entry: &String| {
        let (group, role) = entry.rsplit_once('=').unwrap_or_default();
        let (group, role) = (group.trim().to_owned(), role.trim().to_owned());
        let is_good = !group.is_empty() && !role.is_empty();
        let right = "a group and a role, such as ops=operator";
        if is_good { Ok((group, role)) } else { Err(of.wrong("oidc-role", entry, right)) }
    };
    let roles = of.list("oidc-role").iter().map(role).collect::<Result<Vec<_>, _>>()?;
    if roles.is_empty() {
        let right = "at least one group with its role, such as ops=operator or *=viewer";
        return Err(of.wrong("oidc-role", "", right));
    }
    Ok(Some(ProviderConfig {
        issuer: issuer.to_owned(),
        client_id: of.text("oidc-client-id").to_owned(),
        client_secret: of.text("oidc-client-secret").to_owned(),
        page,
        claim: of.text("oidc-claim").to_owned(),
        roles,
    }))
}

/// Reads `oidc-claim-separator`.
pub(super) fn separator(of: &Of<'_>) -> Result<Option<char>, ExitError> {
    let wrong = |_| of.wrong_text("oidc-claim-separator", "one character, or the word space");
    match of.untrimmed("oidc-claim-separator") {
        "" => Ok(None),
        word if word.eq_ignore_ascii_case("space") => Ok(Some(' ')),
        text => text.parse().map(Some).map_err(wrong),
    }
}
