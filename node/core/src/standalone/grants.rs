//! Parses a tenant's `credentials` and `grants` in the file of `--tenants`.
//!
//! ```yaml
//! credentials: {token: false}
//! grants:
//! - {name: ops, admin: true}
//! - {name: report, rules: [{scopes: [read], prefix: orders/}], expiresAt: "2030-01-01T00:00:00Z"}
//! - {name: web, serviceAccount: shop/web, rules: [{scopes: [read, write]}]}
//! - {name: app, passwordFrom: {file: app.password}, rules: [{scopes: [read, write]}]}
//! - {name: devs, oidc: {issuer: corp, claim: groups, value: shop}, rules: [{scopes: [read]}]}
//! ```

use std::{io, path::Path};

use kvfleet_api::access::{Grant, Holder, InvalidField, Permissions, RequiredClaim, Rule, Scope, TenantAccess};
use kvfleet_identity::password;
use kvfleet_units::encoding;
use serde::Deserialize;
use serde_yaml::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// Reads a file that the tenants file names.
pub(crate) type ReadFile<'a> = &'a dyn Fn(&Path) -> io::Result<Vec<u8>>;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Credentials {
    token: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct GrantEntry {
    name: String,
    /// A field of the Tenant resource, which is rejected with a remedy.
    secret_name: Option<String>,
    service_account: Option<String>,
    oidc: Option<Oidc>,
    /// Untyped, because a parser's error would quote a password that was written here.
    #[serde(default, deserialize_with = "present")]
    password_from: Option<Value>,
    #[serde(default)]
    admin: bool,
    #[serde(default)]
    rules: Vec<RuleEntry>,
    expires_at: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleEntry {
    scopes: Vec<Scope>,
    /// `None` for `prefix:` without a value, which an unset template variable leaves.
    #[serde(default = "all_keys")]
    prefix: Option<String>,
}

/// Keeps a null, which would otherwise make the grant one for a token.
fn present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

#[allow(clippy::unnecessary_wraps, reason = "the default of an optional field")]
fn all_keys() -> Option<String> {
    Some(String::new())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Oidc {
    issuer: String,
    claim: String,
    value: String,
    #[serde(default)]
    required_claims: Vec<RequiredClaim>,
}

pub(super) fn resolve(
    tenant: &str,
    credentials: &Credentials,
    entries: Vec<GrantEntry>,
    read: ReadFile<'_>,
) -> Result<TenantAccess, InvalidField> {
    let resolve_at = |(index, entry)| resolve_grant(tenant, entry, read).map_err(|error| error.within(&format!("/grants/{index}")));
    let mut access = TenantAccess::new(entries.into_iter().enumerate().map(resolve_at).collect::<Result<_, _>>()?);
    access.own_token = credentials.token.unwrap_or(true);
    access.validate()?;
    Ok(access)
}

fn resolve_grant(tenant: &str, entry: GrantEntry, read: ReadFile<'_>) -> Result<Grant, InvalidField> {
    if entry.secret_name.is_some() {
        let detail = "needs Kubernetes; remove it, and the token is written to TENANT.GRANT.token in --credentials-dir";
        return Err(InvalidField::new("/secretName", detail));
    }

    let holder = match (entry.service_account, entry.oidc) {
        (None, None) => entry
            .password_from
            .map_or(Ok(Holder::Token), |source| read_password(tenant, &source, read))?,
        _ if entry.password_from.is_some() => {
            return Err(InvalidField::new(
                "/passwordFrom",
                "cannot be combined with `serviceAccount` or `oidc`; use two grants",
            ));
        }
        (Some(account), None) => service_account(&account)?,
        (None, Some(oidc)) => Holder::oidc(oidc.issuer, RequiredClaim::new(oidc.claim, oidc.value), oidc.required_claims),
        (Some(_), Some(_)) => {
            return Err(InvalidField::new(
                "/oidc",
                "set either `serviceAccount` or `oidc`, or use two grants",
            ));
        }
    };

    let resolve_rule = |(index, RuleEntry { scopes, prefix })| {
        let missing = || {
            InvalidField::new(
                format!("/rules/{index}/prefix"),
                "has no value; give one, or remove the field for all keys",
            )
        };
        Ok(Rule::new(scopes, prefix.ok_or_else(missing)?))
    };
    let rules = entry
        .rules
        .into_iter()
        .enumerate()
        .map(resolve_rule)
        .collect::<Result<_, InvalidField>>()?;

    let mut grant = Grant::new(entry.name, holder, Permissions::new(entry.admin, rules));
    grant.expires_at = entry.expires_at.as_deref().map(unix_seconds).transpose()?;
    Ok(grant)
}

fn read_password(tenant: &str, source: &Value, read: ReadFile<'_>) -> Result<Holder, InvalidField> {
    let only_field = source.as_mapping().filter(|fields| fields.len() == 1);
    let Some(file) = only_field.and_then(|fields| fields.get("file")?.as_str()) else {
        return Err(InvalidField::new(
            "/passwordFrom",
            "must have the form {file: PATH}; put the password into that file",
        ));
    };
    let invalid = |detail: String| InvalidField::new("/passwordFrom/file", detail);
    let unreadable = |error| {
        invalid(format!(
            "cannot be read: {error}; a relative path starts at the directory of the tenants file"
        ))
    };
    let text = encoding::decode(&read(Path::new(file)).map_err(unreadable)?).unwrap_or_default();
    let checked = password::check(tenant, &text).ok_or_else(|| invalid(format!("must hold {}", password::REQUIREMENTS)))?;
    Ok(Holder::Password(checked.hash))
}

fn service_account(text: &str) -> Result<Holder, InvalidField> {
    match text.split('/').map(str::trim).collect::<Vec<_>>().as_slice() {
        [namespace, name] => Ok(Holder::ServiceAccount {
            namespace: (*namespace).to_owned(),
            name: (*name).to_owned(),
        }),
        _ => Err(InvalidField::new("/serviceAccount", "must have the form NAMESPACE/NAME")),
    }
}

fn unix_seconds(text: &str) -> Result<u64, InvalidField> {
    let time = OffsetDateTime::parse(text.trim(), &Rfc3339).ok();
    let seconds = time.and_then(|time| u64::try_from(time.unix_timestamp()).ok());
    seconds.ok_or_else(|| InvalidField::new("/expiresAt", "must be an RFC 3339 time such as 2030-01-01T00:00:00Z"))
}
