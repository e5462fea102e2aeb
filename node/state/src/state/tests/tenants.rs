//! Tests of the commands that create, change and delete tenants.

use kvfleet_api::{
    admin::{Settings, SettingsStatus},
    tenant::TenantState,
    usage::Used,
};

use super::*;
use crate::state::TenantStatus;

fn tenant(response: Response) -> TenantStatus {
    match response {
        Response::Tenant(status) => *status,
        other => panic!("{other:?}"),
    }
}

fn stale(field: &str, stored: u64) -> Response {
    let field = field.to_owned();
    refused(Refusal::StaleGeneration { field, stored })
}

#[test]
fn put_tenant_is_idempotent() {
    let mut shard = TestShard::new();
    let first = tenant(shard.run(put_tenant("acme", TenantLimits::default())));
    assert_eq!(
        (first.id, first.revision, first.state, first.credential_issued_at),
        (1, 1, TenantState::Active, START / 1_000)
    );
    shard.put("k", "v");
    shard.advance(5_000);
    let again = tenant(shard.run(put_tenant("acme", TenantLimits::default())));
    assert_eq!(
        again,
        TenantStatus {
            usage: Used { storage: 2, keys: 1 },
            ..first
        }
    );
    assert_eq!(shard.view().revision(), 2);
    let shard = shard.reopen();
    assert_eq!(shard.view().tenants(), std::slice::from_ref(&again));
    assert_eq!(shard.view().tenant_status("acme"), Some(again));
}

#[test]
fn lower_generations_are_refused() {
    let mut shard = TestShard::new();
    let base = TenantConfig {
        generation: 5,
        cluster_generation: 6,
        credential_generation: 7,
        ..config("u", TenantLimits::default())
    };
    shard.run(put_config("acme", base.clone()));
    let changed = |change: fn(&mut TenantConfig)| {
        let mut config = base.clone();
        change(&mut config);
        put_config("acme", config)
    };
    for (field, stored, lower) in [
        ("generation", 5, changed(|config| config.generation = 4)),
        ("clusterGeneration", 6, changed(|config| config.cluster_generation = 5)),
        ("credentialGeneration", 7, changed(|config| config.credential_generation = 6)),
    ] {
        assert_eq!(shard.run(lower), stale(field, stored));
    }
    assert_eq!(shard.view().revision(), 1);
    shard.advance(10_000);
    let edited = tenant(shard.run(changed(|config| config.generation = 6)));
    assert_eq!(
        (edited.id, edited.revision, edited.credential_issued_at),
        (1, 2, START / 1_000),
        "the credential's issue time is unchanged"
    );
    let rotated = tenant(shard.run(changed(|config| {
        config.generation = 6;
        config.credential_generation = 8;
    })));
    assert_eq!((rotated.revision, rotated.credential_issued_at), (3, START / 1_000 + 10));
}

#[test]
fn name_belongs_to_its_object_until_released() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("k", "v");
    let newcomer = config("uid-2", TenantLimits::default());
    let other_owner = TenantConfig {
        owner: "elsewhere/acme".to_owned(),
        ..config("uid-3", TenantLimits::default())
    };
    let taken = refused(Refusal::TenantNameTaken {
        owner: "team/acme".to_owned(),
    });
    assert_eq!(shard.run(put_config("acme", newcomer.clone())), taken);
    assert_eq!(shard.run(release_tenant("acme", "uid-2")), refused(Refusal::UidMismatch));
    let released = tenant(shard.run(release_tenant("acme", "uid-1")));
    assert_eq!(
        (released.state, released.revision, released.usage.keys),
        (TenantState::Released, 3, 1)
    );
    assert_eq!(
        tenant(shard.run(release_tenant("acme", "uid-1"))).revision,
        3,
        "a release is idempotent"
    );
    assert_eq!(shard.put("k", "w"), refused(Refusal::TenantUnknown));
    assert_eq!(
        shard.run(put_config("acme", other_owner)),
        taken,
        "the data does not go to another namespace"
    );
    let mut shard = shard.reopen();
    assert_eq!(shard.view().tenant("acme").unwrap().state, TenantState::Released);
    shard.advance(2_000);
    let adopted = tenant(shard.run(put_config("acme", newcomer)));
    assert_eq!((adopted.id, adopted.state), (1, TenantState::Active));
    assert_eq!(
        adopted.credential_issued_at,
        START / 1_000 + 2,
        "tokens of the earlier object are older than this"
    );
    assert_eq!(shard.value("k").as_deref(), Some("v"));
}

#[test]
fn same_object_can_reclaim_a_released_tenant() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(release_tenant("acme", "uid-1"));
    let restored = tenant(shard.run(put_tenant("acme", TenantLimits::default())));
    assert_eq!((restored.state, restored.revision), (TenantState::Active, 3));
}

#[test]
fn deleted_tenant_is_absent_immediately_and_reaped_in_steps() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for n in 0..25 {
        let ttl = if n % 2 == 0 { Ttl::For(1_000) } else { Ttl::Never };
        shard.run(put_with(&format!("k{n:02}"), "v", ttl, Condition::None));
    }
    shard.advance(1_000);
    shard.sweep(3);
    let revision = shard.view().revision();
    assert_eq!(shard.run(delete_tenant("acme", "uid-9")), refused(Refusal::UidMismatch));
    assert_eq!(shard.run(delete_tenant("acme", "uid-1")), Response::TenantDeleted { existed: true });
    assert_eq!(
        shard.run(delete_tenant("acme", "uid-1")),
        Response::TenantDeleted { existed: false }
    );
    assert_eq!(shard.view().revision(), revision + 1);
    assert_eq!(shard.value("k01"), None);
    assert!(shard.view().tenants().is_empty() && shard.view().tenant("acme").is_none());
    assert!(shard.view().reap_due());
    assert_eq!(
        shard.sweep_due().filter(|due| *due <= shard.now_ms),
        None,
        "its expired rows trigger no sweep"
    );

    let again = tenant(shard.run(put_tenant("acme", TenantLimits::default())));
    assert_eq!((again.id, again.usage), (2, Used::default()), "the name is free, the id is not");
    assert_eq!(shard.reap(10), swept(10, true));
    assert_eq!(shard.sweep(2), swept(2, true), "a sweep may remove them first");
    let mut shard = shard.reopen();
    assert!(shard.view().reap_due());
    assert_eq!(shard.reap(10), swept(10, true), "a reap does not read ahead for more rows");
    assert_eq!(shard.reap(10), swept(0, false));
    assert!(!shard.view().reap_due());
    assert_eq!(shard.view().revision(), revision + 2, "rows of a deleted tenant take no revision");
    let rows = shard.dump();
    let left: Vec<_> = rows
        .iter()
        .filter(|(keyspace, ..)| !matches!(keyspace, Keyspace::Meta))
        .map(|(keyspace, ..)| *keyspace)
        .collect();
    assert_eq!(left, [Keyspace::Tenants], "only the new tenant's configuration");
}

#[test]
fn reap_stores_its_cursor() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for key in ["a", "b", "c"] {
        shard.put(key, "v");
    }
    shard.run(delete_tenant("acme", "uid-1"));
    assert_eq!(shard.reap(2), swept(2, true));
    let row = (Keyspace::Tenants, keys::tenant_tombstone(ACME), keys::record(ACME, "b\0"));
    assert!(shard.dump().contains(&row));
}

#[test]
fn expiries_of_a_deleted_tenant_trigger_no_sweep() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_with("k", "v", Ttl::For(1_000), Condition::None));
    shard.run(delete_tenant("acme", "uid-1"));
    shard.advance(5_000);
    shard.run(put_tenant("acme", TenantLimits::default()));
    assert_eq!(shard.sweep_due(), None);
    let mut shard = shard.reopen();
    assert_eq!(shard.sweep_due(), None);
    assert_eq!(shard.reap(10), swept(1, false));
    assert_eq!(shard.sweep(10), swept(0, false));
}

#[test]
fn tenant_id_is_not_reused_after_a_restart() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(delete_tenant("acme", "uid-1"));
    shard.reap(1);
    let mut shard = shard.reopen();
    assert_eq!(tenant(shard.run(put_tenant("acme", TenantLimits::default()))).id, 2);
}

#[test]
fn settings_take_a_revision_when_they_change() {
    let mut shard = TestShard::new();
    assert_eq!(
        shard.view().settings_status(),
        SettingsStatus {
            revision: 0,
            settings: Settings::default()
        }
    );
    let settings = Settings {
        generation: 3,
        log_level: "debug".to_owned(),
        ..Settings::default()
    };
    let status = SettingsStatus {
        revision: 1,
        settings: settings.clone(),
    };
    for _ in 0..2 {
        let response = shard.run(Command::PutSettings(settings.clone()));
        assert_eq!(response, Response::Settings(Box::new(status.clone())));
    }
    let lower = Settings { generation: 2, ..settings };
    assert_eq!(shard.run(Command::PutSettings(lower)), stale("generation", 3));
    assert_eq!(shard.view().revision(), 1);
    assert_eq!(shard.reopen().view().settings_status(), status);
}

#[test]
fn join_token_is_spent_on_the_first_member() {
    const DAY_MS: u64 = 24 * 3_600_000;
    let mut shard = TestShard::new();
    let expiry = shard.now_ms + 1_000;
    let spend = |token, member| Command::SpendToken {
        token,
        member,
        expires_at_ms: expiry,
    };
    let spent_on = |member| Response::TokenSpent { member };
    assert_eq!(shard.run(spend(7, 1)), spent_on(1));
    assert_eq!(shard.run(spend(7, 2)), spent_on(1));
    assert_eq!(shard.run(spend(8, 2)), spent_on(2));
    let mut shard = shard.reopen();
    assert_eq!(shard.run(spend(7, 3)), spent_on(1), "after a restart too");
    // A spent token is retained for a day past its expiry, because members check expiry against their own clocks.
    shard.now_ms = expiry + DAY_MS - 1;
    assert_eq!(shard.run(spend(9, 3)), spent_on(3));
    assert_eq!(shard.run(spend(7, 3)), spent_on(1));
    shard.now_ms = expiry + DAY_MS;
    assert_eq!(shard.run(spend(10, 3)), spent_on(3));
    assert_eq!(
        shard.run(spend(7, 3)),
        spent_on(3),
        "no member accepts it any more, so it is dropped"
    );
}

#[test]
fn default_rate_limits_of_all_releases_persist() {
    use kvfleet_api::tenant::RateLimit;

    let custom = RateLimit {
        burst: 7,
        ..RateLimit::HIGHEST
    };
    for rate_limit in [RateLimit::HIGHEST, RateLimit::DEFAULT_0_2, custom] {
        let command = put_tenant("acme", limits(|limits| limits.rate_limit = rate_limit));
        let mut shard = TestShard::new();
        shard.run(command);
        let stored = shard.reopen().view().tenant_status("acme");
        assert_eq!(stored.map(|stored| stored.config.limits.rate_limit), Some(rate_limit));
    }
}

#[test]
fn credential_overlap_persists() {
    let mut overlap = config("u", TenantLimits::default());
    overlap.credential_generation = 2;
    overlap.previous_credential_issued_at = Some(7);
    let command = put_config("acme", overlap.clone());
    let mut shard = TestShard::new();
    shard.run(command);
    assert_eq!(
        shard.reopen().view().tenant_status("acme").map(|stored| stored.config),
        Some(overlap)
    );
}
