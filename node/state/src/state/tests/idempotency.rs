//! Tests of writes that are retried with the same request id.

mod sequences;

use super::*;
use crate::state::{
    entries::{command, request_id},
    rows::usage::Usage,
};

const RETENTION_MS: u64 = 600_000;

fn upgraded_shard(limits: TenantLimits) -> TestShard {
    let mut shard = TestShard::with_tenant(limits);
    for level in Level::FIRST.0..=Level::NEWEST.0 {
        shard.run(Command::RaiseLevel { level: Level(level) });
    }
    shard
}

fn id(key: u128, content: u128) -> RequestId {
    RequestId {
        key,
        content,
        returns_record: false,
        sequence: 0,
    }
}

fn with_id(request: RequestId, operations: Vec<Operation>) -> Command {
    Command::Write(Write {
        request: Some(Box::new(request)),
        ..Write::new(ACME, operations)
    })
}

fn add(amount: i64) -> Operation {
    Operation::Add(Add {
        key: "n".to_owned(),
        amount,
        min: None,
        max: None,
        ttl: Ttl::Default,
        condition: Condition::None,
    })
}

fn push(value: &str) -> Operation {
    Operation::Push(Push {
        key: "l".to_owned(),
        values: Bytes::from(format!("[\"{value}\"]")),
        end: ListEnd::Tail,
        ttl: Ttl::Default,
        condition: Condition::None,
    })
}

fn pop() -> Operation {
    Operation::Pop(Pop {
        key: "l".to_owned(),
        count: 1,
        end: ListEnd::Tail,
        ttl: Ttl::Default,
        condition: Condition::None,
    })
}

fn request_rows<S: Store>(shard: &TestShard<S>) -> usize {
    shard.view().rows(Keyspace::Requests).count()
}

#[test]
fn request_is_applied_once_across_entries_batches_and_restarts() {
    let mut shard = upgraded_shard(TenantLimits::default());
    let command = || with_id(id(1, 7), vec![add(5)]);
    shard.index += 1;
    let entry = multi_write(shard.index, [(START, command()), (START, command())]);
    let next = shard.entry(command());
    let responses = shard.machine.apply(vec![entry, next]).unwrap();
    assert!(
        matches!(
            responses[0].single_result(),
            Some(OpResponse::Counter(CounterResult { value: 5, .. }))
        ),
        "{responses:?}"
    );
    assert!(responses[1] == responses[0] && responses[2] == responses[0], "{responses:?}");
    shard.run(with_id(id(2, 7), vec![add(1)]));
    assert_eq!(shard.run(command()), responses[0], "although the counter has changed since");
    assert_eq!(shard.value("n").as_deref(), Some("6"));
    let revision = shard.view().revision();

    let mut shard = shard.reopen();
    assert_eq!(shard.run(command()), responses[0]);
    assert_eq!(shard.run(with_id(id(1, 8), vec![add(5)])), refused(Refusal::RequestIdReused));
    assert_eq!((shard.value("n").as_deref(), shard.view().revision()), (Some("6"), revision));
    shard.view().scrub().unwrap();
}

#[test]
fn request_id_survives_a_snapshot_transfer() {
    let mut source = upgraded_shard(TenantLimits::default());
    let command = || with_id(id(1, 7), vec![add(5)]);
    let first = source.run(command());
    let view = source.view();
    let (mut target, stores) = super::snapshot::empty_target();
    let received = super::snapshot::receive_into(&super::snapshot::frames(&view), ORIGIN, || stores.create_next()).unwrap();
    target.machine.replace(received.set(), received.header.applied).unwrap();
    received.mark_installed();
    target.index = source.index;
    assert_eq!(target.run(command()), first);
    assert_eq!(source.run(command()), first);
    assert_eq!(target.view().digest(), source.view().digest());
    assert_eq!(
        target.view().full_digest(ORIGIN).unwrap(),
        source.view().full_digest(ORIGIN).unwrap()
    );
}

#[test]
fn retried_pop_returns_the_same_elements() {
    let mut shard = upgraded_shard(TenantLimits::default());
    shard.run(with_id(id(1, 1), vec![push("a"), push("b")]));
    let popped = shard.run(with_id(id(2, 1), vec![pop()]));
    let Some(OpResponse::List(list)) = popped.single_result() else {
        panic!("{popped:?}")
    };
    assert_eq!((list.popped.as_ref(), list.count), (&b"\"b\""[..], 1));
    assert_eq!(shard.run(with_id(id(2, 1), vec![pop()])), popped);
    assert_eq!(shard.value("l").as_deref(), Some("[\"a\"]"));
}

/// A refused write changes nothing, so it is not cached. A partly applied write is cached with its refusals.
#[test]
fn only_effective_writes_are_cached() {
    let mut shard = upgraded_shard(TenantLimits::default());
    let create = |key: &str| {
        Operation::Put(Put {
            condition: Condition::Absent,
            ..new_put(key, "v")
        })
    };
    shard.put("a", "v");
    let refusal = shard.run(with_id(id(1, 1), vec![create("a")]));
    assert_eq!(refusal, unmet(shard.view().revision()));
    assert_eq!(request_rows(&shard), 0);
    shard.run(delete("a"));
    let created = shard.run(with_id(id(1, 1), vec![create("a")]));
    assert!(accepted(&created).created);
    assert_eq!(shard.run(with_id(id(1, 1), vec![create("a")])), created);

    let partial = shard.run(with_id(id(2, 1), vec![create("a"), create("b")]));
    assert!(matches!(&partial, Response::Written { results: responses } if responses[0].is_err() && responses[1].is_ok()));
    shard.run(delete("a"));
    assert_eq!(shard.run(with_id(id(2, 1), vec![create("a"), create("b")])), partial);
    assert_eq!(shard.value("a"), None);
}

#[test]
fn retry_returns_the_record_as_written() {
    let mut shard = upgraded_shard(TenantLimits::default());
    let command = |value: &str| {
        let request = RequestId {
            returns_record: true,
            ..id(value.len() as u128, 1)
        };
        with_id(request, vec![Operation::Put(new_put("a", value))])
    };
    let first = shard.run(command("one"));
    shard.put("a", "other");
    let again = shard.run(command("one"));
    assert_eq!(again, first);
    let result = again.single_result().unwrap();
    assert_eq!(
        (result.record().unwrap().value.as_ref(), result.written().unwrap().created),
        (&b"one"[..], true)
    );
    let large = shard.run(command(&"x".repeat(MAX_INLINE_BYTES + 1)));
    assert_eq!(large.single_result().unwrap().record(), None, "a large value is not stored twice");
}

#[test]
fn expired_request_ids_are_reaped_in_steps() {
    let mut shard = upgraded_shard(TenantLimits::default());
    for number in 0..5 {
        shard.run(with_id(id(number, 1), vec![add(1)]));
        shard.advance(1);
    }
    assert_eq!(request_rows(&shard), 10);
    shard.advance(RETENTION_MS - 6);
    assert!(!shard.view().reap_requests_due(shard.now_ms));
    shard.run(with_id(id(0, 1), vec![add(1)]));
    assert_eq!(shard.value("n").as_deref(), Some("5"), "a millisecond is left");
    shard.advance(1);
    shard.run(with_id(id(0, 1), vec![add(1)]));
    assert_eq!(shard.value("n").as_deref(), Some("6"), "an expired id starts a new request");
    assert_eq!(request_rows(&shard), 10, "it replaces the old one");

    shard.advance(1_100);
    assert!(shard.view().reap_requests_due(shard.now_ms));
    assert_eq!(shard.reap(3), swept(3, false));
    let mut shard = shard.reopen();
    assert!(shard.view().reap_requests_due(shard.now_ms));
    assert_eq!(shard.reap(3), swept(1, false));
    assert_eq!((request_rows(&shard), shard.view().reap_requests_due(shard.now_ms)), (2, false));
    shard.advance(RETENTION_MS);
    shard.reap(3);
    assert_eq!(request_rows(&shard), 0);
    assert_eq!(shard.new_batch().usage(ACME).request_bytes, 0);
    shard.view().scrub().unwrap();
}

#[test]
fn request_ids_of_a_deleted_tenant_are_reaped() {
    let mut shard = upgraded_shard(TenantLimits::default());
    for number in 0..5 {
        shard.run(with_id(id(number, 1), vec![add(1)]));
    }
    shard.run(delete_tenant("acme", "uid-1"));
    assert_eq!(shard.reap(3), swept(3, true), "the counter and two requests");
    let mut shard = shard.reopen();
    assert_eq!(shard.reap(3), swept(3, false));
    assert!(request_rows(&shard) == 0 && !shard.view().reap_due());
    shard.view().scrub().unwrap();
}

/// New ids are refused instead of evicting old ones, whose writes could then be applied twice.
#[test]
fn request_id_storage_is_bounded_per_tenant() {
    let mut shard = upgraded_shard(limits(|limits| limits.quota_storage = 1_000));
    let command = |number| with_id(id(number, 1), vec![add(1)]);
    shard.run(command(1));
    let bytes = shard.new_batch().usage(ACME).request_bytes;
    assert!((50..150).contains(&bytes), "{bytes}");
    let mut batch = shard.new_batch();
    batch.tables.usage.change(ACME, |usage| {
        *usage = Usage {
            request_bytes: request_id::MIN_BUDGET_BYTES,
            ..*usage
        }
    });
    let limit = request_id::MIN_BUDGET_BYTES;
    assert_eq!(
        command::apply(command(2), &mut batch, START).unwrap(),
        refused(Refusal::TooManyRequestIds { limit })
    );
    assert!(
        matches!(command::apply(command(1), &mut batch, START).unwrap(), Response::Written { .. }),
        "a retry still gets its cached response"
    );
    assert!(matches!(
        command::apply(Command::single(ACME, add(1)), &mut batch, START).unwrap(),
        Response::Written { .. }
    ));
}

#[test]
fn pop_too_large_to_cache_is_refused() {
    let mut shard = upgraded_shard(limits(|limits| limits.max_value_size = 8 << 20));
    let long = "x".repeat(usize::try_from(request_id::MAX_RESPONSE_BYTES).unwrap());
    shard.run(Command::single(ACME, push(&long)));
    let limit = request_id::MAX_RESPONSE_BYTES;
    assert_eq!(
        shard.run(with_id(id(1, 1), vec![pop()])),
        refused(Refusal::ResponseTooLarge { limit })
    );
    assert_eq!((shard.value("l").unwrap().len(), request_rows(&shard)), (long.len() + 4, 0));
    assert!(matches!(
        shard.run(Command::single(ACME, pop())).single_result(),
        Some(OpResponse::List(_))
    ));
    shard.view().scrub().unwrap();
}
