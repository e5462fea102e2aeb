//! Parses and validates the bodies of account requests.

use std::time::Duration;

use kvfleet_api::{
    access::{self as api, InvalidField, Rule, bounds, check_name},
    account::{Login, Secret},
};
use serde::Deserialize;

use crate::{
    app::{TokenRequest, UserChange},
    http::request::{boolean, expiry},
    protocol::{
        json::{self, Object},
        problem::Failure,
    },
    state::access::Permissions,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TokenBody {
    name: String,
    #[serde(default, deserialize_with = "boolean::optional")]
    admin: Option<bool>,
    rules: Option<Vec<Object<Rule>>>,
    ttl: Option<serde_json::Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RegisterBody {
    username: String,
    password: Secret,
    #[serde(default, deserialize_with = "boolean::optional")]
    admin: Option<bool>,
    rules: Option<Vec<Object<Rule>>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UpdateBody {
    password: Option<Secret>,
    current_password: Option<Secret>,
    #[serde(default, deserialize_with = "boolean::optional")]
    admin: Option<bool>,
    rules: Option<Vec<Object<Rule>>>,
}

pub(super) fn token(body: &[u8]) -> Result<TokenRequest, Failure> {
    let TokenBody { name, admin, rules, ttl } = json::parse(body)?;
    check_name("/name", &name).map_err(invalid)?;
    let shortest = Duration::from_secs(1);
    let longest = Duration::from_secs(bounds::TOKEN_TTL_MAX);
    let ttl = match ttl {
        None => Some(Duration::from_secs(bounds::TOKEN_TTL_DEFAULT)),
        Some(serde_json::Value::String(text)) => expiry::duration(&text),
        Some(other) => expiry::duration(&other.to_string()),
    };
    let ttl = ttl.filter(|ttl| (shortest..=longest).contains(ttl));
    Ok(TokenRequest {
        name,
        permissions: permissions(admin, rules)?,
        ttl: ttl.ok_or_else(|| json::invalid("/ttl", "write a duration from 1s to 8760h, such as \"24h\""))?,
    })
}

/// Returns the name, the password and the permissions of a new user.
pub(super) fn registration(body: &[u8]) -> Result<(String, Secret, Permissions), Failure> {
    let body: RegisterBody = json::parse_confidential(body)?;
    check_name("/username", &body.username).map_err(invalid)?;
    check_password(&body.password)?;
    Ok((body.username, body.password, permissions(body.admin, body.rules)?))
}

pub(super) fn user_change(body: &[u8]) -> Result<UserChange, Failure> {
    let body: UpdateBody = json::parse_confidential(body)?;
    let has_permissions = body.admin.is_some() || body.rules.is_some();
    if body.password.is_none() && !has_permissions {
        return Err(json::invalid("", "changes nothing; give `password`, `rules` or `admin`"));
    }
    body.password.as_ref().map_or(Ok(()), check_password)?;
    Ok(UserChange {
        password: body.password,
        current_password: body.current_password,
        permissions: has_permissions.then(|| permissions(body.admin, body.rules)).transpose()?,
    })
}

/// Ignores case and surrounding spaces in the names. A name that cannot exist becomes empty, and fails like any other wrong name.
pub(super) fn login(body: &[u8]) -> Result<Login, Failure> {
    let login: Login = json::parse_confidential(body)?;
    let name = |text: &str| {
        Some(text.trim().to_ascii_lowercase())
            .filter(|name| check_name("", name).is_ok())
            .unwrap_or_default()
    };
    Ok(Login::new(name(&login.tenant), name(&login.username), login.password))
}

fn permissions(admin: Option<bool>, rules: Option<Vec<Object<Rule>>>) -> Result<Permissions, Failure> {
    let rules = rules.into_iter().flatten().map(|Object(rule)| rule);
    let permissions = api::Permissions::new(admin.unwrap_or(false), rules.collect());
    permissions.validate().map_err(invalid)?;
    Ok((&permissions).into())
}

fn check_password(password: &Secret) -> Result<(), Failure> {
    if (bounds::PASSWORD_MIN..=bounds::PASSWORD_MAX).contains(&password.expose().chars().count()) {
        return Ok(());
    }
    Err(json::invalid("/password", "must have 12 to 256 characters"))
}

fn invalid(error: InvalidField) -> Failure {
    json::invalid(&error.pointer, &error.detail)
}
