//! The names of tokens and roles in teams, from what people write: `web/ci`, `web:editor`.

use cronclave_jobs::model::access::{Access, Rank, Role};

use crate::error::ApiError;
use crate::query::invalid;

/// Returns the name and the role under which `caller` stores a new token, maybe in `team`.
pub(crate) fn resolve(
    access: &Access,
    caller: &Role,
    (name, role): (String, String),
    team: Option<&str>,
) -> Result<(String, String), ApiError> {
    let in_name = name.split_once('/').map(|(team, _)| team);
    let team = match team.map(|team| team.trim().to_lowercase()) {
        // A variable without a value must not make a token for the whole cluster.
        Some(team) if team.is_empty() => return Err(invalid("team", "", "the name of a team")),
        Some(team) => team,
        None if caller.is_of_teams() => {
            let in_role = role.split_once(':').map(|(team, _)| team.trim());
            in_name.or(in_role).map_or_else(|| only_team(caller), Ok)?.to_lowercase()
        }
        None => {
            let team = in_name.filter(|team| access.teams.get(team).is_some());
            if let Some(team) = team.filter(|_| !role.contains(':')) {
                return Err(ApiError::BadRequest(format!(
                    "{name} would look like a token of the team {team}, but its role {role} is not \
                     restricted to that: add --team {team}, or choose another name"
                )));
            }
            return Ok((name, stored_role(access, role)));
        }
    };
    let written = parts(&role).join(",");
    let rank = written.strip_prefix(&format!("{team}:")).unwrap_or(&written);
    let right = "viewer, operator, editor or admin, because the token belongs to one team";
    let rank = Rank::of(rank).ok_or_else(|| invalid("role", &role, right))?;
    let name = name.strip_prefix(&format!("{team}/")).unwrap_or(&name);
    if access.teams.get(&team).is_none() && !caller.is_narrow() {
        return Err(ApiError::NotFound(format!("team {team:?} not found")));
    }
    Ok((format!("{team}/{name}"), format!("{team}:{}", rank.as_str())))
}

/// Returns the name of the token that `caller` means. An admin of one team can leave that out.
pub(crate) fn full_name(caller: &Role, name: String) -> Result<String, ApiError> {
    if caller.is_of_teams() && !name.contains('/') {
        return Ok(format!("{}/{name}", only_team(caller)?));
    }
    Ok(name)
}

/// Returns the role of a user who signs in, without the teams that do not exist.
pub(crate) fn role_of_user(access: &Access, role: String) -> String {
    if access.roles.contains_key(&role) {
        return role;
    }
    // A custom role can have a name such as web:editor, and is not combined with others.
    if let Some((first, _)) = role.split_once(',').filter(|it| access.roles.contains_key(it.0)) {
        return first.to_owned();
    }
    let mut known = parts(&role);
    known.retain(|part| access.role(part).is_some_and(|role| role.is_of_teams()));
    access.role(&known.join(",")).map_or(role, |role| role.to_string())
}

/// Returns the name of a role as tokens have it. That of a role in teams has one spelling.
fn stored_role(access: &Access, role: String) -> String {
    if access.roles.contains_key(&role) {
        return role;
    }
    let in_teams = access.role(&parts(&role).join(",")).filter(Role::is_of_teams);
    in_teams.map_or(role, |role| role.to_string())
}

/// Returns the parts of a role such as `Web: editor, data:viewer`.
fn parts(role: &str) -> Vec<String> {
    let parts = role.split(',').map(|part| part.replace(char::is_whitespace, "").to_lowercase());
    parts.filter(|part| !part.is_empty()).collect()
}

/// Returns the team of which `caller` is an admin, if there is exactly one.
fn only_team(caller: &Role) -> Result<&str, ApiError> {
    let mut teams = caller.teams.iter().filter(|it| it.rank == Rank::Admin);
    match (teams.next(), teams.next()) {
        (Some(only), None) => Ok(&only.team),
        _ => Err(ApiError::BadRequest(
            "the caller is an admin of several teams: name one with --team".to_owned(),
        )),
    }
}
