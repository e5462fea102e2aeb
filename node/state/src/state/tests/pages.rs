//! Tests of paged collections: their writes, owners and reads.

mod early_paging;
mod lists;
mod long_write;
mod quota;
mod reaping;

use super::{elements::numbered, *};
use crate::fixtures::pages::{adopt, assert_consistent, new_list, rename};

fn operation(put: PutPaged) -> Operation {
    Operation::PutPaged(Box::new(put))
}

pub(super) fn put_paged(put: PutPaged) -> Command {
    Command::single(ACME, operation(put))
}

fn atomic(operations: Vec<Operation>) -> Command {
    Command::Write(Write {
        all_or_nothing: true,
        ..Write::new(ACME, operations)
    })
}

/// The elements of the list `q`, which fill several pages.
fn queue() -> Vec<String> {
    numbered(0..500)
}

fn queue_json() -> Option<String> {
    serde_json::to_string(&queue()).ok()
}

fn delete_range(prefix: &str) -> Command {
    let prefix = prefix.to_owned();
    Command::delete_range(ACME, prefix)
}

impl TestShard {
    /// Creates a shard at the level of pages, in which `acme` has the paged list `q`.
    fn with_queue() -> Self {
        let mut shard = TestShard::new();
        shard.run_all((2..=8).map(|level| Command::RaiseLevel { level: Level(level) }));
        shard.run(put_tenant("acme", TenantLimits::default()));
        accepted(&shard.run(put_paged(new_list("q", &queue()))));
        shard
    }

    fn paged(&self, key: &str) -> Paged {
        *self.view().header(ACME, key).unwrap().unwrap().paged().unwrap()
    }

    /// Counts the pages of all tenants.
    pub(super) fn page_count(&self) -> usize {
        let rows = self.view().rows(Keyspace::Records).map(Result::unwrap);
        rows.filter(|(row, _)| parse_page_key(keys::parse_record(row).unwrap().1).is_some())
            .count()
    }

    fn next_reap(&self, rows: u32) -> Option<Command> {
        let tenant = self.view().reap_pages_due(None)?;
        let sets = self.view().unowned_pages(tenant, WorkLimit::rows(rows)).unwrap();
        Some(Command::ReapPages { tenant, sets })
    }

    pub(super) fn reap_pages(&mut self) {
        for _ in 0..100 {
            let Some(command) = self.next_reap(3) else {
                return self.view().scrub().unwrap();
            };
            self.run(command);
        }
        panic!("reaping does not end");
    }
}

#[test]
fn pages_are_neither_keys_nor_charged() {
    let shard = TestShard::with_queue();
    let view = shard.view();
    assert_eq!(shard.value("q"), queue_json());
    assert_eq!(shard.usage(), (1 + queue_json().unwrap().len() as u64, 1));
    assert_eq!(view.record_revision(ACME, "q").unwrap(), Some(shard.paged("q").id));
    assert_eq!(view.revision(), shard.paged("q").id + shard.page_count() as u64);
    assert_eq!(view.change_counts().get(ChangeKind::Put), 1);
    assert_eq!(view.key_bytes(ACME, "q").unwrap(), 1, "an increment has only the changed pages");
    assert_eq!(view.get_cached(ACME, "q", START).unwrap(), None);
    assert_consistent(&view, ACME);
}

#[test]
fn pages_and_drafts_are_hidden_from_scans_eviction_and_range_deletes() {
    let mut shard = TestShard::with_queue();
    accepted(&shard.run(put_paged(new_list(&draft_key(7), &queue()))));
    let view = shard.view();
    for (prefix, expected) in [(None, vec!["q"]), (Some("\0".to_owned()), vec![])] {
        for reverse in [false, true] {
            let range = ScanRange {
                prefix: prefix.clone(),
                reverse,
                ..ScanRange::default()
            };
            let (found, _) = page(&view, ACME, &range, max_items(100), START).unwrap();
            assert_eq!(Vec::from_iter(found.iter().map(|(key, _)| key)), expected);
            assert!(found.iter().all(|(_, record)| record.value == queue_json().unwrap()));
        }
    }
    assert_eq!(view.record_stats(ACME, "").unwrap().0.len(), 1);
    assert!(!view.may_have_prefix(ACME, "\0", START).unwrap() && !view.may_have_prefix(ACME, "\x000", START).unwrap());
    shard.run(delete_range(""));
    assert_eq!(shard.view().hidden_keys(ACME, None, 100).unwrap().unwrap().keys, ["q"]);
}

#[test]
fn renames_and_swaps_keep_their_pages() {
    let mut shard = TestShard::with_queue();
    shard.run(Command::Write(rename(&shard.view(), ACME, "q", "a").unwrap()));
    let mut put_first = rename(&shard.view(), ACME, "a", "b").unwrap();
    put_first.operations.reverse();
    shard.run(Command::Write(put_first));
    shard.run(put_paged(new_list("c", &[])));
    shard.run(atomic(vec![
        operation(adopt("c", shard.paged("b"))),
        operation(adopt("b", shard.paged("c"))),
    ]));
    assert_eq!(shard.next_reap(1), None);
    assert_eq!(
        ["q", "a", "b", "c"].map(|key| shard.value(key)),
        [None, None, Some("[]".to_owned()), queue_json()]
    );
    assert_consistent(&shard.view(), ACME);
}

#[test]
fn refused_write_keeps_the_owner() {
    let mut shard = TestShard::with_queue();
    let failing = Put {
        condition: Condition::Present,
        ..new_put("absent", "v")
    };
    let response = shard.run(atomic(vec![operation(new_list("q", &[])), Operation::Put(failing)]));
    assert!(matches!(response, Response::NotWritten { .. }));
    assert_eq!((shard.next_reap(1), shard.value("q")), (None, queue_json()));
    assert_consistent(&shard.view(), ACME);
}

#[test]
fn deleted_collection_is_never_adopted() {
    let mut shard = TestShard::with_queue();
    let late = put_paged(adopt("new", shard.paged("q")));
    assert_eq!(shard.run_all([delete("q"), late.clone()])[1], unmet(0));
    while let Some(reap) = shard.next_reap(2) {
        assert_eq!(shard.run_all([reap, late.clone()])[1], unmet(0));
    }
    shard.run(put_paged(new_list("q", &queue())));
    let late = put_paged(adopt("new", shard.paged("q")));
    assert_eq!(shard.run_all([delete_range(""), late])[1], unmet(0));
}

#[test]
fn update_changes_only_the_owner() {
    let mut shard = TestShard::with_queue();
    let update = Update {
        key: "q".to_owned(),
        value: None,
        metadata: vec![("a".to_owned(), "b".to_owned())],
        ttl: Ttl::For(5_000),
        condition: Condition::None,
    };
    let request = RequestId {
        key: 1,
        content: 2,
        returns_record: true,
        sequence: 0,
    };
    let revision = shard.view().revision() + 1;
    let response = shard.run(Command::Write(Write {
        request: Some(Box::new(request)),
        ..Write::single(ACME, Operation::Update(update))
    }));
    assert_eq!(response, written(revision, false, Some(START + 5_000)));
    assert_eq!((shard.view().revision(), shard.value("q")), (revision, queue_json()));
    assert_consistent(&shard.view(), ACME);
}

#[test]
fn collection_is_joined_up_to_the_limit() {
    let mut shard = TestShard::with_queue();
    for (bytes, omission) in [(MAX_JOINED_BYTES, None), (MAX_JOINED_BYTES + 1, Some(Omission::TooLarge))] {
        let json = format!("[\"{}\"]", "x".repeat(bytes as usize - 4));
        let pages = vec![PageWrite {
            number: 0,
            value: Some(format!("[0,{json}]").into()),
        }];
        let paged = Paged {
            id: 0,
            count: 1,
            bytes,
            next_page: 2,
        };
        shard.run(put_paged(PutPaged {
            pages,
            ..adopt("q", paged)
        }));
        let record = shard.view().get(ACME, "q", START).unwrap().unwrap();
        assert_eq!((record.omission(), record.value == json), (omission, omission.is_none()));
    }
}

#[test]
fn pages_of_existing_collections_are_limited_per_write() {
    let mut shard = TestShard::with_queue();
    let change = |paged: Paged, count: usize| {
        let pages = vec![PageWrite { number: 999, value: None }; count];
        operation(PutPaged {
            pages,
            ..adopt("q", paged)
        })
    };
    let old = shard.paged("q");
    let refusal = Refusal::TooManyPages { limit: 10_000 };
    let response = shard.run(atomic(vec![change(old, 1), change(old, Write::MAX_PAGES)]));
    assert_eq!(response, not_written(WritePart::Operation(1), refusal));
    let response = shard.run(atomic(vec![change(old, Write::MAX_PAGES), change(Paged::default(), 1)]));
    assert!(matches!(response, Response::Written { .. }));
}

#[test]
fn draft_ignores_the_limits_on_keys_and_ttls() {
    let mut shard = TestShard::with_tenant(limits(|limits| {
        limits.max_key_length = 3;
        limits.ttl_max_ms = Some(1_000);
    }));
    let create = |key: &str| {
        put_paged(PutPaged {
            ttl: Ttl::At(START + 60_000),
            ..new_list(key, &queue())
        })
    };
    assert_eq!(shard.run(create("long")), refused(Refusal::KeyTooLong { limit: 3 }));
    assert_eq!(accepted(&shard.run(create("q"))).expires_at_ms, Some(START + 1_000));
    assert_eq!(accepted(&shard.run(create(&draft_key(7)))).expires_at_ms, Some(START + 60_000));
    assert_consistent(&shard.view(), ACME);
    shard.advance(60_000);
    assert_eq!(shard.sweep(100), swept(2, false));
    shard.reap_pages();
    assert_eq!((shard.usage(), shard.page_count()), ((0, 0), 0));
}
