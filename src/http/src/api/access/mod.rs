//! Authentication and roles, and the calls for tokens, teams, keys and secrets.

pub(crate) mod authorization;
pub(crate) mod join_tokens;
pub(crate) mod keys;
pub(crate) mod local_callers;
pub(crate) mod restricted_calls;
pub(crate) mod role_views;
pub(crate) mod secrets;
pub(crate) mod selection;
pub(crate) mod team_filter;
pub(crate) mod teams;
pub(crate) mod token_names;
pub(crate) mod tokens;
pub(crate) mod visibility;
