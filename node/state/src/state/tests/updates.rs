//! Tests of operations that depend on the stored record: updates, counters and transactions.

use super::*;

fn update(key: &str, value: Option<&str>, metadata: &[(&str, &str)], ttl: Ttl) -> Command {
    let metadata = metadata.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Command::single(
        ACME,
        Operation::Update(Update {
            key: key.to_owned(),
            value: value.map(|value| NewValue {
                value: Bytes::copy_from_slice(value.as_bytes()),
                kinds: vec![Kind::String, Kind::Bytes],
                content_type: None,
            }),
            metadata: metadata.collect(),
            ttl,
            condition: Condition::None,
        }),
    )
}

fn add(key: &str, amount: i64, min: Option<i64>, max: Option<i64>) -> Command {
    Command::single(
        ACME,
        Operation::Add(Add {
            key: key.to_owned(),
            amount,
            min,
            max,
            ttl: Ttl::Default,
            condition: Condition::None,
        }),
    )
}

fn counter_value(response: &Response) -> Option<i64> {
    match response.single_result() {
        Some(OpResponse::Counter(counter)) => Some(counter.value),
        _ => None,
    }
}

#[test]
fn update_keeps_omitted_fields() {
    let large = "v".repeat(5_000);
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    assert_eq!(
        shard.run(update("a", Some("x"), &[], Ttl::Default)),
        Response::Refused(Refusal::KeyNotFound)
    );
    shard.run(put_with("a", &large, Ttl::For(60_000), Condition::None));
    let before = shard.usage();
    let expires = Some(START + 60_000);
    assert_eq!(
        shard.run(update("a", None, &[("b", "1"), ("c", "2")], Ttl::Default)),
        super::written(3, false, expires)
    );
    assert_eq!(shard.value("a").as_deref(), Some(large.as_str()));
    assert_eq!(shard.usage(), (before.0 + 4, 1));
    shard.run(update("a", None, &[("b", ""), ("d", "3")], Ttl::Never));
    let record = shard.view().get(ACME, "a", shard.now_ms).unwrap().unwrap();
    assert_eq!(
        record.metadata,
        [("c".to_owned(), "2".to_owned()), ("d".to_owned(), "3".to_owned())]
    );
    assert_eq!((record.expires_at_ms, record.create_revision), (None, 2));
    // The new value is inline in the header, so the row of the old value is removed.
    shard.run(update("a", Some("small"), &[], Ttl::Default));
    assert_eq!(shard.value("a").as_deref(), Some("small"));
    assert_eq!(shard.usage(), (1 + 5 + 4, 1));
    let is_value = |row: &(Keyspace, Vec<u8>, Vec<u8>)| row.0 == Keyspace::Values;
    assert_eq!(shard.dump().iter().filter(|row| is_value(row)).count(), 0);
}

#[test]
fn update_never_changes_the_kind() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(add("n", 1, None, None));
    let found = Kind::Counter;
    assert_eq!(
        shard.run(update("n", Some("x"), &[], Ttl::Default)),
        Response::Refused(Refusal::KindMismatch { found })
    );
    shard.put("text", "1");
    let found = Kind::String;
    assert_eq!(
        shard.run(add("text", 1, None, None)),
        Response::Refused(Refusal::KindMismatch { found })
    );
}

#[test]
fn counter_stays_within_its_bounds() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    assert_eq!(counter_value(&shard.run(add("n", -5, None, None))), Some(-5));
    assert_eq!(counter_value(&shard.run(add("n", 7, None, Some(2)))), Some(2));
    assert_eq!(shard.value("n").as_deref(), Some("2"));
    let refused = |value| Response::Refused(Refusal::OutOfBounds { value });
    let revision = shard.view().revision();
    assert_eq!(shard.run(add("n", 1, None, Some(2))), refused(2));
    assert_eq!(shard.run(add("n", -3, Some(0), None)), refused(2));
    assert_eq!(shard.run(add("n", i64::MAX, None, None)), refused(2));
    assert_eq!(shard.view().revision(), revision);
    assert_eq!(counter_value(&shard.run(add("n", i64::MIN, None, None))), Some(i64::MIN + 2));
}

#[test]
fn transaction_applies_one_of_two_branches() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let operation = |command: Command| command.single_operation().cloned().unwrap();
    let transaction = |condition| {
        Command::Write(Write {
            checks: vec![Check {
                key: "lock".to_owned(),
                condition,
            }],
            all_or_nothing: true,
            otherwise: Some(Otherwise {
                operations: vec![operation(put("missed", "1"))],
            }),
            ..Write::new(ACME, vec![operation(put("lock", "me")), operation(put("got", "1"))])
        })
    };
    assert!(matches!(shard.run(transaction(Condition::Absent)), Response::Written { results } if results.len() == 2));
    let other = shard.run(transaction(Condition::Absent));
    assert!(
        matches!(&other, Response::Otherwise { part: WritePart::Check(0), results } if results.len() == 1),
        "{other:?}"
    );
    assert_eq!(
        (shard.value("missed").as_deref(), shard.value("lock").as_deref()),
        (Some("1"), Some("me"))
    );
}
