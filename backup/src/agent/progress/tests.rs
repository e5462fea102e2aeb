use kvfleet_api::backup::{OmissionReason, Omitted};

use super::*;

fn at(revision: u64) -> Position {
    Position {
        revision,
        time_ms: revision,
    }
}

fn point(from: u64, to: u64, omitted: &[u32]) -> Begin {
    let reason = OmissionReason::Size;
    Begin {
        from: at(from),
        to: at(to),
        view: at(to),
        index: to,
        read_at_ms: to,
        tenants: vec![1, 2],
        omitted: omitted.iter().map(|id| Omitted { id: *id, reason }).collect(),
    }
}

fn page(revision: u64) -> Moment {
    Moment {
        position: at(revision),
        time_ms: revision,
    }
}

fn tenant(shard: &mut ShardProgress, id: u32) -> &mut TenantProgress {
    shard.tenants.get_mut(&id).unwrap()
}

fn points(shard: &ShardProgress) -> Vec<Option<i64>> {
    shard.tenants.values().map(|tenant| tenant.point.map(|tick| tick.0)).collect()
}

/// Two tenants with a recovery point at revision 10 and tick 10.
fn shard() -> ShardProgress {
    let mut shard = ShardProgress::default();
    for id in [1, 2] {
        let name = format!("t{id}");
        let mut tenant = TenantProgress::new(TenantKey { name, id }, Tick(0));
        tenant.start_full(at(5));
        tenant.complete_full(0, page(5), Tick(5));
        shard.tenants.insert(id, tenant);
    }
    assert!(shard.awaits_point());
    shard.record_increment(&point(0, 10, &[]), Tick(10));
    assert!(!shard.awaits_point());
    shard
}

#[test]
fn omitted_tenant_has_no_point_until_its_own_increments_close_the_gap() {
    let mut shard = shard();
    shard.record_increment(&point(10, 20, &[2]), Tick(20));
    shard.record_increment(&point(20, 30, &[2]), Tick(30));
    shard.record_increment(&point(30, 40, &[]), Tick(40));
    assert_eq!(points(&shard), [Some(40), Some(10)]);
    assert_eq!(shard.reach(&shard.tenants[&2]), at(10));

    tenant(&mut shard, 2).record_own_increment(&point(10, 25, &[]), Tick(25));
    shard.confirm(&point(40, 40, &[]), Tick(41));
    assert_eq!(points(&shard), [Some(41), Some(25)]);

    let cut = Begin {
        view: at(60),
        ..point(25, 35, &[])
    };
    tenant(&mut shard, 2).record_own_increment(&cut, Tick(42));
    shard.record_increment(&point(40, 50, &[]), Tick(50));
    assert_eq!(points(&shard), [Some(50), Some(25)]);

    tenant(&mut shard, 2).record_own_increment(&point(35, 60, &[]), Tick(60));
    shard.record_increment(&point(50, 70, &[]), Tick(70));
    assert_eq!(points(&shard), [Some(70), Some(70)]);
    assert!(!shard.tenants[&2].needs_own_increments());
}

#[test]
fn increment_that_is_cut_is_no_point() {
    let mut shard = shard();
    let cut = Begin {
        view: at(30),
        ..point(10, 20, &[])
    };
    shard.record_increment(&cut, Tick(30));
    assert_eq!((shard.position, shard.confirmed), (at(20), Tick(10)));
    assert_eq!(points(&shard), [Some(10), Some(10)]);
}

#[test]
fn abandoned_chain_keeps_its_last_point_until_a_new_full_copy_has_one() {
    let mut shard = shard();
    shard.record_increment(&point(10, 20, &[2]), Tick(20));
    tenant(&mut shard, 2).abandon_chain();
    tenant(&mut shard, 2).start_full(at(25));
    tenant(&mut shard, 2).complete_full(0, page(22), Tick(22));
    shard.record_increment(&point(20, 30, &[]), Tick(30));
    tenant(&mut shard, 2).complete_full(1, page(45), Tick(45));
    shard.record_increment(&point(30, 40, &[]), Tick(40));
    assert_eq!(points(&shard), [Some(40), Some(10)]);
    shard.record_increment(&point(40, 50, &[]), Tick(50));
    assert_eq!(points(&shard), [Some(50), Some(50)]);
}

#[test]
fn first_full_copy_needs_only_the_changes_after_its_first_page() {
    for (omitted_until, needs_own) in [(20, false), (25, false), (30, true)] {
        let mut shard = shard();
        tenant(&mut shard, 2).abandon_chain();
        shard.record_increment(&point(10, omitted_until, &[2]), Tick(20));
        tenant(&mut shard, 2).start_full(at(25));
        assert_eq!(shard.tenants[&2].needs_own_increments(), needs_own);
        assert_eq!(shard.tenants[&2].reach, at(25));
    }
}

#[test]
fn later_full_copy_does_not_skip_the_gap_of_the_chain() {
    let mut shard = shard();
    shard.record_increment(&point(10, 20, &[2]), Tick(20));
    tenant(&mut shard, 2).start_full(at(25));
    assert!(shard.tenants[&2].needs_own_increments());
    assert_eq!(shard.tenants[&2].reach, at(10));
}

#[test]
fn fingerprint_counts_only_after_the_newest_full_copy() {
    let mut shard = shard();
    let tenant = tenant(&mut shard, 1);
    tenant.complete_full(0, page(25), Tick(25));
    tenant.record_fingerprint(&point(10, 20, &[]), Tick(20));
    assert_eq!(tenant.chain.as_ref().unwrap().fingerprinted, None);
    tenant.record_fingerprint(&point(20, 30, &[]), Tick(30));
    assert_eq!(tenant.chain.as_ref().unwrap().fingerprinted, Some(Tick(30)));
}
