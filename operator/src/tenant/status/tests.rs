use kvfleet_api::usage::Used;
use kvfleet_crds::conditions::is_true;

use super::*;
use crate::tenant::fixtures;

fn time(text: &str) -> Time {
    Time(text.parse().unwrap())
}

fn tenant(status: Option<TenantStatus>) -> Tenant {
    let mut tenant = fixtures::tenant("name: acme, uid: u1, generation: 3", "");
    tenant.status = status;
    tenant
}

fn build_status(tenant: &Tenant, report: &StatusReport, now: &Time) -> TenantStatus {
    status(tenant, &TenantNames::of(tenant, None), report, now)
}

fn with_usage(storage: u64, keys: u64) -> api::TenantReport {
    let mut stored = fixtures::stored_tenant();
    let limits = &mut stored.config.limits;
    limits.quota_storage = 1_000;
    limits.quota_keys = 10;
    limits.max_value_size = 50;
    limits.max_batch_size = 50;
    stored.usage = Used { storage, keys };
    stored
}

fn ready_report() -> StatusReport {
    StatusReport {
        acceptance: Acceptance::Accepted,
        stored: Some(Box::new(with_usage(127, 4))),
        limits: None,
        progress: ConfigProgress::Enforced,
        credentials: CredentialsState::Written,
        token: None,
        shard: 0,
        grants: None,
        endpoint: None,
        tls_hash: None,
        requeue: None,
        next_expiry: None,
    }
}

fn rejected(reason: Reason) -> Acceptance {
    Acceptance::Rejected(TenantRejection {
        reason,
        message: "why".to_owned(),
    })
}

/// Each row holds acceptance, progress, credentials and the expected Ready condition. Acceptance and credentials are paired with their own
/// expected condition.
#[test]
fn conditions_reflect_the_report() {
    let cause = || "why".to_owned();
    let accepted = (Acceptance::Accepted, "True Accepted");
    let unknown = (Acceptance::Unknown(cause()), "Unknown ClusterUnavailable");
    let paused = (Acceptance::Paused, "Unknown ClusterPaused");
    let failed = (Acceptance::Failed(cause()), "Unknown ApplyFailed");
    let without_cluster = (rejected(Reason::CLUSTER_NOT_FOUND), "False ClusterNotFound");
    let above_ceiling = (rejected(Reason::EXCEEDS_CEILING), "False ExceedsCeiling");
    let name_taken = (rejected(Reason::TENANT_NAME_TAKEN), "False TenantNameTaken");
    let lagging = ConfigProgress::Lagging(vec!["prod-s0-1".to_owned(), "prod-s0-2".to_owned()]);
    let written = (CredentialsState::Written, "True CredentialsWritten");
    let pending = (CredentialsState::Pending(cause()), "False CredentialsPending");
    let foreign = (CredentialsState::NotOwned(cause()), "False SecretNotOwned");
    let unwritten = (CredentialsState::Failed(cause()), "False ApplyFailed");
    for (acceptance, progress, credentials, ready) in [
        (&accepted, ConfigProgress::Enforced, &written, "True Ready"),
        (&accepted, lagging, &written, "False Applying"),
        (&accepted, ConfigProgress::NotStored, &written, "False Applying"),
        (&accepted, ConfigProgress::Enforced, &pending, "False CredentialsPending"),
        (&accepted, ConfigProgress::Enforced, &foreign, "False SecretNotOwned"),
        (&accepted, ConfigProgress::Enforced, &unwritten, "False ApplyFailed"),
        (&unknown, ConfigProgress::NotStored, &written, "False ClusterUnavailable"),
        (&paused, ConfigProgress::NotStored, &written, "False ClusterPaused"),
        (&failed, ConfigProgress::NotStored, &written, "False ApplyFailed"),
        (&without_cluster, ConfigProgress::NotStored, &pending, "False ClusterNotFound"),
        (&above_ceiling, ConfigProgress::NotStored, &written, "False ExceedsCeiling"),
        (&name_taken, ConfigProgress::NotStored, &pending, "False TenantNameTaken"),
    ] {
        let report = StatusReport {
            acceptance: acceptance.0.clone(),
            progress,
            credentials: credentials.0.clone(),
            ..ready_report()
        };
        let status = build_status(&tenant(None), &report, &time("2026-01-01T00:00:00Z"));
        let actual: Vec<String> = status
            .conditions
            .iter()
            .map(|condition| format!("{} {}", condition.status, condition.reason))
            .collect();
        assert_eq!(actual[..3], [ready, acceptance.1, credentials.1]);
        assert!(
            status
                .conditions
                .iter()
                .all(|condition| condition.observed_generation == Some(3) && !condition.message.is_empty())
        );
        assert_eq!(is_true(&status.conditions, ConditionType::READY, Some(3)), ready == "True Ready");
    }
}

#[test]
fn lagging_member_is_named() {
    let report = StatusReport {
        progress: ConfigProgress::Lagging(vec!["prod-s0-1".to_owned()]),
        ..ready_report()
    };
    let status = build_status(&tenant(None), &report, &time("2026-01-01T00:00:00Z"));
    assert!(status.conditions[0].message.contains("prod-s0-1"));
    assert_eq!(status.applied_revision, None, "not every member enforces it");
}

#[test]
fn ready_tenant_has_expected_status() {
    insta::assert_yaml_snapshot!(build_status(&tenant(None), &ready_report(), &time("2026-01-01T00:00:00Z")));
}

#[test]
fn same_report_gives_the_same_status() {
    let first = build_status(&tenant(None), &ready_report(), &time("2026-01-01T00:00:00Z"));
    let second = build_status(&tenant(Some(first.clone())), &ready_report(), &time("2026-01-02T00:00:00Z"));
    assert_eq!(first, second);
}

#[test]
fn varying_cluster_errors_do_not_change_status() {
    let unreachable = |cause: &str| StatusReport {
        acceptance: Acceptance::Unknown(cause.to_owned()),
        stored: None,
        progress: ConfigProgress::NotStored,
        ..ready_report()
    };
    let first = build_status(&tenant(None), &unreachable("refused"), &time("2026-01-01T00:00:00Z"));
    let second = build_status(
        &tenant(Some(first.clone())),
        &unreachable("timed out"),
        &time("2026-01-02T00:00:00Z"),
    );
    assert_eq!(first, second);
}

#[test]
fn usage_is_written_at_most_every_thirty_seconds() {
    let (writes, _) = status_writes(80, |second| (10 + second * 10, 1));
    assert_eq!(writes, [0, 31, 62]);
}

/// Reconciles once a second with these numbers of bytes and keys. Returns the seconds in which status is written, and the last status.
fn status_writes(seconds: u64, used: impl Fn(u64) -> (u64, u64)) -> (Vec<u64>, TenantStatus) {
    let start = Instant::now();
    let mut state = ReconcileState::default();
    let mut status = TenantStatus::default();
    let mut writes = Vec::new();
    for second in 0..seconds {
        let now = start + Duration::from_secs(second);
        let (storage, keys) = used(second);
        let report = StatusReport {
            stored: Some(Box::new(with_usage(storage, keys))),
            ..ready_report()
        };
        let mut new = build_status(&tenant(Some(status.clone())), &report, &time("2026-01-01T00:00:00Z"));
        let is_outdated = new != status;
        let requeue = throttle_usage(&status, &mut new, &state, now);
        assert_eq!(requeue.is_some(), is_outdated && new == status, "a throttled update is requeued");
        if new != status {
            status = new;
            state.usage_written = Some(now);
            writes.push(second);
        }
    }
    (writes, status)
}

#[test]
fn first_record_is_written_at_once_and_a_tenant_that_keeps_emptying_rarely() {
    let (writes, _) = status_writes(600, |second| (second % 2, second % 2));
    assert_eq!(writes, [0, 1, 302, 303]);
}

#[test]
fn quota_pressure_is_throttled_with_the_usage_and_leaves_ready_alone() {
    let (writes, status) = status_writes(60, |second| if second == 0 { (10, 1) } else { (100, 10) });
    assert_eq!(writes, [0, 31]);
    assert!(is_true(&status.conditions, ConditionType::QUOTA_PRESSURE, Some(3)));
    assert!(is_true(&status.conditions, ConditionType::READY, Some(3)));
    assert_eq!(status.conditions.len(), 4, "neither Reconciling nor Stalled");
}

#[test]
fn quota_pressure_outlasts_an_outage_but_not_the_consent() {
    let full = tenant(Some(status_writes(1, |_| (100, 10)).1));
    let has_pressure = |acceptance| {
        let outcome = ApplyOutcome::new(acceptance, None, &full, &TenantNames::of(&full, None));
        pressure::reported(&build_status(&full, &outcome.report, &time("2026-01-02T00:00:00Z"))).is_some()
    };
    assert!(has_pressure(Acceptance::Unknown("refused".to_owned())));
    assert!(!has_pressure(rejected(Reason::NAMESPACE_NOT_ALLOWED)));
}

#[test]
fn pressure_that_begins_within_a_step_needs_a_reconcile() {
    let near = tenant(Some(status_writes(1, |_| (950, 4)).1));
    assert!(!has_usage_changed(&near, &with_usage(950, 4)));
    assert!(has_usage_changed(&near, &with_usage(951, 4)), "a value of 50 bytes no longer fits");
}

#[test]
fn status_hides_the_cluster_from_a_tenant_without_consent() {
    let now = time("2026-01-01T00:00:00Z");
    let ready = tenant(Some(build_status(&tenant(None), &ready_report(), &now)));
    let outcome = ApplyOutcome::new(
        rejected(Reason::NAMESPACE_NOT_ALLOWED),
        None,
        &ready,
        &TenantNames::of(&ready, None),
    );
    let status = build_status(&ready, &outcome.report, &now);
    assert_eq!(
        (status.endpoint, status.applied_revision, status.quota, status.usage),
        (None, None, None, None)
    );
}

#[test]
fn usage_changes_in_steps_of_one_percent() {
    let first = build_status(&tenant(None), &ready_report(), &time("2026-01-01T00:00:00Z"));
    let ready = tenant(Some(first));
    for (storage, keys, changed) in [
        (127, 4, false),
        (120, 4, false),
        (129, 4, false),
        (130, 4, true),
        (119, 4, true),
        (127, 5, true),
    ] {
        assert_eq!(has_usage_changed(&ready, &with_usage(storage, keys)), changed, "{storage} {keys}");
    }
}

#[test]
fn only_ready_and_actionable_states_emit_events() {
    let now = time("2026-01-01T00:00:00Z");
    let of = |report: &StatusReport| build_status(&tenant(None), report, &now);
    let ready = of(&ready_report());
    let applying = of(&StatusReport {
        progress: ConfigProgress::NotStored,
        ..ready_report()
    });
    let over_ceiling = of(&StatusReport {
        acceptance: rejected(Reason::EXCEEDS_CEILING),
        ..ready_report()
    });
    let reason = |old: &TenantStatus, new: &TenantStatus| event(old, new).map(|(_, reason, _)| reason);
    assert_eq!(reason(&TenantStatus::default(), &ready).as_deref(), Some("Ready"));
    assert_eq!(reason(&ready, &ready), None);
    assert_eq!(reason(&ready, &applying), None);
    assert_eq!(reason(&ready, &over_ceiling).as_deref(), Some("ExceedsCeiling"));
    assert_eq!(reason(&over_ceiling, &over_ceiling), None);
}
