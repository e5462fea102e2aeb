//! Tests of lists: the rows and usage after pushes and pops, and reaping the elements of a removed list.

use std::ops::Range;

use super::*;
use crate::state::entries::command;

/// Returns elements sized so that about twenty fit in a row.
pub(super) fn numbered(numbers: Range<u32>) -> Vec<String> {
    numbers.map(|number| format!("{number:050}")).collect()
}

fn json(values: &[impl AsRef<str>]) -> Bytes {
    let values: Vec<&str> = values.iter().map(AsRef::as_ref).collect();
    serde_json::to_vec(&values).unwrap().into()
}

pub(super) fn push(key: &str, end: ListEnd, values: &[impl AsRef<str>]) -> Command {
    let push = Push {
        key: key.to_owned(),
        values: json(values),
        end,
        ttl: Ttl::Default,
        condition: Condition::None,
    };
    Command::single(ACME, Operation::Push(push))
}

pub(super) fn pop(key: &str, end: ListEnd, count: u32) -> Command {
    let pop = Pop {
        key: key.to_owned(),
        count,
        end,
        ttl: Ttl::Default,
        condition: Condition::None,
    };
    Command::single(ACME, Operation::Pop(pop))
}

/// Returns the list's length after the operation, and the popped elements.
pub(super) fn list_result(response: &Response) -> (u64, String) {
    match response.single_result() {
        Some(OpResponse::List(list)) => (list.count, String::from_utf8(list.popped.to_vec()).unwrap()),
        _ => panic!("{response:?}"),
    }
}

fn element_rows(view: &View) -> usize {
    view.rows(Keyspace::Elements).count()
}

#[test]
fn push_and_pop_preserve_order() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    assert_eq!(list_result(&shard.run(push("l", ListEnd::Tail, &["b", "c"]))), (2, String::new()));
    assert_eq!(list_result(&shard.run(push("l", ListEnd::Head, &["a", ""]))), (4, String::new()));
    assert_eq!(shard.value("l").as_deref(), Some(r#"["","a","b","c"]"#));
    assert_eq!(shard.usage(), (1 + 4, 1), "an empty element counts as one byte");
    assert_eq!(list_result(&shard.run(pop("l", ListEnd::Tail, 2))), (2, r#""c","b""#.to_owned()));
    assert_eq!(list_result(&shard.run(pop("l", ListEnd::Head, 9))), (0, r#""","a""#.to_owned()));
    assert_eq!(
        (shard.value("l").as_deref(), shard.usage()),
        (Some("[]"), (1, 1)),
        "an empty list still exists"
    );
    let revision = shard.view().revision();
    let noop = shard.run(pop("l", ListEnd::Tail, 1));
    assert_eq!(
        (list_result(&noop), noop.single_result().unwrap().revision()),
        ((0, String::new()), None)
    );
    shard.run(push("l", ListEnd::Tail, &[""; 0]));
    assert_eq!(shard.view().revision(), revision, "nothing was changed");
    assert_eq!(shard.run(pop("none", ListEnd::Tail, 1)), refused(Refusal::KeyNotFound));
}

#[test]
fn list_operations_on_a_string_are_refused() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("text", "a");
    let mismatch = refused(Refusal::KindMismatch { found: Kind::String });
    assert_eq!(shard.run(push("text", ListEnd::Tail, &["b"])), mismatch);
    assert_eq!(shard.run(pop("text", ListEnd::Tail, 1)), mismatch);
    assert_eq!(shard.value("text").as_deref(), Some("a"));
}

#[test]
fn list_is_bounded_by_size_length_and_quota() {
    let mut shard = TestShard::with_tenant(limits(|limits| {
        limits.max_value_size = 1_000;
        limits.quota_storage = 1_500;
    }));
    shard.run(push("l", ListEnd::Tail, &["x".repeat(1_000)]));
    let before = (shard.usage(), shard.view().revision());
    assert_eq!(
        shard.run(push("l", ListEnd::Head, &["y"])),
        refused(Refusal::ValueTooLarge { limit: 1_000 })
    );
    assert_eq!(
        shard.run(push("m", ListEnd::Tail, &["z".repeat(499)])),
        over_storage_quota(1_500, 1_001, 1_501, false)
    );
    assert_eq!((shard.usage(), shard.view().revision()), before);
    assert!(
        shard.run(push("m", ListEnd::Tail, &["z".repeat(498)])).single_result().is_some(),
        "exactly full"
    );
    let many = vec![""; 10_001];
    assert_eq!(
        shard.run(push("n", ListEnd::Tail, &many)),
        refused(Refusal::ListTooLong { limit: 10_000 })
    );
}

/// Every way of removing a list frees its quota immediately. Its elements are reaped in bounded steps.
#[test]
fn elements_of_a_removed_list_are_reaped_in_steps() {
    let put_list = |value: &[String]| {
        put_to(
            ACME,
            Put {
                value: json(value),
                kind: Kind::List,
                ..new_put("l", "")
            },
        )
    };
    let removals = [
        ("a deletion", delete("l")),
        ("another value", put("l", "text")),
        ("another list", push("l", ListEnd::Tail, &["new"])),
        ("tenant deletion", delete_tenant("acme", "uid-1")),
    ];
    for (name, removal) in removals {
        let mut shard = TestShard::with_tenant(TenantLimits::default());
        shard.run(put_list(&numbered(0..2_000)));
        assert_eq!(shard.usage(), (1 + 2_000 * 50, 1));
        let total = element_rows(&shard.view());
        assert!((80..=110).contains(&total), "{total} rows");
        if name == "another list" {
            // The new list replaces one that has expired but is not swept yet.
            shard.run(put_with("other", "v", Ttl::Default, Condition::None));
            let set_ttl = Update {
                key: "l".to_owned(),
                value: None,
                metadata: Vec::new(),
                ttl: Ttl::For(1_000),
                condition: Condition::None,
            };
            shard.run(Command::single(ACME, Operation::Update(set_ttl)));
            shard.advance(2_000);
        }
        shard.run(removal);
        if name != "tenant deletion" {
            assert!(shard.usage().0 < 20, "{name}: {:?}", shard.usage());
        }
        let mut steps = 0;
        while shard.view().reap_due() {
            let before = element_rows(&shard.view());
            shard.reap(30);
            steps += 1;
            assert!(before <= element_rows(&shard.view()) + 31, "{name}: a step is bounded");
            if steps == 2 {
                shard = shard.reopen();
            }
        }
        assert!(steps >= 3, "{name}");
        assert_eq!(element_rows(&shard.view()), 0, "{name}");
        shard.view().scrub().unwrap();
    }
}

#[test]
fn long_list_survives_a_restart_and_damage_is_detected() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for numbers in [0..40, 40..80, 80..120] {
        shard.run(push("l", ListEnd::Tail, &numbered(numbers)));
    }
    let mut shard = shard.reopen();
    let expected = String::from_utf8(json(&numbered(0..120)).to_vec()).unwrap();
    assert_eq!(shard.value("l"), Some(expected));
    assert_eq!(list_result(&shard.run(pop("l", ListEnd::Head, 100))).0, 20);
    let expected = String::from_utf8(json(&numbered(100..120)).to_vec()).unwrap();
    assert_eq!(shard.value("l"), Some(expected));
    shard.run(push("l", ListEnd::Tail, &numbered(0..40)));
    let (row, _) = shard.view().rows(Keyspace::Elements).next().unwrap().unwrap();
    let shard = shard.with_damaged_row(Keyspace::Elements, row.to_vec(), Some(b"\"other\"".to_vec()));
    let read = shard.view().get(ACME, "l", shard.now_ms);
    assert!(matches!(read, Err(StoreError::Damaged { .. })), "{read:?}");
}

/// Every member performs the pops and holds the popped elements in memory until the entry is applied.
#[test]
fn pops_per_write_are_bounded() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.max_value_size = 8 << 20));
    let large = "x".repeat(7 << 20);
    for key in ["a", "b", "c"] {
        shard.run(push(key, ListEnd::Tail, &[&large]));
    }
    let write = |operations: Vec<Command>, all_or_nothing| {
        let operations = operations.iter().map(|command| command.single_operation().cloned().unwrap());
        Command::Write(Write {
            all_or_nothing,
            ..Write::new(ACME, operations.collect())
        })
    };
    let total = ["a", "b", "c"].map(|key| pop(key, ListEnd::Tail, 1));
    let limit = 16 << 20;
    assert_eq!(
        shard.run(write(total.into(), true)),
        not_written(WritePart::Operation(2), Refusal::WriteTooCostly { limit })
    );
    assert_eq!(
        list_result(&shard.run(pop("a", ListEnd::Tail, 1))).0,
        0,
        "the refused write popped nothing"
    );

    let keys: Vec<String> = (0..11).map(|number| format!("l{number}")).collect();
    for key in &keys {
        shard.run(push(key, ListEnd::Tail, &["x"]));
    }
    let too_many_pops = write(keys.iter().map(|key| pop(key, ListEnd::Tail, 1_000)).collect(), false);
    let Response::Written { results } = shard.run(too_many_pops) else {
        panic!("expected per-operation results")
    };
    assert_eq!(results.last(), Some(&Err(Refusal::WriteTooCostly { limit: 10_000 })));
    assert!(results.iter().take(10).all(Result::is_ok));
}

/// A small request can rewrite a record many times, each time with all its metadata.
#[test]
fn bytes_written_per_write_are_bounded() {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.max_metadata_size = 8 << 10));
    let metadata = vec![("m".to_owned(), "x".repeat(8_000))];
    shard.run(put_to(
        ACME,
        Put {
            metadata,
            ..new_put("a", "1")
        },
    ));
    let touch = Update {
        key: "a".to_owned(),
        value: None,
        metadata: Vec::new(),
        ttl: Ttl::For(60_000),
        condition: Condition::None,
    };
    let write = Write {
        all_or_nothing: true,
        ..Write::new(ACME, vec![Operation::Update(touch); 5_000])
    };
    let refusal = Refusal::WriteTooCostly { limit: 32 << 20 };
    let response = shard.run(Command::Write(write));
    assert!(
        matches!(&response, Response::NotWritten { part: WritePart::Operation(4_000..), refusal: found } if *found == refusal),
        "{response:?}"
    );
}

/// A push at the head reads the first row, which may be one 8 MiB element, even if the push is then refused.
#[test]
fn list_bytes_read_per_write_are_bounded() {
    let mib = 1 << 20;
    let pushes = |count| {
        let push = push("l", ListEnd::Head, &["y"]).single_operation().cloned().unwrap();
        Command::Write(Write::new(ACME, vec![push; count]))
    };
    let mut shard = TestShard::with_tenant(limits(|limits| {
        limits.max_value_size = 8 * mib;
        limits.quota_storage = 7 * mib + 1;
    }));
    shard.run(push("l", ListEnd::Tail, &["x".repeat(7 << 20)]));
    let Response::Written { results } = shard.run(pushes(6)) else {
        panic!("expected per-operation results")
    };
    let (last, others) = results.split_last().unwrap();
    assert!(
        others.iter().all(|result| result.as_ref().is_err_and(Refusal::is_quota)),
        "{others:?}"
    );
    assert_eq!(last, &Err(Refusal::WriteTooCostly { limit: 32 * mib }));

    // A push that exceeds the list's own limits reads none of its rows.
    let mut shard = TestShard::with_tenant(limits(|limits| limits.max_value_size = mib));
    shard.run(push("l", ListEnd::Tail, &["x".repeat(1 << 20)]));
    let mut batch = shard.new_batch();
    command::apply(pushes(20), &mut batch, START).unwrap();
    assert!(!batch.is_full());
}

/// Creates a shard at `level` whose list `l` has six elements. Three of them exceed what an entry may read.
fn shard_with_large_elements(level: Level) -> TestShard {
    let mut shard = TestShard::with_tenant(limits(|limits| limits.max_value_size = 8 << 20));
    shard.run_all((2..=level.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    shard.run(push("l", ListEnd::Tail, &vec!["x".repeat(350_000); 6]));
    shard
}

/// Applies the entries in one batch. Returns the positions of the writes whose entry was full.
fn full_positions(shard: &mut TestShard, entries: Vec<Vec<Command>>) -> Vec<usize> {
    let entries = entries.into_iter().map(|writes| {
        shard.index += 1;
        multi_write(shard.index, writes.into_iter().map(|write| (START, write)))
    });
    let entries = entries.collect();
    let responses = shard.machine.apply(entries).unwrap().into_iter().enumerate();
    responses
        .filter_map(|(position, response)| (response == refused(Refusal::EntryFull)).then_some(position))
        .collect()
}

#[test]
fn full_entry_refuses_only_its_remaining_pushes_and_pops() {
    for (level, refused, last) in [(Level(10), vec![], 1), (Level::SHARED_POPS, vec![3, 5], 350_000)] {
        let mut shard = shard_with_large_elements(level);
        let mut first = vec![pop("l", ListEnd::Head, 1); 4];
        first.extend([put("k", "v"), push("l", ListEnd::Tail, &["y"])]);
        let second = vec![put("k", "v"), pop("l", ListEnd::Head, 1)];
        assert_eq!(full_positions(&mut shard, vec![first, second]), refused, "level {level}");
        let (left, popped) = list_result(&shard.run(pop("l", ListEnd::Tail, 1)));
        assert_eq!((left, popped.trim_matches('"').len()), (1, last), "level {level}");
    }
}

/// A retry reads no element, but its stored response is as large.
#[test]
fn stored_responses_fill_an_entry() {
    let mut shard = shard_with_large_elements(Level::SHARED_POPS);
    let request = RequestId {
        key: 2,
        content: 7,
        returns_record: false,
        sequence: 1,
    };
    let pop = pop("l", ListEnd::Head, 1).single_operation().cloned().unwrap();
    let retry = Command::Write(Write::single(ACME, pop).with_request(Some(request)));
    shard.run(retry.clone());
    assert_eq!(full_positions(&mut shard, vec![vec![retry; 5]]), [3, 4]);
}
