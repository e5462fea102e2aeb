use k8s_openapi::jiff::Timestamp;
use kvfleet_api::{
    access::TenantAccess,
    tenant::{Access, TenantLimits, TenantReport, Weight},
};
use kvfleet_crds::conditions::Reason;

use super::{rotation::ValidTokens, *};
use crate::tenant::{
    fixtures::{cluster, stored_tenant, stored_with_grants, tenant},
    validate::{password::Passwords, resolve::Settings, with_settings},
};

const OPS: &str = "{name: ops, secretName: ops, admin: true}";

/// Plans for the Tenant `acme` with this `spec`. Each of the `facts` changes an available cluster that accepts and stores the tenant.
fn plan_for(facts: &str, spec: &str, stored: &TenantReport) -> Plan {
    let has = |fact: &str| facts.split(' ').any(|own| own == fact);
    let maintenance: Vec<&str> = ["paused", "hibernated", "readOnly"]
        .into_iter()
        .filter(|field| has(field))
        .collect();
    let maintenance: Vec<String> = maintenance.iter().map(|field| format!("{field}: true")).collect();
    let mut cluster = cluster(&format!("maintenance: {{{}}}", maintenance.join(", ")));
    if has("ceiling") {
        cluster.spec.tenancy = serde_yaml::from_str("ceilings: {quota: {keys: 10}, weight: 50}").unwrap();
    }
    cluster.status = has("old").then(|| serde_yaml::from_str("shards: [{index: 0, level: 10}, {index: 1, level: 9}]").unwrap());
    let tenant = tenant("name: acme, uid: u1", spec);
    let rejection = TenantRejection {
        reason: Reason::NAMESPACE_NOT_ALLOWED,
        message: String::new(),
    };
    let failure = || Error::Pending("failed".to_owned());

    let members = [
        ("unavailable", Members::Unavailable("down")),
        ("unreachable", Members::Unreachable("down")),
        ("busy", Members::Busy),
        ("moving", Members::Moving),
        ("new", Members::Reached(None)),
    ];
    let members = members.into_iter().find(|(fact, _)| has(fact));
    let input = PlanInput {
        tenant: &tenant,
        cluster: (!has("no-cluster")).then_some(&cluster),
        consent: &if has("denied") { Err(rejection.clone()) } else { Ok(()) },
        members: members.map_or(Members::Reached(Some(stored)), |(_, members)| members),
        passwords: &Passwords::new(),
        now: Timestamp::UNIX_EPOCH,
    };

    let restores = [
        ("restore", Ok(Some(AwaitedRestore::Ordinary("r".to_owned())))),
        ("standby", Ok(Some(AwaitedRestore::Standby("r".to_owned())))),
        ("restores-unknown", Err(failure())),
    ];
    let restore = restores.into_iter().find(|(fact, _)| has(fact));
    let validated = with_settings(&tenant, &cluster, Settings::default());
    let checks = Checks {
        verdict: if has("denied") || has("invalid") {
            Err(rejection)
        } else {
            Ok(validated)
        },
        finalizer: if has("no-finalizer") { Err(failure()) } else { Ok(()) },
        restore: restore.map_or(Ok(None), |(_, restore)| restore),
    };
    plan(&input, checks)
}

fn describe(plan: &Plan) -> String {
    match plan {
        Plan::Skip => "skip".to_owned(),
        Plan::Wait(Acceptance::StopRequired(_)) => "wait: StopRequired".to_owned(),
        Plan::Wait(acceptance) => format!("wait: {acceptance:?}"),
        Plan::Fail(Error::Moving) => "moving".to_owned(),
        Plan::Fail(_) => "fail".to_owned(),
        Plan::Reject(_) => "reject".to_owned(),
        Plan::Store(_, Source::Spec) => "spec".to_owned(),
        Plan::Store(desired, Source::Fallback(_)) => format!("fallback: {:?}", desired.validated.settings.limits.access),
        Plan::Store(desired, Source::Revocation(_)) => format!("revocation: {:?}", desired.validated.settings.limits.access),
    }
}

#[test]
fn plan_follows_the_observation() {
    for (facts, spec, expected) in [
        ("", "", "spec"),
        ("new", "", "spec"),
        ("busy", "", "skip"),
        ("moving", "", "moving"),
        ("moving invalid", "", "moving"),
        ("unreachable", "", r#"wait: Unknown("down")"#),
        ("unavailable", "", r#"wait: Unknown("down")"#),
        ("unavailable hibernated", "", "wait: Hibernated"),
        ("no-cluster unavailable invalid", "", "reject"),
        // A pause stops every write, even a suspension.
        ("paused", "", "wait: Paused"),
        ("paused invalid", "", "wait: Paused"),
        ("paused denied", "", "reject"),
        // So does any shard below the floor.
        ("old", "access: Suspended", "wait: StopRequired"),
        ("old new", "", "wait: StopRequired"),
        ("old denied", "", "reject"),
        ("new restore", "", r#"wait: Restoring("r")"#),
        ("new standby", "", r#"wait: Standby("r")"#),
        ("standby", "", "spec"),
        ("new restores-unknown", "", "fail"),
        // A rejected Tenant is never created, but the access of a stored one follows the spec and the cluster.
        ("new invalid", "", "reject"),
        ("unreachable invalid", "", "reject"),
        ("busy invalid", "", "skip"),
        ("invalid", "", "fallback: ReadWrite"),
        ("invalid", "access: ReadOnly", "fallback: ReadOnly"),
        ("invalid readOnly", "", "fallback: ReadOnly"),
        ("denied", "", "fallback: Suspended"),
        // Only a revocation bypasses the finalizer.
        ("no-finalizer new", "", "fail"),
        ("no-finalizer", "quota: {keys: 7}", "fail"),
        ("no-finalizer", "access: Suspended", "revocation: Suspended"),
        ("no-finalizer", "credentials: {minGeneration: 2}", "revocation: ReadWrite"),
        ("no-finalizer readOnly", "", "revocation: ReadOnly"),
        ("no-finalizer ceiling", "", "revocation: ReadWrite"),
        ("no-finalizer denied", "", "revocation: Suspended"),
        ("no-finalizer denied busy", "", "skip"),
        ("no-finalizer paused", "access: Suspended", "fail"),
    ] {
        assert_eq!(describe(&plan_for(facts, spec, &stored_tenant())), expected, "{facts}; {spec}");
    }
}

#[test]
fn removed_grant_or_accepted_old_token_bypasses_the_finalizer() {
    let is_stored = |spec, stored: &TenantReport| matches!(plan_for("no-finalizer", spec, stored), Plan::Store(..));
    assert!(is_stored("", &stored_with_grants(OPS)));

    let second = "credentials: {minGeneration: 2}";
    let mut own = stored_tenant();
    own.config.credential_generation = 2;
    assert!(!is_stored(second, &own));
    own.config.previous_credential_issued_at = Some(1);
    assert!(is_stored(second, &own), "the first token is still accepted");
}

#[test]
fn a_rejected_tenant_stays_within_the_ceilings_and_is_suspended_without_consent() {
    let mut stored = stored_with_grants(OPS);
    stored.weight = Weight::MAX;
    let spec = "weight: 2, access: ReadOnly, eviction: LeastRecentlyUsed, credentials: {minGeneration: 5}";
    for (facts, quota, access, weight, generation, grants) in [
        ("invalid ceiling", "{keys: 11}", Access::ReadOnly, 2, 5, 0),
        ("invalid ceiling", "{keys: 7, storage: plenty}", Access::ReadOnly, 50, 5, 0),
        ("denied ceiling", "{keys: 7}", Access::Suspended, 50, 1, 1),
    ] {
        let Plan::Store(desired, _) = plan_for(facts, &format!("{spec}, quota: {quota}"), &stored) else {
            panic!("nothing is stored if {facts}");
        };
        // The tenant has not become a cache.
        let limits = TenantLimits {
            access,
            quota_keys: 10,
            ..stored_tenant().config.limits
        };
        assert_eq!(desired.validated.settings.limits, limits, "{facts} {quota}");
        assert_eq!(desired.validated.settings.weight.get(), weight, "{facts} {quota}");
        assert_eq!((desired.tokens.generation, desired.access.grants.len()), (generation, grants));
    }
}

#[test]
fn only_relevant_changes_are_proposed() {
    let validated = ValidatedTenant {
        owner: "apps/acme".to_owned(),
        uid: "u1".to_owned(),
        generation: 3,
        cluster_generation: 9,
        settings: Settings::default(),
    };
    let desired = DesiredConfig {
        validated,
        tokens: ValidTokens::of(&stored_tenant()),
        access: TenantAccess::default(),
    };
    let is_current = |change: &dyn Fn(&mut TenantReport)| {
        let mut status = stored_tenant();
        change(&mut status);
        desired.is_stored_in(&status)
    };
    assert!(is_current(&|status| status.config.generation = 2));
    // The KvCluster had four edits that affect no Tenant, or was recreated and restarted its generation.
    for cluster_generation in [5, 9, 50] {
        assert!(is_current(&|status| status.config.cluster_generation = cluster_generation));
    }
    for different in [
        &(|status: &mut TenantReport| status.config.limits.quota_keys = 1) as &dyn Fn(&mut TenantReport),
        &|status| status.config.previous_credential_issued_at = Some(1),
        &|status| status.config.uid = "u0".to_owned(),
        &|status| status.config.credential_generation = 0,
        &|status| status.state = TenantState::Released,
    ] {
        assert!(!is_current(different));
    }
    assert!(!desired.is_stored_in(&stored_with_grants(OPS)));
    let mut weighted = stored_tenant();
    weighted.weight = Weight::MAX;
    assert!(!desired.is_stored_in(&weighted));
    let mut raised = stored_tenant();
    raised.options.raised_value_size = true;
    assert!(!desired.is_stored_in(&raised));
}
