//! Derives the status of each grant, and the problem that keeps the Tenant from being Ready.

use std::time::Duration;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kvfleet_api::access::{Holder, Permissions, Rule, Scope};
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{
    KvCluster, Tenant,
    conditions::Reason,
    tenant::{Grant, GrantState, GrantStatus},
};

use super::outcome::{CredentialsState, GrantSecrets, GrantsReport};
use crate::tenant::validate::{
    grants::{ResolvedGrants, resolve_with},
    password::PasswordError,
};

type Problem = (GrantState, Reason, String);

/// Compares the spec with the stored tenant and the Secrets. Expiry is left to [`mark_expired`].
pub fn report(tenant: &Tenant, cluster: &KvCluster, stored: &TenantReport, secrets: &GrantSecrets) -> GrantsReport {
    let resolved = resolve_with(tenant, &stored.access, &secrets.passwords);
    let mut report = GrantsReport::default();
    for spec in &tenant.spec.grants {
        let secret = secrets.states.get(&spec.name);
        let password = secrets.passwords.get(&spec.name).map(Result::as_ref);
        let problem = match password {
            Some(Err(error)) => Some(password_problem(spec, error, stored)),
            _ => storage_problem(spec, &resolved, stored).or_else(|| holder_problem(spec, cluster, secret)),
        };
        let advice = matches!(password, Some(Ok(password)) if !password.has_prefix).then(|| prefix_advice(&stored.name));
        if let Some((_, reason, message)) = &problem {
            report.problem.get_or_insert((*reason, format!("grant {}: {message}", spec.name)));
        }
        let in_force = stored.access.grants.iter().find(|grant| grant.name == spec.name);
        let (secret_name, generation) = match (secret, previous(tenant, &spec.name)) {
            (Some((name, CredentialsState::Written)), _) => (Some(name.clone()), Some(stored.config.credential_generation)),
            (_, Some(old)) if in_force.is_some_and(|grant| grant.holder == Holder::Token) => (old.secret_name.clone(), old.generation),
            _ => (None, None),
        };
        let expires_at = in_force.and_then(|grant| Timestamp::from_second(i64::try_from(grant.expires_at?).ok()?).ok());
        report.statuses.push(GrantStatus {
            name: spec.name.clone(),
            state: problem.as_ref().map_or(GrantState::Active, |(state, ..)| *state),
            message: problem.map(|(.., message)| message).or(advice),
            allows: in_force.map(|grant| describe(&grant.permissions())),
            expires_at: expires_at.map(Time),
            secret_name,
            generation,
        });
    }
    if let Some(cause) = &secrets.removal_error {
        let message = format!("the Secret of a removed or edited grant is not deleted yet; retrying: {cause}");
        // A removed grant stays in status, so that the next reconcile tries again.
        let reported = tenant.status.iter().flat_map(|status| &status.grants);
        let removed = reported.filter(|old| old.secret_name.is_some() && tenant.spec.grants.iter().all(|spec| spec.name != old.name));
        report.statuses.extend(removed.map(|old| GrantStatus {
            state: GrantState::ApplyFailed,
            message: Some(message.clone()),
            generation: None,
            allows: None,
            ..old.clone()
        }));
        report.problem.get_or_insert((Reason::APPLY_FAILED, message));
    }
    report
}

fn describe(permissions: &Permissions) -> String {
    if permissions.admin {
        return "read and write all keys; manage tokens and users".to_owned();
    }
    let rule = |rule: &Rule| {
        let verbs: Vec<_> = rule
            .scopes
            .iter()
            .map(|scope| if *scope == Scope::Read { "read" } else { "write" })
            .collect();
        match rule.prefix.as_str() {
            "" => format!("{} all keys", verbs.join(" and ")),
            prefix => format!("{} keys that start with {prefix:?}", verbs.join(" and ")),
        }
    };
    permissions.rules.iter().map(rule).collect::<Vec<_>>().join("; ")
}

fn previous<'a>(tenant: &'a Tenant, name: &str) -> Option<&'a GrantStatus> {
    tenant.status.as_ref()?.grants.iter().find(|status| status.name == name)
}

fn prefix_advice(tenant: &str) -> String {
    format!("the password does not start with {tenant}_, so Redis clients must send the user name {tenant}, and URLs cannot use @me")
}

fn password_problem(spec: &Grant, error: &PasswordError, stored: &TenantReport) -> Problem {
    let (state, reason) = match error {
        // Another controller may be about to create the Secret, so the Tenant must not be Stalled.
        PasswordError::Missing(_) => (GrantState::Invalid, Reason::CREDENTIALS_PENDING),
        PasswordError::Unusable { .. } => (GrantState::Invalid, Reason::INVALID_SPEC),
        PasswordError::Unreadable(_) => (GrantState::ApplyFailed, Reason::APPLY_FAILED),
    };
    let previous = stored
        .access
        .grants
        .iter()
        .find(|grant| grant.name == spec.name && grant.holder.is_password());
    let consequence = previous.map_or("", |_| "; the previous password stays valid");
    (state, reason, format!("passwordFrom: {error}{consequence}"))
}

/// Returns why the members do not store this version of the grant.
fn storage_problem(spec: &Grant, resolved: &ResolvedGrants, stored: &TenantReport) -> Option<Problem> {
    let [desired, in_force] = [&resolved.access, &stored.access].map(|access| access.grants.iter().find(|grant| grant.name == spec.name));
    if let Some(error) = resolved.errors.get(&spec.name) {
        let consequence = in_force.map_or("", |_| "; the grant's previous version stays in force");
        return Some((GrantState::Invalid, Reason::INVALID_SPEC, format!("{error}{consequence}")));
    }
    (desired != in_force).then(|| (GrantState::Pending, Reason::APPLYING, "not yet stored in the cluster".to_owned()))
}

/// Returns why the holder of a stored grant cannot use it.
fn holder_problem(spec: &Grant, cluster: &KvCluster, secret: Option<&(String, CredentialsState)>) -> Option<Problem> {
    if let Some(oidc) = &spec.oidc {
        let message = format!(
            "oidc.issuer is {}, which is not in auth.issuers of the KvCluster: correct the name, or ask the team that runs the cluster \
             to add the issuer",
            oidc.issuer
        );
        let is_known = cluster.spec.auth.issuers.iter().any(|issuer| issuer.name == oidc.issuer);
        return (!is_known).then_some((GrantState::IssuerNotFound, Reason::ISSUER_NOT_FOUND, message));
    }
    let name = spec.secret_name.as_ref()?;
    Some(match secret.map(|(_, state)| state) {
        Some(CredentialsState::Written) => return None,
        Some(CredentialsState::NotOwned(cause)) => (GrantState::SecretNotOwned, Reason::SECRET_NOT_OWNED, cause.clone()),
        Some(CredentialsState::Failed(cause)) => (GrantState::ApplyFailed, Reason::APPLY_FAILED, cause.clone()),
        Some(CredentialsState::Pending(cause)) => (GrantState::Pending, Reason::CREDENTIALS_PENDING, cause.clone()),
        None => (
            GrantState::Pending,
            Reason::CREDENTIALS_PENDING,
            format!("the Secret {name} is not written yet"),
        ),
    })
}

/// Marks the active grants that are past their expiry.
pub fn mark_expired(mut statuses: Vec<GrantStatus>, now: &Time) -> Vec<GrantStatus> {
    for status in statuses.iter_mut().filter(|status| status.state == GrantState::Active) {
        if status.expires_at.as_ref().is_some_and(|expiry| expiry.0 <= now.0) {
            status.state = GrantState::Expired;
        }
    }
    statuses
}

/// Returns the time until the next active grant expires.
pub fn next_expiry(statuses: &[GrantStatus], now: &Time) -> Option<Duration> {
    let active = statuses.iter().filter(|status| status.state == GrantState::Active);
    let expiry = active
        .filter_map(|status| status.expires_at.as_ref())
        .map(|expiry| expiry.0)
        .min()?;
    Some(Duration::try_from(expiry.duration_since(now.0)).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures::{cluster, stored_with_grants, tenant};

    #[test]
    fn each_grant_has_its_own_state_and_the_first_problem_is_named() {
        let grants = "{name: a, secretName: a, admin: true}, {name: b, secretName: b, admin: true}, {name: c, secretName: c, admin: true}, \
                      {name: d, oidc: {issuer: corp, claim: sub, value: x}, admin: true}, \
                      {name: e, oidc: {issuer: typo, claim: sub, value: x}, admin: true}, {name: f, serviceAccount: f}";
        let tenant = tenant("name: acme", &format!("grants: [{grants}]"));
        let stored = stored_with_grants(grants);
        let mut secrets = GrantSecrets::default();
        for (name, state) in [
            ("a", CredentialsState::Written),
            ("b", CredentialsState::NotOwned("taken".to_owned())),
            ("c", CredentialsState::Failed("denied".to_owned())),
        ] {
            secrets.states.insert(name.to_owned(), (name.to_owned(), state));
        }
        let cluster = cluster("auth: {issuers: [{name: corp, url: 'https://id.example.org', audience: kvfleet}]}");
        let report = report(&tenant, &cluster, &stored, &secrets);
        let states: Vec<_> = report.statuses.iter().map(|status| (status.state, status.generation)).collect();
        let expected = [
            (GrantState::Active, Some(1)),
            (GrantState::SecretNotOwned, None),
            (GrantState::ApplyFailed, None),
            (GrantState::Active, None),
            (GrantState::IssuerNotFound, None),
            (GrantState::Invalid, None),
        ];
        assert_eq!(states, expected);
        assert_eq!(report.problem, Some((Reason::SECRET_NOT_OWNED, "grant b: taken".to_owned())));
    }

    #[test]
    fn removed_grant_is_reported_until_its_secret_is_deleted() {
        let mut tenant = tenant("name: acme", "");
        tenant.status = serde_yaml::from_str("grants: [{name: ops, state: Active, secretName: ops, generation: 1}]").unwrap();
        for (error, expected) in [(Some("denied"), vec![(GrantState::ApplyFailed, None)]), (None, vec![])] {
            let secrets = GrantSecrets {
                removal_error: error.map(str::to_owned),
                ..GrantSecrets::default()
            };
            let report = report(&tenant, &cluster(""), &stored_with_grants(""), &secrets);
            let states: Vec<_> = report.statuses.iter().map(|status| (status.state, status.generation)).collect();
            assert_eq!((states, report.problem.is_some()), (expected, error.is_some()));
        }
    }

    #[test]
    fn grant_expires_at_its_time() {
        let grants =
            "{name: a, serviceAccount: a, admin: true, expiresAt: '1970-01-01T00:01:00Z'}, {name: b, serviceAccount: b, admin: true}";
        let tenant = tenant("name: acme", &format!("grants: [{grants}]"));
        let stored = stored_with_grants(grants);
        let report = report(&tenant, &cluster(""), &stored, &GrantSecrets::default());
        assert_eq!(report.problem, None);
        for (second, state, next) in [
            (59, GrantState::Active, Some(Duration::from_secs(1))),
            (60, GrantState::Expired, None),
        ] {
            let now = Time(Timestamp::from_second(second).unwrap());
            let statuses = mark_expired(report.statuses.clone(), &now);
            assert_eq!((statuses[0].state, statuses[1].state), (state, GrantState::Active));
            assert_eq!(next_expiry(&statuses, &now), next);
        }
    }
}
