//! Tests of the quotas of paged collections, and of exemptions.

use super::*;

fn exempt(exemption: Exemption, key: &str, charge: usize) -> Write {
    let put = new_put(key, &"v".repeat(charge - key.len()));
    Write {
        exemption,
        ..Write::single(ACME, Operation::Put(put))
    }
}

#[test]
fn only_growth_needs_storage_quota() {
    let mut shard = TestShard::with_queue();
    let (used, _) = shard.usage();
    shard.run(put_tenant(
        "acme",
        limits(|limits| {
            limits.quota_storage = used;
            limits.quota_keys = 1;
        }),
    ));
    let longer = new_list("q", &[queue(), vec![String::new()]].concat());
    assert_eq!(
        shard.run(put_paged(longer.clone())),
        over_storage_quota(used, used, used + 3, false)
    );
    // A pop that converts a flat list raises its charge.
    accepted(&shard.run(put_paged(PutPaged { growth: 0, ..longer })));
    assert_eq!(shard.run(put_paged(adopt("other", shard.paged("q")))), over_key_quota(1, false));
}

#[test]
fn full_disks_and_eviction_count_only_growth() {
    let change = |growth| {
        operation(PutPaged {
            growth,
            ..new_list("q", &queue())
        })
    };
    assert_eq!([0, 1].map(|growth| Write::single(ACME, change(growth)).may_grow()), [false, true]);
    assert_eq!(change(9).charge(), 10);
    let exemptions = [Exemption::None, Exemption::Shrinks, Exemption::Drains];
    assert_eq!(
        exemptions.map(|exemption| exempt(exemption, "k", 9).may_grow()),
        [true, false, true]
    );
}

#[test]
fn exemptions_raise_the_storage_quota_of_their_own_write() {
    for (quota, raised) in [(100, 100 + (64 << 10)), (800_000, 900_000)] {
        let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_storage = quota));
        let writes = [
            exempt(Exemption::Drains, "k", raised + 1),
            exempt(Exemption::Drains, "k", raised),
            exempt(Exemption::Shrinks, "k", raised + 1),
            exempt(Exemption::None, "k", raised + 2),
        ];
        let responses = shard.run_all(writes.map(Command::Write));
        assert_eq!(responses[0], over_storage_quota(quota, 0, raised as u64 + 1, false));
        assert_eq!(
            Vec::from_iter(responses.iter().map(|response| response.single_result().is_some())),
            [false, true, true, false]
        );
    }
}

#[test]
fn exemptions_raise_the_key_quota() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.quota_keys = 2));
    shard.run_all((0..20).map(|number| Command::Write(exempt(Exemption::Drains, &number.to_string(), 9))));
    assert_eq!(shard.usage().1, 18);
    accepted(&shard.run(Command::Write(exempt(Exemption::Shrinks, "k", 9))));
}
