//! Runs seeded sequences of edits through `validate` and `plan`, and compares what the members would store with a model of the manual.

use std::collections::BTreeMap;

use fastrand::Rng;
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::tenant::{TenantReport, TenantState};
use kvfleet_crds::{KvCluster, Tenant, conditions::Reason};
use serde_json::{Value, json};

use super::{
    Checks, Plan,
    input::{Members, PlanInput},
    plan,
};
use crate::{
    error::Error,
    tenant::{
        fixtures::stored_tenant,
        names::TenantNames,
        validate::{NameOwner, password::Passwords, rejection::TenantRejection, validate},
    },
};

#[path = "../../../tests/support/policy_model.rs"]
mod policy_model;

use policy_model::{Policy, TENANTS};

const SEQUENCES: u64 = 500;
const EDITS: usize = 20;

/// What is wrong with a Tenant, apart from its ceilings.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    InvalidValue,
    NoConsent,
    NoFinalizer,
}

/// Reconciles a Tenant, and applies the plan to `stored`. Returns whether the Tenant is accepted.
fn reconcile(tenant: &Tenant, cluster: &KvCluster, fault: Fault, stored: &mut Option<TenantReport>) -> bool {
    let names = TenantNames::of(tenant, Some(cluster));
    let denial = TenantRejection {
        reason: Reason::NAMESPACE_NOT_ALLOWED,
        message: String::new(),
    };
    let consent = if fault == Fault::NoConsent { Err(denial) } else { Ok(()) };
    let owner = stored.as_ref().map_or(NameOwner::Free, |_| NameOwner::Own);
    let verdict = consent.clone().and_then(|()| validate(tenant, &names, Some(cluster), &[], owner));
    let is_accepted = verdict.is_ok();

    let input = PlanInput {
        tenant,
        cluster: Some(cluster),
        consent: &consent,
        members: Members::Reached(stored.as_ref()),
        passwords: &Passwords::new(),
        now: Timestamp::UNIX_EPOCH,
    };
    let checks = Checks {
        verdict,
        finalizer: match fault {
            Fault::NoFinalizer => Err(Error::Pending("refused".to_owned())),
            _ => Ok(()),
        },
        restore: Ok(None),
    };
    if let Plan::Store(desired, _) = plan(&input, checks) {
        let request = desired.to_request(stored.as_ref());
        request.config.limits.check(None).expect("the members accept the limits");
        *stored = Some(TenantReport {
            name: names.tenant,
            state: TenantState::Active,
            config: request.config,
            access: request.access,
            weight: request.weight,
            options: request.options,
            ..stored_tenant()
        });
    }
    is_accepted
}

fn tenant_object(policy: &Policy, name: &str, fault: Fault) -> Tenant {
    let mut spec = policy.tenant_spec(name);
    spec["clusterRef"] = json!({ "name": "prod" });
    if fault == Fault::InvalidValue {
        spec["limits"] = json!({ "maxMetadataSize": "plenty" });
    }
    serde_json::from_value(json!({ "metadata": { "namespace": "apps", "name": name, "uid": name }, "spec": spec })).unwrap()
}

#[test]
fn members_always_get_the_limits_of_the_model() {
    let mut checked = BTreeMap::<&str, usize>::new();
    for seed in 0..SEQUENCES {
        let mut rng = Rng::with_seed(seed);
        let mut policy = Policy::default();
        let mut members = TENANTS.map(|name| (name, Fault::None, None::<TenantReport>));

        for step in 0..EDITS {
            policy.edit(&mut rng);
            let mut spec = policy.cluster_spec();
            spec["storage"] = json!({ "size": "1Gi" });
            let cluster = json!({ "metadata": { "namespace": "apps", "name": "prod" }, "spec": spec });
            let cluster: KvCluster = serde_json::from_value(cluster).unwrap();

            for (name, fault, stored) in &mut members {
                match (rng.u8(..24), stored.as_mut()) {
                    (0, _) => *fault = Fault::InvalidValue,
                    (1, _) => *fault = Fault::NoConsent,
                    (2, _) => *fault = Fault::NoFinalizer,
                    (3..10, _) => *fault = Fault::None,
                    // A restore or a move brings limits from another time.
                    (10, Some(stored)) => stored.config.limits = Default::default(),
                    _ => {}
                }
                let context = format!("seed {seed}, step {step}, tenant {name}, {fault:?}");
                let tenant = tenant_object(&policy, name, *fault);
                let was_stored = stored.is_some();
                let is_accepted = reconcile(&tenant, &cluster, *fault, stored);

                let before = stored.clone();
                reconcile(&tenant, &cluster, *fault, stored);
                assert_eq!(*stored, before, "a second reconcile writes again: {context}");

                let may_create = *fault == Fault::None && policy.accepts(name);
                assert_eq!(stored.is_some(), was_stored || may_create, "{context}: {policy:?}");
                let Some(stored) = stored else { continue };
                let report: Value = serde_json::to_value(&*stored).unwrap();
                assert_eq!(policy.exceeded(name, &report), None, "{context}: {policy:?}");

                if *fault == Fault::None {
                    assert_eq!(is_accepted, policy.accepts(name), "{context}: {policy:?}");
                    assert_eq!(policy.difference(name, &report), None, "{context}: {policy:?}");
                }
                let kind = match (*fault, is_accepted) {
                    (Fault::None, true) => "accepted",
                    (Fault::None, false) => "above a ceiling",
                    _ => "faulty",
                };
                *checked.entry(kind).or_default() += 1;
            }
        }
    }
    assert!(checked.len() == 3 && checked.values().all(|count| *count > 500), "{checked:?}");
}
