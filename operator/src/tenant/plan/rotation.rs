//! Token rotation: computes which tokens of a tenant the members must accept, and when that changes next.
//!
//! Every period starts when the tokens were written to the Secrets, so neither operator downtime nor a failing Secret write locks clients
//! out. The members' clocks are not used.

use std::time::Duration;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{
    Tenant,
    tenant::{CredentialsStatus, GrantStatus},
};

use crate::tenant::names::is_own;

const MAX_OVERLAP: Duration = Duration::from_secs(24 * 3_600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidTokens {
    pub generation: u64,
    /// Issue time of the previous generation, while that is still accepted.
    pub previous: Option<u64>,
}

impl ValidTokens {
    pub fn of(stored: &TenantReport) -> Self {
        ValidTokens {
            generation: stored.config.credential_generation,
            previous: stored.config.previous_credential_issued_at,
        }
    }

    fn only(generation: u64) -> Self {
        ValidTokens {
            generation,
            previous: None,
        }
    }
}

/// Returns the tokens that must be valid at `now`. `stored` is the tenant stored under this name, which may be a predecessor's.
pub fn desired(tenant: &Tenant, stored: Option<&TenantReport>, now: Timestamp) -> ValidTokens {
    let min = tenant.spec.credentials.min_generation.unwrap_or(1);
    let Some(stored) = stored else { return ValidTokens::only(min) };
    let mut tokens = ValidTokens::of(stored);
    let next = tokens.generation.saturating_add(1);
    if !is_own(tenant, stored) || tokens.generation < min {
        return ValidTokens::only(next.max(min));
    }
    if tokens.generation == min {
        tokens.previous = None;
    }
    let Some(written) = written_status(tenant, stored) else {
        return tokens;
    };
    let is_over = written.previous_valid_until.as_ref().is_none_or(|until| until.0 <= now);
    if is_over && !is_previous_in_use(reported_grants(tenant), stored) {
        tokens.previous = None;
    }
    if tokens.previous.is_none() && next_rotation(tenant, written).is_some_and(|due| due <= now) {
        return ValidTokens {
            generation: next,
            previous: Some(stored.credential_issued_at),
        };
    }
    tokens
}

/// Returns the credentials status to report once the Tenant's own Secret is up to date. `grants` is the new status of its grants. The
/// overlap starts again when the last of their Secrets gets its token.
pub fn delivered_status(tenant: &Tenant, stored: &TenantReport, grants: &[GrantStatus], now: Timestamp) -> CredentialsStatus {
    let has_caught_up = is_previous_in_use(reported_grants(tenant), stored) && !is_previous_in_use(grants, stored);
    let written = if has_caught_up { None } else { written_status(tenant, stored) };
    let mut status = written.cloned().unwrap_or_else(|| {
        let overlap = period(tenant).map_or(MAX_OVERLAP, |period| (period / 2).min(MAX_OVERLAP));
        CredentialsStatus {
            generation: stored.config.credential_generation,
            written_at: Time(now),
            previous_valid_until: now.checked_add(overlap).ok().map(Time),
        }
    });
    if stored.config.previous_credential_issued_at.is_none() {
        status.previous_valid_until = None;
    }
    status
}

/// Returns the time until the overlap ends, or else until the next rotation.
pub fn next_change(tenant: &Tenant, written: &CredentialsStatus, now: Timestamp) -> Option<Duration> {
    let until = written.previous_valid_until.as_ref().map(|until| until.0);
    let due = until.or_else(|| next_rotation(tenant, written))?;
    Some(Duration::try_from(due.duration_since(now)).unwrap_or_default())
}

/// Returns `None` until the current token has been written to the Secret.
fn written_status<'a>(tenant: &'a Tenant, stored: &TenantReport) -> Option<&'a CredentialsStatus> {
    let written = tenant.status.as_ref()?.credentials.as_ref();
    written.filter(|written| written.generation == stored.config.credential_generation)
}

/// Returns whether the Secret of a grant still holds the token of the previous generation, and the members accept it.
fn is_previous_in_use(grants: &[GrantStatus], stored: &TenantReport) -> bool {
    let ValidTokens { generation, previous } = ValidTokens::of(stored);
    previous.is_some() && grants.iter().any(|grant| grant.generation == Some(generation.saturating_sub(1)))
}

fn reported_grants(tenant: &Tenant) -> &[GrantStatus] {
    tenant.status.as_ref().map_or(&[], |status| &status.grants)
}

fn next_rotation(tenant: &Tenant, written: &CredentialsStatus) -> Option<Timestamp> {
    written.written_at.0.checked_add(period(tenant)?).ok()
}

fn period(tenant: &Tenant) -> Option<Duration> {
    tenant.spec.credentials.rotate_every.as_ref()?.get().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures;

    fn hour(hour: i64) -> Timestamp {
        Timestamp::from_second(hour * 3_600).unwrap()
    }

    fn stored(generation: u64, previous: Option<u64>) -> TenantReport {
        let mut stored = fixtures::stored_tenant();
        stored.config.credential_generation = generation;
        stored.config.previous_credential_issued_at = previous;
        stored.credential_issued_at = 77;
        stored
    }

    /// Returns a Tenant whose Secret received the token of `stored` at hour 0.
    fn tenant(credentials: &str, stored: &TenantReport) -> Tenant {
        let mut tenant = fixtures::tenant("name: acme, uid: u1", &format!("credentials: {{{credentials}}}"));
        tenant.status.get_or_insert_default().credentials = Some(delivered_status(&tenant, stored, &[], hour(0)));
        tenant
    }

    #[test]
    fn overlap_is_half_the_period_and_at_most_a_day() {
        let second = stored(2, Some(5));
        for (period, overlap) in [(10, 5), (720, 24)] {
            let tenant = tenant(&format!("rotateEvery: {period}h"), &second);
            let tokens_at = |time| desired(&tenant, Some(&second), hour(time));
            assert_eq!(tokens_at(overlap - 1), ValidTokens::of(&second));
            assert_eq!(tokens_at(overlap), ValidTokens::only(2));
            assert_eq!(tokens_at(period - 1), ValidTokens::only(2));
            assert_eq!(tokens_at(period), ValidTokens::of(&stored(3, Some(77))));
            let next = |stored| hour(1) + next_change(&tenant, &delivered_status(&tenant, stored, &[], hour(1)), hour(1)).unwrap();
            assert_eq!((next(&second), next(&stored(2, None))), (hour(overlap), hour(period)));
        }
        assert_eq!(desired(&tenant("", &second), Some(&second), hour(99_999)), ValidTokens::only(2));
    }

    /// The operator was down for a long time between the write to the log and the write to the Secret.
    #[test]
    fn the_token_in_the_secret_is_never_revoked_by_time() {
        let tenant = tenant("rotateEvery: 10h", &stored(1, None));
        let second = stored(2, Some(5));
        assert_eq!(desired(&tenant, Some(&second), hour(1_000)), ValidTokens::of(&second));
        assert_eq!(
            delivered_status(&tenant, &second, &[], hour(1_000)).previous_valid_until,
            Some(Time(hour(1_005)))
        );
    }

    #[test]
    fn overlap_waits_for_the_secret_of_every_grant() {
        let grants = |generation: u64| -> Vec<GrantStatus> {
            serde_yaml::from_str(&format!("[{{name: ops, state: Active, generation: {generation}}}]")).unwrap()
        };
        let second = stored(2, Some(5));
        let mut tenant = tenant("rotateEvery: 10h", &second);
        tenant.status.as_mut().unwrap().grants = grants(1);
        assert_eq!(desired(&tenant, Some(&second), hour(100)), ValidTokens::of(&second));
        let until = |generation| delivered_status(&tenant, &second, &grants(generation), hour(100)).previous_valid_until;
        assert_eq!((until(1), until(2)), (Some(Time(hour(5))), Some(Time(hour(105)))));
        tenant.spec.credentials.min_generation = Some(2);
        assert_eq!(desired(&tenant, Some(&second), hour(1)), ValidTokens::only(2));
    }

    #[test]
    fn a_revocation_has_no_overlap() {
        let third = stored(3, Some(5));
        for (min, expected) in [
            (2, ValidTokens::of(&third)),
            (3, ValidTokens::only(3)),
            (4, ValidTokens::only(4)),
            (9, ValidTokens::only(9)),
        ] {
            let tenant = tenant(&format!("minGeneration: {min}"), &third);
            assert_eq!(desired(&tenant, Some(&third), hour(1)), expected);
            assert_eq!(desired(&tenant, None, hour(1)), ValidTokens::only(min));
        }
    }

    #[test]
    fn members_accept_the_previous_token_during_the_overlap_only() {
        for (generation, issued_at, during, after) in [
            (3, 77, true, true),
            (2, 5, true, false),
            (2, 4, false, false),
            (3, 76, false, false),
            (1, 77, false, false),
            (4, 77, false, false),
        ] {
            let accepts = |previous| stored(3, previous).config.accepts_token(77, generation, issued_at);
            assert_eq!((accepts(Some(5)), accepts(None)), (during, after), "{generation} {issued_at}");
        }
    }

    #[test]
    fn a_successor_accepts_no_token_of_its_predecessor() {
        let successor = fixtures::tenant("name: acme, uid: u2", "");
        assert_eq!(desired(&successor, Some(&stored(3, Some(5))), hour(0)), ValidTokens::only(4));
    }
}
