use kvfleet_api::usage::Used;
use kvfleet_crds::conditions::holds;

use super::*;
use crate::tenant::fixtures;

fn at(text: &str) -> Time {
    Time(text.parse().unwrap())
}

fn tenant(status: Option<TenantStatus>) -> Tenant {
    let mut tenant = fixtures::tenant("name: acme, uid: u1, generation: 3", "");
    tenant.status = status;
    tenant
}

fn told(tenant: &Tenant, report: &Report, now: &Time) -> TenantStatus {
    status(tenant, &Names::of(tenant), report, now)
}

fn placed(storage: u64, keys: u64) -> Box<placed::TenantStatus> {
    let mut placed = fixtures::placed();
    let limits = &mut placed.config.limits;
    (limits.quota_storage, limits.quota_keys) = (1_000, 10);
    placed.usage = Used { storage, keys };
    Box::new(placed)
}

fn good() -> Report {
    Report {
        acceptance: Acceptance::Accepted,
        placed: Some(placed(127, 4)),
        progress: Progress::InForce,
        credentials: CredentialsState::Written,
        token: None,
        shard: 0,
        again: None,
    }
}

fn rejected(reason: Reason) -> Acceptance {
    Acceptance::Rejected(Rejection {
        reason,
        message: "why".to_owned(),
    })
}

/// Acceptance, progress and credentials, and what Ready says then. Accepted and CredentialsReady say what stands beside theirs.
#[test]
fn conditions_follow_from_what_was_found() {
    let why = || "why".to_owned();
    let yes = (Acceptance::Accepted, "True Accepted");
    let unknown = (Acceptance::Unknown(why()), "Unknown ClusterUnavailable");
    let paused = (Acceptance::Paused, "Unknown ClusterPaused");
    let refused = (Acceptance::Refused(why()), "Unknown ApplyFailed");
    let without_cluster = (rejected(Reason::CLUSTER_NOT_FOUND), "False ClusterNotFound");
    let above_ceiling = (rejected(Reason::EXCEEDS_CEILING), "False ExceedsCeiling");
    let name_taken = (rejected(Reason::TENANT_NAME_TAKEN), "False TenantNameTaken");
    let behind = Progress::Behind(vec!["prod-s0-1".to_owned(), "prod-s0-2".to_owned()]);
    let written = (CredentialsState::Written, "True CredentialsWritten");
    let pending = (CredentialsState::Pending(why()), "False CredentialsPending");
    let foreign = (CredentialsState::NotOwned(why()), "False SecretNotOwned");
    let unwritten = (CredentialsState::Refused(why()), "False ApplyFailed");
    for (acceptance, progress, credentials, ready) in [
        (&yes, Progress::InForce, &written, "True Ready"),
        (&yes, behind, &written, "False Applying"),
        (&yes, Progress::NotPlaced, &written, "False Applying"),
        (&yes, Progress::InForce, &pending, "False CredentialsPending"),
        (&yes, Progress::InForce, &foreign, "False SecretNotOwned"),
        (&yes, Progress::InForce, &unwritten, "False ApplyFailed"),
        (&unknown, Progress::NotPlaced, &written, "False ClusterUnavailable"),
        (&paused, Progress::NotPlaced, &written, "False ClusterPaused"),
        (&refused, Progress::NotPlaced, &written, "False ApplyFailed"),
        (&without_cluster, Progress::NotPlaced, &pending, "False ClusterNotFound"),
        (&above_ceiling, Progress::NotPlaced, &written, "False ExceedsCeiling"),
        (&name_taken, Progress::NotPlaced, &pending, "False TenantNameTaken"),
    ] {
        let report = Report {
            acceptance: acceptance.0.clone(),
            progress,
            credentials: credentials.0.clone(),
            ..good()
        };
        let status = told(&tenant(None), &report, &at("2026-01-01T00:00:00Z"));
        let said: Vec<String> = status
            .conditions
            .iter()
            .map(|condition| format!("{} {}", condition.status, condition.reason))
            .collect();
        assert_eq!(said[..3], [ready, acceptance.1, credentials.1]);
        assert!(
            status
                .conditions
                .iter()
                .all(|condition| condition.observed_generation == Some(3) && !condition.message.is_empty())
        );
        assert_eq!(holds(&status.conditions, ConditionType::READY, Some(3)), ready == "True Ready");
    }
}

#[test]
fn a_member_that_is_behind_is_named() {
    let report = Report {
        progress: Progress::Behind(vec!["prod-s0-1".to_owned()]),
        ..good()
    };
    let status = told(&tenant(None), &report, &at("2026-01-01T00:00:00Z"));
    assert!(status.conditions[0].message.contains("prod-s0-1"));
    assert_eq!(status.applied_revision, None, "not every member enforces it");
}

#[test]
fn the_whole_status_of_a_tenant_that_is_ready() {
    insta::assert_yaml_snapshot!(told(&tenant(None), &good(), &at("2026-01-01T00:00:00Z")));
}

#[test]
fn the_same_again_is_the_same_status() {
    let first = told(&tenant(None), &good(), &at("2026-01-01T00:00:00Z"));
    let second = told(&tenant(Some(first.clone())), &good(), &at("2026-01-02T00:00:00Z"));
    assert_eq!(first, second);
}

#[test]
fn a_cluster_that_fails_in_many_ways_is_one_status() {
    let unreachable = |why: &str| Report {
        acceptance: Acceptance::Unknown(why.to_owned()),
        placed: None,
        progress: Progress::NotPlaced,
        ..good()
    };
    let first = told(&tenant(None), &unreachable("refused"), &at("2026-01-01T00:00:00Z"));
    let second = told(&tenant(Some(first.clone())), &unreachable("timed out"), &at("2026-01-02T00:00:00Z"));
    assert_eq!(first, second);
}

#[test]
fn usage_that_moves_every_second_is_written_every_thirty() {
    let (begun, mut notes, mut status, mut writes) = (Instant::now(), Notes::default(), TenantStatus::default(), Vec::new());
    for second in 0..90 {
        let now = begun + Duration::from_secs(second);
        let report = Report {
            placed: Some(placed(second * 10, 1)),
            ..good()
        };
        let mut new = told(&tenant(Some(status.clone())), &report, &at("2026-01-01T00:00:00Z"));
        let again = hold_usage(&status, &mut new, &notes, now);
        assert_eq!(again.is_some(), new == status, "what is held back is written later");
        if new != status {
            (status, notes.usage_written) = (new, Some(now));
            writes.push(second);
        }
    }
    assert_eq!(writes, [0, 31, 62]);
}

#[test]
fn a_tenant_without_consent_is_told_nothing_of_the_cluster() {
    let now = at("2026-01-01T00:00:00Z");
    let ready = tenant(Some(told(&tenant(None), &good(), &now)));
    let outcome = Outcome::new(rejected(Reason::NAMESPACE_NOT_ALLOWED), None, &ready, &Names::of(&ready));
    let status = told(&ready, &outcome.report, &now);
    assert_eq!(
        (status.endpoint, status.applied_revision, status.quota, status.usage),
        (None, None, None, None)
    );
}

#[test]
fn usage_moves_in_steps_of_a_hundredth_of_the_quota() {
    let first = told(&tenant(None), &good(), &at("2026-01-01T00:00:00Z"));
    let ready = tenant(Some(first));
    for (storage, keys, moved) in [
        (127, 4, false),
        (120, 4, false),
        (129, 4, false),
        (130, 4, true),
        (119, 4, true),
        (127, 5, true),
    ] {
        assert_eq!(has_usage_moved(&ready, &placed(storage, keys)), moved, "{storage} {keys}");
    }
}

#[test]
fn only_what_a_person_should_know_is_an_event() {
    let now = at("2026-01-01T00:00:00Z");
    let of = |report: &Report| told(&tenant(None), report, &now);
    let ready = of(&good());
    let applying = of(&Report {
        progress: Progress::NotPlaced,
        ..good()
    });
    let refused = of(&Report {
        acceptance: rejected(Reason::EXCEEDS_CEILING),
        ..good()
    });
    let reason = |old: &TenantStatus, new: &TenantStatus| event(old, new).map(|(_, reason, _)| reason);
    assert_eq!(reason(&TenantStatus::default(), &ready).as_deref(), Some("Ready"));
    assert_eq!(reason(&ready, &ready), None);
    assert_eq!(reason(&ready, &applying), None);
    assert_eq!(reason(&ready, &refused).as_deref(), Some("ExceedsCeiling"));
    assert_eq!(reason(&refused, &refused), None);
}
