//! The settings of the OpenID Connect provider for signing in to the web UI.

use cronclave_config::settings::Settings;
use cronclave_process::exit::ExitError;
use cronclave_providers::oidc::ProviderConfig;

/// URL of a web UI, for error messages.
pub(super) const PAGE_EXAMPLE: &str = "https://cron.example.com/";

/// Reads the settings `oidc-*`.
pub(super) fn read(settings: &Settings) -> Result<Option<ProviderConfig>, ExitError> {
    let Some(issuer) = settings.oidc_issuer.optional() else { return Ok(None) };
    settings.oidc_issuer.url("https://id.example.com")?;
    let page = [&settings.oidc_page, &settings.page_url];
    let page = page.into_iter().find(|it| it.optional().is_some()).unwrap_or(&settings.oidc_page);
    let page = page.url(PAGE_EXAMPLE)?;
    if settings.oidc_client_id.optional().is_none() {
        let right = "the client id that is registered with the provider";
        return Err(settings.oidc_client_id.wrong(right));
    }
    let role = |entry: &String| {
        let (group, role) = entry.rsplit_once('=').unwrap_or_default();
        let (group, role) = (group.trim().to_owned(), role.trim().to_owned());
        let is_good = !group.is_empty() && !role.is_empty();
        let right = "a group and a role, such as ops=operator";
        is_good.then_some((group, role)).ok_or_else(|| settings.oidc_role.wrong_part(entry, right))
    };
    let roles = settings.oidc_role.list().iter().map(role).collect::<Result<Vec<_>, _>>()?;
    if roles.is_empty() {
        let right = "at least one group with its role, such as ops=operator or *=viewer";
        return Err(settings.oidc_role.wrong(right));
    }
    Ok(Some(ProviderConfig {
        issuer: issuer.to_owned(),
        client_id: settings.oidc_client_id.get()?,
        client_secret: settings.oidc_client_secret.get()?,
        page,
        claim: settings.oidc_claim.get()?,
        roles,
    }))
}
