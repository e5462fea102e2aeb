//! Tests of pushes to and pops from a paged list.

use super::*;
use crate::state::tests::elements::{list_result, pop, push};

#[test]
fn paged_list_behaves_like_a_flat_one() {
    let mut shard = TestShard::with_queue();
    shard.run(push("flat", ListEnd::Tail, &queue()));
    let mut rng = fastrand::Rng::with_seed(1);
    for step in 0..60 {
        let end = if rng.bool() { ListEnd::Head } else { ListEnd::Tail };
        let mut element = |number| format!("{number}\0\"\u{f701}").repeat([0, 1, 9, 200][rng.usize(..4)]);
        let values: Vec<_> = (0..step % 9).map(&mut element).collect();
        let responses = shard.run_all(["q", "flat"].map(|key| {
            if step % 2 == 0 {
                push(key, end, &values)
            } else {
                pop(key, end, step)
            }
        }));
        assert_eq!(list_result(&responses[0]), list_result(&responses[1]), "step {step}");
        assert_eq!(shard.value("q"), shard.value("flat"), "step {step}");
        assert_consistent(&shard.view(), ACME);
    }
    assert_eq!((shard.value("q").unwrap().as_str(), shard.page_count()), ("[]", 1));
    assert_eq!(shard.view().rows(Keyspace::Values).count(), 0);
    let revision = shard.view().revision();
    shard.run_all([pop("q", ListEnd::Head, 1), push("q", ListEnd::Head, &[""; 0])]);
    assert_eq!(shard.view().revision(), revision);
    shard.view().scrub().unwrap();
}

#[test]
fn limits_refuse_a_push_but_not_a_pop() {
    let mut shard = TestShard::with_queue();
    shard.run(put_tenant(
        "acme",
        limits(|limits| {
            limits.max_list_length = 502;
            limits.max_value_size = 40_000;
        }),
    ));
    let mut push_one = |bytes| shard.run(push("q", ListEnd::Tail, &["x".repeat(bytes)]));
    let too_large = refused(Refusal::ValueTooLarge { limit: 40_000 });
    assert_eq!(push_one(40_001), too_large);
    assert_eq!(list_result(&push_one(40_000)).0, 501);
    assert_eq!(push_one(40_000), too_large);
    assert_eq!(list_result(&push_one(1)).0, 502);
    assert_eq!(push_one(1), refused(Refusal::ListTooLong { limit: 502 }));
    shard.run(put_tenant("acme", limits(|limits| limits.quota_storage = 1)));
    assert!(matches!(shard.run(push("q", ListEnd::Tail, &["x"])), Response::Refused(refusal) if refusal.is_quota()));
    assert_eq!(list_result(&shard.run(pop("q", ListEnd::Tail, 1))).0, 501);
}

#[test]
fn damaged_page_fails_only_its_operations() {
    let mut shard = TestShard::with_queue();
    for damage in [None, Some("{"), Some("[0,[]]"), Some(r#"[1,[["",2,500]]]"#)] {
        let mut list = new_list("q", &queue());
        list.pages.iter_mut().for_each(|page| page.value = damage.map(Bytes::from));
        shard.run(put_paged(list));
        assert_eq!(
            shard.view().get(ACME, "q", START).unwrap().unwrap().omission(),
            Some(Omission::Damaged)
        );
        for command in [pop("q", ListEnd::Head, 1), push("q", ListEnd::Head, &["x"])] {
            assert_eq!(shard.run(command), refused(Refusal::DamagedCollection), "{damage:?}");
        }
        shard.run(delete("q"));
        shard.reap_pages();
        assert_eq!((shard.usage(), shard.page_count()), ((0, 0), 0));
    }
}

/// The other members apply the pop, so a refusal would make this one diverge.
#[test]
fn row_that_is_corrupt_on_one_member_is_a_store_error() {
    let shard = TestShard::with_queue();
    let root = keys::record(ACME, &page_key(shard.paged("q").id, 0));
    let mut shard = shard.with_damaged_row(Keyspace::Records, root, Some(vec![0xff]));
    let entry = shard.entry(pop("q", ListEnd::Head, 1));
    assert!(matches!(shard.machine.apply(vec![entry]), Err(StoreError::Damaged { .. })));
}
