//! Converts a Tenant's grants to the form that members store.
//!
//! Each grant is validated separately, so that an invalid one cannot block the removal or the edit of another. The result is sorted, so
//! that reordering the spec adds no log entry.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kvfleet_api::access::{Grant, Holder, InvalidField, Permissions, RequiredClaim, Rule, Scope, TenantAccess};
use kvfleet_crds::{Tenant, names::LAST_APPLIED, tenant as spec};
use serde_json::Value;

use super::password::{PasswordError, Passwords};

#[derive(Debug)]
pub struct ResolvedGrants {
    /// The credentials to store. Always valid.
    pub access: TenantAccess,
    /// The field and the remedy of each invalid grant, by name.
    pub errors: BTreeMap<String, String>,
}

/// Like [`resolve_with`], for callers that have read no Secret: each grant keeps its stored password.
pub fn resolve(tenant: &Tenant, stored: &TenantAccess) -> ResolvedGrants {
    resolve_with(tenant, stored, &Passwords::new())
}

/// Resolves the grants of the spec. An invalid grant keeps its version in `stored` only if the spec still allows all of that version. A
/// grant whose Secret could not be read keeps its stored password, so that its rules can still be narrowed.
pub fn resolve_with(tenant: &Tenant, stored: &TenantAccess, passwords: &Passwords) -> ResolvedGrants {
    let namespace = tenant.namespace().unwrap_or_default();
    let specs = &tenant.spec.grants;
    let applied = tenant
        .annotations()
        .get(LAST_APPLIED)
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default();
    let holder_of = |spec: &spec::Grant| match spec.password_from {
        Some(_) => password_holder(&spec.name, stored, passwords),
        None => holder(spec, &namespace),
    };
    let checked = |spec| check_applied(spec, &applied).and_then(|()| convert(spec, holder_of(spec)?));
    let converted: Vec<_> = specs.iter().map(checked).collect();
    let mut access = TenantAccess::new(converted.iter().flatten().cloned().collect());
    let mut errors = BTreeMap::new();
    if access.grants.len() < specs.len() || access.validate().is_err() {
        // Start from the stored versions, which fit into the size limit together, and apply each edit that still fits.
        let is_declared = |grant: &&Grant| {
            // A null prefix reads as all keys, so it would cover any rule that the edit has removed.
            let mut same_name = specs
                .iter()
                .filter(|spec| spec.name == grant.name && check_applied(spec, &applied).is_ok());
            same_name.any(|spec| holder_of(spec).is_ok_and(|holder| holder == grant.holder) && covers(spec, grant))
        };
        access.grants = stored.grants.iter().filter(is_declared).cloned().collect();
        for (index, (spec, grant)) in specs.iter().zip(converted).enumerate() {
            let grant = grant.map_err(|error| error.within(&format!("/grants/{index}")));
            match grant.and_then(|grant| with_grant(&access, grant)) {
                Ok(edited) => access = edited,
                Err(error) => _ = errors.insert(spec.name.clone(), error.to_string()),
            }
        }
    }
    access.own_token = tenant.spec.credentials.has_token();
    access.grants.sort_by(|one, other| one.name.cmp(&other.name));
    // Members report the grants with a password last.
    access.grants.sort_by_key(|grant| grant.holder.is_password());
    ResolvedGrants { access, errors }
}

/// Returns whether `stored` allows something that the spec may no longer allow.
pub fn revokes(tenant: &Tenant, stored: &TenantAccess, passwords: &Passwords) -> bool {
    let desired = resolve_with(tenant, stored, passwords).access;
    (stored.own_token && !desired.own_token) || stored.grants.iter().any(|grant| !desired.grants.contains(grant))
}

/// Whether `spec`, which may be invalid, allows everything that `stored` does, for at least as long.
fn covers(spec: &spec::Grant, stored: &Grant) -> bool {
    let lasts = match spec.expires_at.as_deref().map(unix_seconds) {
        None => true,
        Some(expiry) => expiry.is_ok_and(|new| stored.expires_at.is_some_and(|old| old <= new)),
    };

    let rules: Vec<Rule> = spec.rules.iter().map(rule).collect();
    let allows = |prefix: &str, scope| {
        rules
            .iter()
            .any(|new| prefix.starts_with(&new.prefix) && new.scopes.contains(&scope))
    };
    let is_kept = |old: &Rule| old.scopes.iter().all(|scope| allows(&old.prefix, *scope));
    lasts && (spec.admin || (!stored.admin && stored.rules.iter().all(is_kept)))
}

fn with_grant(access: &TenantAccess, grant: Grant) -> Result<TenantAccess, InvalidField> {
    let mut edited = access.clone();
    edited.grants.retain(|other| other.name != grant.name);
    edited.grants.push(grant);
    edited.validate().map(|()| edited)
}

/// Rejects a rule whose prefix is null in the `applied` manifest. `kubectl apply` drops a null before the API server can validate it.
fn check_applied(spec: &spec::Grant, applied: &Value) -> Result<(), InvalidField> {
    let mut grants = applied.pointer("/spec/grants").and_then(Value::as_array).into_iter().flatten();
    let Some(grant) = grants.find(|grant| grant.get("name").is_some_and(|name| *name == spec.name)) else {
        return Ok(());
    };
    for (index, rule) in spec.rules.iter().enumerate() {
        let pointer = format!("/rules/{index}/prefix");
        if rule.prefix.is_empty() && grant.pointer(&pointer).is_some_and(Value::is_null) {
            let detail = "has no value in the applied manifest; give it one, or write \"\" for all keys, and run kubectl apply again";
            return Err(InvalidField::new(pointer, detail));
        }
    }
    Ok(())
}

/// Converts and validates one grant. The error's pointer is relative to the grant.
fn convert(spec: &spec::Grant, holder: Holder) -> Result<Grant, InvalidField> {
    let permissions = Permissions::new(spec.admin, spec.rules.iter().map(rule).collect());
    let mut grant = Grant::new(&spec.name, holder, permissions);
    grant.expires_at = spec.expires_at.as_deref().map(unix_seconds).transpose()?;
    let alone = TenantAccess::new(vec![grant.clone()]).validate();
    alone.map_err(|error| InvalidField::new(error.pointer.trim_start_matches("/grants/0"), error.detail))?;
    grant.rules.sort_by_key(|rule| {
        let allows = |scope| rule.scopes.contains(&scope);
        (rule.prefix.clone(), allows(Scope::Write), allows(Scope::Read))
    });
    Ok(grant)
}

fn password_holder(name: &str, stored: &TenantAccess, passwords: &Passwords) -> Result<Holder, InvalidField> {
    let previous = stored.grants.iter().find(|grant| grant.name == name && grant.holder.is_password());
    let holder = match passwords.get(name) {
        Some(Ok(password)) => Some(Holder::Password(password.hash)),
        // The Secret no longer has the stored password, which may have been removed because it leaked.
        Some(Err(PasswordError::Missing(_) | PasswordError::Unusable { .. })) => None,
        Some(Err(PasswordError::Unreadable(_))) | None => previous.map(|grant| grant.holder.clone()),
    };
    holder.ok_or_else(|| InvalidField::new("/passwordFrom", "has no usable password"))
}

fn holder(spec: &spec::Grant, own_namespace: &str) -> Result<Holder, InvalidField> {
    match (&spec.secret_name, &spec.service_account, spec.oidc.clone()) {
        (Some(_), None, None) => Ok(Holder::Token),
        (None, Some(account), None) => {
            let (namespace, name) = account.split_once('/').unwrap_or((own_namespace, account));
            Ok(Holder::ServiceAccount {
                namespace: namespace.to_owned(),
                name: name.to_owned(),
            })
        }
        (None, None, Some(oidc)) => {
            let others = oidc.required_claims.into_iter().map(|one| RequiredClaim::new(one.claim, one.value));
            Ok(Holder::oidc(oidc.issuer, RequiredClaim::new(oidc.claim, oidc.value), others))
        }
        _ => Err(InvalidField::new(
            "",
            "set exactly one of secretName, serviceAccount, oidc and passwordFrom",
        )),
    }
}

fn rule(spec: &spec::GrantRule) -> Rule {
    let scopes = [(spec::Scope::Read, Scope::Read), (spec::Scope::Write, Scope::Write)].into_iter();
    let scopes = scopes.filter_map(|(written, scope)| spec.scopes.contains(&written).then_some(scope));
    Rule::new(scopes.collect::<Vec<_>>(), &spec.prefix)
}

fn unix_seconds(text: &str) -> Result<u64, InvalidField> {
    match text.parse::<Timestamp>() {
        Ok(time) => Ok(u64::try_from(time.as_second()).unwrap_or(0)),
        Err(_) => Err(InvalidField::new("/expiresAt", "must be a time such as 2027-06-01T00:00:00Z")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tenant::fixtures::tenant;

    const OPS: &str = "{name: ops, secretName: ops, admin: true}";
    const WEB: &str = "{name: web, serviceAccount: web, rules: [{scopes: [read, write], prefix: a/}, {scopes: [read], prefix: b/}]}";

    fn resolved(grants: &[&str], stored: &TenantAccess) -> ResolvedGrants {
        resolve(&tenant("name: acme", &format!("grants: [{}]", grants.join(", "))), stored)
    }

    fn access(grants: &[&str]) -> TenantAccess {
        let ResolvedGrants { access, errors } = resolved(grants, &TenantAccess::default());
        assert!(errors.is_empty(), "{errors:?}");
        access
    }

    #[test]
    fn each_kind_of_holder_is_converted() {
        let grants = [
            "{name: a, secretName: a, admin: true, expiresAt: '1970-01-01T01:01:00+01:00'}",
            "{name: b, serviceAccount: web, rules: [{scopes: [write], prefix: carts/}]}",
            "{name: c, serviceAccount: shop/web, admin: true, expiresAt: '1900-01-01T00:00:00Z'}",
            "{name: d, oidc: {issuer: corp, claim: groups, value: shop}, rules: [{scopes: [read]}]}",
        ];
        let account = |namespace| json!({ "serviceAccount": { "namespace": namespace, "name": "web" } });
        let oidc = json!({ "oidc": { "issuer": "corp", "claim": "groups", "value": "shop" } });
        let expected = json!([
            { "name": "a", "holder": "token", "admin": true, "expiresAt": 60 },
            { "name": "b", "holder": account("apps"), "rules": [{ "scopes": ["write"], "prefix": "carts/" }] },
            { "name": "c", "holder": account("shop"), "admin": true, "expiresAt": 0 },
            { "name": "d", "holder": oidc, "rules": [{ "scopes": ["read"], "prefix": "" }] },
        ]);
        assert_eq!(json!(access(&grants).grants), expected);
        assert!(access(&[]).is_default());
    }

    #[test]
    fn equivalent_specs_resolve_to_the_same_grants() {
        let web = "{name: web, serviceAccount: apps/web, rules: [{scopes: [read, read], prefix: b/}, {scopes: [write, read], prefix: a/}]}";
        assert_eq!(access(&[OPS, WEB]), access(&[web, "{name: ops, secretName: other, admin: true}"]));
    }

    #[test]
    fn invalid_grant_keeps_its_stored_version_and_does_not_block_a_removal() {
        let stored = access(&[OPS, WEB]);
        let too_long = "x".repeat(300);
        let invalid = |account| {
            format!("{{name: web, serviceAccount: {account}, rules: [{{scopes: [read, write]}}, {{scopes: [read], prefix: {too_long}}}]}}")
        };
        let same_holder = resolved(&[&invalid("web")], &stored);
        assert_eq!(same_holder.access, access(&[WEB]));
        assert!(
            same_holder.errors["web"].starts_with("grants[0].rules[1].prefix: "),
            "{same_holder:?}"
        );
        assert_eq!(resolved(&[OPS, &invalid("other")], &stored).access, access(&[OPS]));
        let without_rules = resolved(&[OPS, "{name: new, secretName: new}"], &stored);
        assert!(without_rules.errors["new"].starts_with("grants[1].rules: "), "{without_rules:?}");
    }

    #[test]
    fn invalid_edit_that_removes_access_revokes_the_grant() {
        let invalid = format!("{{scopes: [read], prefix: {}}}", "x".repeat(300));
        let both = "{scopes: [read, write], prefix: a/}, {scopes: [read], prefix: b/}";
        let in_2030 = "expiresAt: '2030-01-01T00:00:00Z'";
        let expiring = format!("{{name: web, serviceAccount: web, rules: [{both}], {in_2030}}}");
        for (stored, rules, fields, is_kept) in [
            (WEB, both, "", true),
            (WEB, "{scopes: [read]}, {scopes: [write], prefix: a}", "", true),
            (WEB, "{scopes: [read, write], prefix: a/}", "", false),
            (WEB, "{scopes: [read]}", "", false),
            (WEB, "{scopes: [read]}, {scopes: [write], prefix: a/1}", "", false),
            (WEB, both, in_2030, false),
            (WEB, both, "expiresAt: soon", false),
            (expiring.as_str(), both, in_2030, true),
            (expiring.as_str(), both, "expiresAt: '2029-01-01T00:00:00Z'", false),
            (
                "{name: web, serviceAccount: web, admin: true}",
                "{scopes: [read, write]}",
                "",
                false,
            ),
        ] {
            let edit = format!("{{name: web, serviceAccount: web, rules: [{rules}, {invalid}], {fields}}}");
            let result = resolved(&[&edit], &access(&[stored]));
            assert!(result.errors.contains_key("web"), "{edit}");
            assert_eq!(result.access == access(&[stored]), is_kept, "{stored} {rules} {fields}");
            assert_eq!(result.access.grants.is_empty(), !is_kept);
        }
    }

    #[test]
    fn only_an_unread_secret_keeps_the_stored_password_with_the_new_rules() {
        let app = "{name: app, passwordFrom: {name: app, key: password}, rules: [{scopes: [read]}]}";
        let holder = Holder::Password(kvfleet_identity::password::hash("acme", "previous"));
        let stored = TenantAccess::new(vec![Grant::new("app", holder.clone(), Permissions::admin())]);
        assert_eq!(
            resolved(&[app], &stored).access.grants,
            [Grant::new("app", holder, Permissions::rules(vec![Rule::read("")]))]
        );
        let spec = tenant("name: acme", &format!("grants: [{app}]"));
        for (error, grants) in [
            (PasswordError::Unreadable(String::new()), 1),
            (PasswordError::Missing(String::new()), 0),
        ] {
            let passwords = Passwords::from([("app".to_owned(), Err(error))]);
            assert_eq!(resolve_with(&spec, &stored, &passwords).access.grants.len(), grants);
        }
        let with_token = access(&["{name: app, secretName: app, admin: true}"]);
        assert_eq!(resolved(&[app], &with_token).access.grants, []);
    }

    #[test]
    fn grants_above_the_size_limit_do_not_displace_stored_ones() {
        let rules = vec![format!("{{scopes: [read], prefix: {}}}", "x".repeat(256)); 16].join(", ");
        let large = |number| format!("{{name: g{number}, secretName: s{number}, rules: [{rules}]}}");
        let large: Vec<String> = (0..8).map(large).collect();
        let large: Vec<&str> = large.iter().map(String::as_str).collect();
        let stored = access(&[&large[2..], &[OPS]].concat());
        let result = resolved(&large, &stored);
        assert_eq!(result.access, access(&[&large[..1], &large[2..]].concat()));
        assert!(
            result.errors.len() == 1 && result.errors["g1"].contains("32 KiB"),
            "{:?}",
            result.errors
        );
        assert_eq!(resolved(&large, &result.access).access, result.access);
    }

    #[test]
    fn removals_and_edits_revoke_but_additions_do_not() {
        let stored = access(&[OPS]);
        for (spec, expected) in [
            (format!("grants: [{OPS}, {WEB}]"), false),
            (format!("grants: [{OPS}], credentials: {{token: false}}"), true),
            (format!("grants: [{WEB}]"), true),
            ("grants: [{name: ops, secretName: ops, rules: [{scopes: [read]}]}]".to_owned(), true),
        ] {
            assert_eq!(
                revokes(&tenant("name: acme", &spec), &stored, &Passwords::new()),
                expected,
                "{spec}"
            );
        }
    }
}
