use std::sync::Arc;

use k8s_openapi::jiff::SignedDuration;
use kvfleet_api::admin::Role;
use kvfleet_crds::cluster::TrustStatus;

use super::*;
use crate::cluster::{
    fixtures,
    observe::sizing::size,
    plan::{input::PlanInput, plan},
};

fn running() -> Observed {
    let mut observed = fixtures::observed("{storage: {size: 1Gi}}");
    observed.status.shards = vec![ShardStatus::new(0, Formation::Formed)];
    for (ordinal, member) in (0..).zip(&mut observed.members) {
        let role = if ordinal == 0 { Role::Primary } else { Role::Follower };
        member.pod_info = Some(fixtures::pod("hash"));
        member.report = Some(fixtures::report(ordinal, role));
    }
    observed
}

fn add_claims(observed: &mut Observed) {
    let id = observed.cluster.metadata.uid.as_deref();
    observed.claims = (0..3)
        .map(|ordinal| fixtures::claim(&format!("data-prod-s0-{ordinal}"), id, true))
        .collect();
}

fn hibernate(observed: &mut Observed, hibernated: bool) {
    Arc::make_mut(&mut observed.cluster).spec.maintenance.hibernated = hibernated;
}

/// Updates the status once, and returns the reasons of Available, Progressing and Degraded.
fn reconcile(observed: &mut Observed) -> String {
    let outcome = Outcome {
        step: Some(plan(&PlanInput::of(observed, "hash"))),
        unavailable_for: Duration::MAX,
        ..Outcome::default()
    };
    observed.status = compose(observed, &outcome, false, &Time(observed.now));
    let reasons = observed.status.conditions.iter().take(3).map(|condition| condition.reason.as_str());
    reasons.collect::<Vec<_>>().join(" ")
}

#[test]
fn hibernated_members_are_lost_only_if_they_fail_to_wake() {
    let mut observed = running();
    add_claims(&mut observed);
    hibernate(&mut observed, true);
    assert_eq!(reconcile(&mut observed), "QuorumAvailable Hibernating Healthy");
    for member in &mut observed.members {
        member.pod_info = None;
        member.report = None;
    }
    assert_eq!(reconcile(&mut observed), "Hibernated Hibernated Healthy");
    assert_eq!((size(&observed), plan(&PlanInput::of(&observed, "hash"))), (0, Step::Hibernate));
    observed.claims.clear();
    hibernate(&mut observed, false);
    assert_eq!(size(&observed), 3);
    for _ in 0..2 {
        assert_eq!(reconcile(&mut observed), "Waking Waking Healthy");
    }
    let mut awake = Observed {
        status: observed.status.clone(),
        ..running()
    };
    assert_eq!(reconcile(&mut awake), "QuorumAvailable Converged Healthy");
    observed.now += SignedDuration::from_mins(2);
    assert_eq!(reconcile(&mut observed), "QuorumLost Applying MemberMissing");
}

#[test]
fn deleted_claim_blocks_hibernation() {
    let mut observed = running();
    let mut claim = fixtures::claim("data-prod-s0-0", observed.cluster.metadata.uid.as_deref(), true);
    Arc::make_mut(&mut claim).metadata.deletion_timestamp = Some(Time(observed.now));
    observed.claims.push(claim);
    hibernate(&mut observed, true);
    assert_eq!(size(&observed), 3);
}

#[test]
fn ca_rotation_sets_progressing() {
    let mut observed = running();
    observed.status.trust = Some(TrustStatus {
        authority_expires_at: Time(observed.now),
        certificates_expire_at: Time(observed.now),
        rotation: Some("step 1 of 3".to_owned()),
        signing_key: None,
    });
    assert_eq!(reconcile(&mut observed), "QuorumAvailable RotatingTrust Healthy");
}

#[test]
fn lost_claim_blocks_hibernation_and_is_reported() {
    let mut observed = running();
    add_claims(&mut observed);
    Arc::make_mut(&mut observed.claims[1]).status.get_or_insert_default().phase = Some("Lost".to_owned());
    hibernate(&mut observed, true);
    assert_eq!(size(&observed), 3);
    for member in &mut observed.members {
        member.pod_info = None;
        member.report = None;
    }
    observed.claims.pop();
    assert!(!reconcile(&mut observed).ends_with("Healthy"));
    assert!(
        observed.status.conditions[0]
            .message
            .contains("lost (data-prod-s0-1, data-prod-s0-2)")
    );
}
