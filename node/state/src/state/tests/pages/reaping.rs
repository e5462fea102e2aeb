//! Tests of the removal of pages that have no owner.

use super::*;
use crate::state::{
    tests::snapshot::{empty_target, frames, receive_into},
    transfers::{LoadEntry, LoadedRow, samples},
};

#[test]
fn every_removal_of_the_owner_frees_the_quota_and_leaves_the_pages_to_the_reaper() {
    let removals: [fn(&mut TestShard); 5] = [
        |shard| drop(shard.run(delete("q"))),
        |shard| drop(shard.run_all([put("q", "flat"), delete("q")])),
        |shard| {
            shard.run(put_paged(PutPaged {
                ttl: Ttl::For(1_000),
                ..adopt("q", shard.paged("q"))
            }));
            shard.advance(1_000);
            shard.sweep(9);
        },
        |shard| {
            shard.run(delete_range(""));
            shard.run(Command::reap_range(
                ACME,
                shard.view().hidden_keys(ACME, None, 9).unwrap().unwrap(),
                None,
            ));
        },
        |shard| {
            let lru = kvfleet_api::tenant::Eviction::LeastRecentlyUsed;
            shard.run(put_tenant(
                "acme",
                limits(|limits| {
                    limits.quota_storage = 1;
                    limits.eviction = lru;
                }),
            ));
            shard.run(Command::shrink(ACME, vec!["q".to_owned()]));
        },
    ];
    for remove in removals {
        let mut shard = TestShard::with_queue();
        let pages = shard.page_count();
        remove(&mut shard);
        assert_eq!((shard.usage(), shard.page_count()), ((0, 0), pages));
        let revision = shard.view().revision();
        shard.reap_pages();
        assert_eq!(shard.view().revision(), revision + pages as u64);
        assert_eq!((shard.page_count(), shard.view().rows(Keyspace::Elements).count()), (0, 0));
    }
}

#[test]
fn owned_pages_are_not_reaped() {
    let mut shard = TestShard::with_queue();
    let sets = vec![UnownedPages {
        id: shard.paged("q").id,
        pages: vec![0],
        is_last: true,
    }];
    assert_eq!(shard.run(Command::ReapPages { tenant: ACME, sets }), swept(0, false));
    assert_eq!(shard.value("q"), queue_json());
}

#[test]
fn one_command_reaps_many_collections_and_an_older_one_is_still_found() {
    let mut shard = TestShard::with_queue();
    shard.run_all((0..30).flat_map(|_| [put_paged(new_list("short", &[])), delete("short")]));
    let reap = shard.next_reap(64).unwrap();
    shard.run(delete("q"));
    assert_eq!(shard.run_all([reap.clone(), reap]), [swept(30, true), swept(0, true)]);
    shard.reap_pages();
    assert_eq!(shard.page_count(), 0);
}

#[test]
fn reaping_resumes_after_a_restart_and_a_snapshot() {
    let mut source = TestShard::with_queue();
    let pages = source.page_count();
    source.run(put_paged(new_list("q", &queue())));
    assert_eq!(source.run(source.next_reap(2).unwrap()), swept(2, true));
    let (mut target, stores) = empty_target();
    let received = receive_into(&frames(&source.view()), ORIGIN, || stores.create_next()).unwrap();
    target.machine.replace(received.set(), received.header.applied).unwrap();
    received.mark_installed();
    target.index = source.index;
    for mut shard in [source.reopen(), target] {
        shard.reap_pages();
        assert_eq!((shard.page_count(), shard.value("q")), (pages, queue_json()));
        assert_consistent(&shard.view(), ACME);
    }
}

#[test]
fn deleted_tenant_leaves_no_rows() {
    let mut shard = TestShard::with_queue();
    shard.run(put_paged(new_list("q", &["x".repeat(5_000)])));
    let late = shard.next_reap(2).unwrap();
    shard.run(delete_tenant("acme", "uid-1"));
    let revision = shard.view().revision();
    shard.run(late);
    shard.reap(100);
    shard.reap_pages();
    assert_eq!(shard.view().revision(), revision);
    for keyspace in [Keyspace::Records, Keyspace::Values, Keyspace::Elements, Keyspace::Usage] {
        assert_eq!(shard.view().rows(keyspace).count(), 0, "{keyspace:?}");
    }
}

#[test]
fn stage_is_reaped_only_after_its_commit() {
    let mut shard = TestShard::with_queue();
    let pages = shard.page_count();
    shard.run(put_paged(new_list("q", &queue())));
    let mut entries = Vec::new();
    let copy = |key: &str, state: &KeyState| {
        let KeyState::Record(record) = state else { return false };
        let row = LoadedRow::Record {
            header: record.header.clone(),
            separate: Bytes::new(),
        };
        entries.push(LoadEntry { key: key.to_owned(), row });
        true
    };
    shard.view().visit_keys(ACME, None, copy).unwrap();
    shard.reap_pages();
    let owner = entries.pop();
    let tenant = TenantId(2);
    shard.run_all([samples::stage("t", "acme"), samples::load(tenant, entries)]);
    assert_eq!(shard.next_reap(9), None);
    let sets = shard.view().unowned_pages(tenant, WorkLimit::STEP).unwrap();
    assert_eq!((sets.len(), shard.run(Command::ReapPages { tenant, sets })), (2, swept(0, false)));
    shard.run(samples::load(tenant, owner));
    shard.run(samples::commit(
        samples::name("t", "acme"),
        tenant,
        100,
        samples::existing("uid-1", true),
    ));
    shard.reap(100);
    shard.reap_pages();
    assert_eq!(shard.page_count(), pages);
    assert_eq!(shard.view().get(tenant, "q", START).unwrap().unwrap().value, queue_json().unwrap());
    assert_consistent(&shard.view(), tenant);
}
