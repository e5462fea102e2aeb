//! Tests of puts, deletes and their conditions.

use kvfleet_api::tenant::Access;

use super::*;

fn written(revision: u64, created: bool) -> Response {
    super::written(revision, created, None)
}

#[test]
fn record_round_trips_across_a_restart() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let put = Put {
        key: "dir/é".to_owned(),
        value: Bytes::from((0..=255).cycle().take(5_000).collect::<Vec<u8>>()),
        kind: Kind::Bytes,
        content_type: Some("image/png".to_owned()),
        metadata: vec![("author".to_owned(), "ada".to_owned())],
        ttl: Ttl::For(60_000),
        condition: Condition::Absent,
    };
    shard.run(put_to(ACME, put.clone()));
    shard.advance(10);
    shard.put("other", "");
    let shard = shard.reopen();
    let record = shard.view().get(ACME, "dir/é", shard.now_ms).unwrap().unwrap();
    let header = Header {
        value: ValueLocation::new(&put.value),
        kind: put.kind,
        content_type: put.content_type,
        metadata: put.metadata,
        revision: 2,
        create_revision: 2,
        created_at_ms: START,
        updated_at_ms: START,
        timestamp_ms: None,
        expires_at_ms: Some(START + 60_000),
    };
    let value = put.value;
    assert_eq!(record, Record { header, value });
    assert_eq!(shard.value("other").as_deref(), Some(""), "an empty value is a value");
}

#[test]
fn overwrite_keeps_only_the_creation_revision_and_time() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_with("a", "1", Ttl::For(5_000), Condition::None));
    shard.advance(100);
    shard.run(put_with("a", "2", Ttl::Never, Condition::Present));
    let record = shard.view().get(ACME, "a", shard.now_ms).unwrap().unwrap();
    assert_eq!((record.create_revision, record.created_at_ms), (2, START));
    assert_eq!(
        (record.revision, record.updated_at_ms, record.expires_at_ms),
        (3, START + 100, None)
    );
    shard.advance(10_000);
    assert_eq!(shard.value("a").as_deref(), Some("2"), "the first expiry no longer applies");
    assert_eq!(shard.sweep(10), swept(0, false));
}

#[test]
fn conditions_are_checked_against_the_live_record() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let mut attempt = |key: &str, condition| shard.run(put_with(key, "v", Ttl::Never, condition));
    assert_eq!(attempt("a", Condition::Present), unmet(0));
    assert_eq!(attempt("a", Condition::Revision(9)), unmet(0));
    assert_eq!(attempt("a", Condition::Absent), written(2, true));
    assert_eq!(attempt("a", Condition::Absent), unmet(2));
    assert_eq!(attempt("a", Condition::Revision(0)), unmet(2));
    assert_eq!(attempt("a", Condition::Revision(2)), written(3, false));
    assert_eq!(attempt("b", Condition::Revision(0)), written(4, true));
    assert_eq!(shard.run(delete_if("a", Condition::Revision(2))), unmet(3));
    assert_eq!(shard.value("a").as_deref(), Some("v"));
}

#[test]
fn lengths_are_refused_one_past_the_limit() {
    let mut shard = TestShard::with_tenant(limits(|limits| {
        limits.max_key_length = 4;
        limits.max_value_size = 5;
        limits.max_metadata_size = 6;
    }));
    assert_eq!(shard.put("äöüß", "12345"), written(2, true), "a key is counted in characters");
    assert_eq!(shard.put("abcde", "1"), refused(Refusal::KeyTooLong { limit: 4 }));
    assert_eq!(shard.put("a", "123456"), refused(Refusal::ValueTooLarge { limit: 5 }));
    let with_metadata = |value: &str| {
        let metadata = vec![("abc".to_owned(), value.to_owned())];
        put_to(
            ACME,
            Put {
                metadata,
                ..new_put("m", "1")
            },
        )
    };
    assert_eq!(shard.run(with_metadata("123")), written(3, true));
    assert_eq!(shard.run(with_metadata("1234")), refused(Refusal::MetadataTooLarge { limit: 6 }));
}

#[test]
fn key_is_limited_to_2048_bytes() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.max_key_length = 2_048));
    assert_eq!(shard.put(&"é".repeat(1_024), "v"), written(2, true));
    assert_eq!(shard.put(&"é".repeat(1_025), "v"), refused(Refusal::KeyTooLong { limit: 2_048 }));
}

#[test]
fn value_of_8_mib_is_accepted() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.max_value_size = 8 << 20));
    let value = "x".repeat(8 << 20);
    assert_eq!(shard.put("big", &value), written(2, true));
    assert_eq!(shard.reopen().value("big"), Some(value));
}

#[test]
fn restricted_access_modes_refuse_writes_and_keep_records() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("a", "1");
    for (access, refusal) in [
        (Access::ReadOnly, Refusal::TenantReadOnly),
        (Access::Suspended, Refusal::TenantSuspended),
    ] {
        shard.run(put_tenant("acme", limits(|limits| limits.access = access)));
        assert_eq!(shard.put("a", "2"), refused(refusal.clone()));
        assert_eq!(shard.run(delete("a")), refused(refusal));
    }
    shard.run(put_tenant("acme", TenantLimits::default()));
    assert_eq!(shard.value("a").as_deref(), Some("1"));
    assert_eq!(shard.run(put_to(TenantId(99), new_put("a", "3"))), refused(Refusal::TenantUnknown));
}

#[test]
fn tenants_do_not_see_each_other() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_tenant("other", TenantLimits::default()));
    shard.put("k", "mine");
    let condition = Condition::Absent;
    shard.run(put_to(
        TenantId(2),
        Put {
            condition,
            ..new_put("k", "theirs")
        },
    ));
    shard.run(delete("k"));
    assert_eq!(shard.value("k"), None);
    assert_eq!(shard.view().get(TenantId(2), "k", shard.now_ms).unwrap().unwrap().value, "theirs");
    assert_eq!(shard.usage(), (0, 0));
}

#[tokio::test]
async fn view_is_immutable_and_waiters_get_the_next() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("a", "1");
    let before = shard.view();
    let waiting = tokio::spawn({
        let views = shard.views.clone();
        async move { views.wait_applied(3).await.map(|view| view.revision()) }
    });
    shard.put("a", "2");
    assert_eq!(waiting.await.unwrap(), Ok(3));
    assert_eq!(before.get(ACME, "a", START).unwrap().unwrap().value, "1");
    assert_eq!(before.revision(), 2);
    let views = shard.views.clone();
    drop(shard);
    assert_eq!(
        views.wait_applied(4).await.err(),
        Some(Stopped),
        "readers do not wait for a stopped machine"
    );
    assert!(views.wait_applied(3).await.is_ok());
}

#[tokio::test]
async fn batch_wakes_only_due_waiters() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let wait = |views: Views, target: u64, by_index: bool| {
        tokio::spawn(count_polls(async move {
            if by_index {
                views.wait_applied(target).await.map(drop)
            } else {
                views.wait_revision(target).await
            }
        }))
    };
    // The tenant is entry 1 and took revision 1; puts follow.
    let waiting: Vec<_> = [false, true]
        .into_iter()
        .flat_map(|by_index| [20, 100].map(|target| wait(shard.views.clone(), target, by_index)))
        .collect();
    tokio::task::yield_now().await;
    for target in 2..=100 {
        shard.put("a", &target.to_string());
        tokio::task::yield_now().await;
    }
    for waiting in waiting {
        assert_eq!(
            waiting.await.unwrap(),
            (Ok(()), 2),
            "polled once at the start and once when its target was reached"
        );
    }
}
