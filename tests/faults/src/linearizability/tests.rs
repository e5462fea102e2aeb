use std::time::{Duration, Instant};

use super::{Condition, Counterexample, Operation, Request, Response, Value, Verdict, check};
use crate::{rng::SeededRng, time_limit};

/// Builds an operation on the key `k`.
fn operation(client: u32, invoked: u64, completed: u64, request: Request, response: Response) -> Operation {
    Operation {
        client,
        key: "k".to_owned(),
        request,
        response,
        invoked,
        completed,
    }
}

fn put(invoked: u64, completed: u64, value: Value) -> Operation {
    operation(0, invoked, completed, Request::Put(value, Condition::None), Response::Written)
}

fn get(invoked: u64, completed: u64, found: Option<Value>) -> Operation {
    operation(1, invoked, completed, Request::Get, Response::Found(found))
}

fn swap(invoked: u64, completed: u64, expected: Value, value: Value) -> Operation {
    operation(
        2,
        invoked,
        completed,
        Request::Put(value, Condition::Equals(expected)),
        Response::Written,
    )
}

fn delete(invoked: u64, completed: u64, existed: bool) -> Operation {
    operation(3, invoked, completed, Request::Delete, Response::Deleted { existed })
}

fn unknown(mut operation: Operation) -> Operation {
    operation.response = Response::Unknown;
    operation
}

#[track_caller]
fn assert_legal(history: &[Operation]) {
    assert_eq!(check(history), Verdict::Linearizable);
}

#[track_caller]
fn assert_illegal(history: &[Operation]) -> Counterexample {
    match check(history) {
        Verdict::Illegal(counterexample) => counterexample,
        other => panic!("{other:?}"),
    }
}

#[test]
fn sequential_history_is_linearizable() {
    assert_legal(&[
        get(0, 1, None),
        put(2, 3, 7),
        get(4, 5, Some(7)),
        delete(6, 7, true),
        get(8, 9, None),
        delete(10, 11, false),
    ]);
}

#[test]
fn concurrent_operations_may_take_either_order() {
    for found in [1, 2] {
        assert_legal(&[put(0, 10, 1), put(0, 10, 2), get(11, 12, Some(found))]);
    }
    for found in [None, Some(1)] {
        assert_legal(&[put(0, 10, 1), get(3, 4, found)]);
    }
}

#[test]
fn detects_stale_read() {
    let found = assert_illegal(&[
        put(0, 1, 1),
        put(2, 3, 2),
        get(4, 5, Some(2)),
        get(6, 7, Some(1)),
        get(8, 9, Some(2)),
    ]);
    // Shrinking removes the earlier and the later read.
    assert_eq!(found.operations, [put(0, 1, 1), put(2, 3, 2), get(6, 7, Some(1))]);
    assert!(found.to_string().contains("get -> 1"), "{found}");
}

#[test]
fn detects_non_monotonic_reads_during_a_write() {
    assert_illegal(&[put(0, 1, 1), put(2, 20, 2), get(3, 4, Some(2)), get(5, 6, Some(1))]);
}

#[test]
fn detects_lost_write() {
    assert_illegal(&[put(0, 1, 1), get(2, 3, None)]);
    assert_illegal(&[put(0, 1, 1), put(2, 3, 2), get(4, 5, Some(1))]);
}

#[test]
fn detects_resurrected_record() {
    assert_illegal(&[put(0, 1, 1), delete(2, 3, true), get(4, 5, None), get(6, 7, Some(1))]);
    assert_illegal(&[put(0, 1, 1), delete(2, 3, true), delete(4, 5, true)]);
}

#[test]
fn detects_two_successful_swaps_of_one_value() {
    assert_illegal(&[put(0, 1, 1), swap(2, 10, 1, 2), swap(2, 10, 1, 3)]);
    assert_legal(&[put(0, 1, 1), swap(2, 10, 1, 2), swap(2, 10, 2, 3)]);
    let create = |client, value| operation(client, 0, 10, Request::Put(value, Condition::Absent), Response::Written);
    assert_illegal(&[create(1, 5), create(2, 6)]);
}

#[test]
fn detects_unjustified_rejection() {
    let rejected = |found| operation(4, 2, 3, Request::Put(9, Condition::Equals(1)), Response::Rejected(found));
    assert_illegal(&[put(0, 1, 1), rejected(None)]);
    assert_legal(&[put(0, 1, 2), rejected(None), get(4, 5, Some(2))]);
    assert_legal(&[put(0, 1, 2), rejected(Some(Some(2)))]);
    assert_illegal(&[put(0, 1, 2), rejected(Some(None))]);
}

#[test]
fn unknown_put_may_apply_late_or_never() {
    let pending = unknown(put(0, 5, 1));
    assert_legal(&[pending.clone(), get(6, 7, None)]);
    assert_legal(&[pending.clone(), get(6, 7, None), get(8, 9, Some(1))]);
    // An observed write cannot be undone.
    assert_illegal(&[pending.clone(), get(6, 7, Some(1)), get(8, 9, None)]);
    // It cannot take effect twice either.
    assert_illegal(&[pending.clone(), get(6, 7, Some(1)), put(8, 9, 2), get(10, 11, Some(1))]);
    // An unobserved write can still explain another response.
    assert_legal(&[pending.clone(), delete(6, 7, true)]);
    assert_illegal(&[pending, delete(6, 7, true), delete(8, 9, true)]);
}

#[test]
fn unknown_delete_may_apply_late_or_never() {
    let pending = unknown(delete(2, 3, true));
    assert_legal(&[put(0, 1, 1), pending.clone(), get(4, 5, Some(1)), get(6, 7, None)]);
    assert_legal(&[put(0, 1, 1), pending.clone(), get(4, 5, Some(1))]);
    assert_illegal(&[put(0, 1, 1), pending.clone(), get(4, 5, None), get(6, 7, Some(1))]);
}

#[test]
fn unknown_conditional_put_applies_only_if_its_condition_holds() {
    let pending = unknown(swap(2, 3, 1, 2));
    assert_legal(&[put(0, 1, 1), pending.clone(), get(4, 5, Some(2))]);
    assert_legal(&[put(0, 1, 1), pending.clone(), put(4, 5, 3), get(6, 7, Some(3))]);
    let late = unknown(swap(4, 5, 1, 2));
    assert_illegal(&[put(0, 1, 1), put(2, 3, 4), late, get(6, 7, Some(2))]);
}

#[test]
fn keys_are_checked_independently() {
    let mut other = put(0, 1, 1);
    other.key = "other".to_owned();
    assert_legal(&[other.clone(), get(2, 3, None)]);
    let mut stale = get(2, 3, None);
    stale.key = "other".to_owned();
    assert_eq!(assert_illegal(&[put(0, 1, 5), get(2, 3, Some(5)), other, stale]).key, "other");
}

/// Generates a linearizable history by running random operations on atomic registers. Invocation and response are at random distances from
/// the instant of effect.
fn simulate(seed: u64, count: usize, clients: u32, keys: u64) -> Vec<Operation> {
    let mut rng = SeededRng::new(seed);
    let mut idle_at = vec![0_u64; clients as usize];
    let mut schedule = Vec::new();
    for number in 0..count {
        let client = rng.index(clients as usize);
        let invoked = idle_at[client] + rng.below(50);
        let effect = invoked + rng.below(100);
        let completed = effect + rng.below(100);
        idle_at[client] = completed + 1;
        schedule.push((
            effect,
            number as u64,
            client as u32,
            invoked,
            completed,
            number as u64 / 3_000 * keys + rng.below(keys),
        ));
    }
    schedule.sort_unstable();
    let mut registers = std::collections::HashMap::new();
    let mut history = Vec::new();
    for (_, value, client, invoked, completed, key) in schedule {
        let register: &mut Option<Value> = registers.entry(key).or_default();
        let (request, response) = match rng.below(10) {
            0..5 => (Request::Get, Response::Found(*register)),
            5..8 => (Request::Put(value, Condition::None), Response::Written),
            8 => {
                let expected = (*register).filter(|_| rng.percent(70)).unwrap_or(u64::MAX);
                let response = if *register == Some(expected) {
                    Response::Written
                } else {
                    Response::Rejected(Some(*register))
                };
                (Request::Put(value, Condition::Equals(expected)), response)
            }
            _ => (
                Request::Delete,
                Response::Deleted {
                    existed: register.is_some(),
                },
            ),
        };
        match (request, response) {
            (Request::Put(value, _), Response::Written) => *register = Some(value),
            (Request::Delete, _) => *register = None,
            _ => {}
        }
        // Some writes lose their response.
        let lost = rng.percent(3) && request != Request::Get;
        history.push(Operation {
            client,
            key: key.to_string(),
            request,
            response: if lost { Response::Unknown } else { response },
            invoked,
            completed,
        });
    }
    history
}

#[test]
fn accepts_large_linearizable_history() {
    let history = simulate(11, 25_000, 32, 8);
    let started = Instant::now();
    assert_legal(&history);
    let what = format!("check of {} operations by 32 clients", history.len());
    time_limit::check(&what, started.elapsed(), Duration::from_secs(60));
}

/// Counterpart of the previous test: a single wrong response is detected anywhere in a large history.
#[test]
fn detects_one_stale_read_among_thousands() {
    for seed in 0..kvfleet_harness::cases::count(1, 6) {
        let mut history = simulate(seed, 4_000, 16, 8);
        assert_legal(&history);
        let mut rng = SeededRng::new(seed);
        // Make one read return a value that was overwritten before the read was invoked.
        let victim = std::iter::repeat_with(|| rng.index(history.len()))
            .find(|index| matches!(history[*index].response, Response::Found(Some(_))) && stale_value(&history, *index).is_some())
            .unwrap();
        history[victim].response = Response::Found(stale_value(&history, victim));
        let found = assert_illegal(&history);
        assert_eq!(found.key, history[victim].key, "seed {seed}");
        assert!(
            found.operations.iter().any(|operation| *operation == history[victim]),
            "seed {seed}: {found}"
        );
    }
}

/// Returns a value of the same key that was certainly overwritten before the operation at `index` was invoked.
fn stale_value(history: &[Operation], index: usize) -> Option<Value> {
    let reader = &history[index];
    let earlier = |operation: &&Operation| operation.key == reader.key && operation.completed < reader.invoked;
    let overwriting = history
        .iter()
        .filter(earlier)
        .filter(|operation| {
            matches!(
                (operation.request, operation.response),
                (Request::Put(_, Condition::None), Response::Written)
            )
        })
        .max_by_key(|operation| operation.invoked)?;
    history
        .iter()
        .filter(|operation| operation.key == reader.key && operation.completed < overwriting.invoked)
        .find_map(|operation| match (operation.request, operation.response) {
            (Request::Put(value, _), Response::Written) => Some(value),
            _ => None,
        })
}
