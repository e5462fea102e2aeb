//! The cost of single commands on a large collection, relative to a small one or to a string.
//!
//! One client alternates between both keys. A command that is not measured reverses each change, so the lengths stay the same.

use std::{collections::BTreeMap, time::Instant};

use anyhow::{Context, Result, ensure};

use super::{
    data::{Collection, ELEMENT_BYTES, Kind, random_element, random_score},
    testbed::Testbed,
};
use crate::{
    redis_client::RedisClient,
    target::{Comparison, Target},
    workload::median,
};

const SMALL_LEN: u32 = 100;
const SAMPLES_PER_ROUND: usize = 50;
const LOG_BYTES: &str = "kvfleet_log_bytes_total";

pub(super) fn log_bytes(testbed: &mut Testbed) -> Result<()> {
    let sets = large_and_small(testbed, Kind::SortedSet)?;
    let mut client = testbed.connect()?;
    let rounds = alternate(testbed.rounds, sets, |set| {
        let member = random_element();
        let before = testbed.metric(LOG_BYTES)?;
        client.expect(&format!("ZADD {set} {} {member}", random_score()), "1")?;
        let bytes = testbed.metric(LOG_BYTES)? - before;
        client.expect(&format!("ZREM {set} {member}"), "1")?;
        Ok(bytes)
    })?;
    let row = Comparison {
        load: &format!("ZADD, {} elements", testbed.elements),
        baseline: &format!("{SMALL_LEN} elements"),
        metric: "log bytes",
        target: Some(Target::AtMost(3.0)),
    };
    println!("{}", row.render(&rounds));
    Ok(())
}

pub(super) fn element_latency(testbed: &mut Testbed) -> Result<()> {
    compare_lengths(testbed, "ZRANK", Kind::SortedSet, random_zrank)?;
    compare_lengths(testbed, "ZADD", Kind::SortedSet, |client, set| {
        let member = random_element();
        let ms = time_command(client, &format!("ZADD {set} {} {member}", random_score()), "1")?;
        client.expect(&format!("ZREM {set} {member}"), "1")?;
        Ok(ms)
    })?;
    let mut cursors = BTreeMap::new();
    compare_lengths(testbed, "HSCAN", Kind::Hash, |client, hash| {
        let cursor = cursors.entry(hash).or_insert_with(|| "0".to_owned());
        let (ms, reply) = timed(|| client.call(&format!("HSCAN {hash} {cursor} COUNT {SMALL_LEN}")))?;
        let (next, words) = reply.split_first().context("HSCAN returned no cursor")?;
        let fields = words.len() / 2;
        ensure!(next == "0" || fields >= SMALL_LEN as usize, "HSCAN returned only {fields} fields");
        cursor.clone_from(next);
        Ok(ms)
    })?;
    // Before the pushes and pops, which shift the positions.
    compare_lengths(testbed, "LINDEX", Kind::List, |client, list| {
        let index = fastrand::u32(..list.len);
        time_command(client, &format!("LINDEX {list} {index}"), &list.element(index))
    })?;
    compare_lengths(testbed, "RPUSH", Kind::List, |client, list| {
        push_and_pop(client, list).map(|[push, _]| push)
    })?;
    compare_lengths(testbed, "LPOP", Kind::List, |client, list| {
        push_and_pop(client, list).map(|[_, pop]| pop)
    })?;
    compare_lengths(testbed, "XADD", Kind::Stream, |client, stream| {
        let (ms, _) = timed(|| client.call(&format!("XADD {stream} * field {}", random_element())))?;
        client.expect(&format!("XTRIM {stream} MAXLEN {}", stream.len), "1")?;
        Ok(ms)
    })
}

pub(super) fn key_latency(testbed: &mut Testbed) -> Result<()> {
    let set = testbed.large(Kind::SortedSet)?.to_string();
    let mut client = testbed.connect()?;
    client.expect(&format!("SET string {}", random_element()), "OK")?;
    for (name, command, undo, reply) in [
        ("EXPIRE", "EXPIRE KEY 3600", "PERSIST KEY", "1"),
        ("RENAME", "RENAME KEY renamed", "RENAME renamed KEY", "OK"),
    ] {
        let rounds = alternate(testbed.rounds, [set.as_str(), "string"], |key| {
            let ms = time_command(&mut client, &command.replace("KEY", key), reply)?;
            client.expect(&undo.replace("KEY", key), reply)?;
            Ok(ms)
        })?;
        print_latency(testbed, name, "a string", &rounds);
    }
    Ok(())
}

/// Checks the rank of a random member, and returns the latency in milliseconds.
pub(super) fn random_zrank(client: &mut RedisClient, set: Collection) -> Result<f64> {
    let rank = fastrand::u32(..set.len);
    time_command(client, &format!("ZRANK {set} {}", set.element(rank)), &rank.to_string())
}

fn push_and_pop(client: &mut RedisClient, list: Collection) -> Result<[f64; 2]> {
    let push = time_command(client, &format!("RPUSH {list} {}", random_element()), &(list.len + 1).to_string())?;
    let (pop, reply) = timed(|| client.call(&format!("LPOP {list}")))?;
    ensure!(reply.concat().len() == ELEMENT_BYTES, "LPOP returned {reply:?}");
    Ok([push, pop])
}

fn compare_lengths(
    testbed: &mut Testbed,
    name: &str,
    kind: Kind,
    mut sample: impl FnMut(&mut RedisClient, Collection) -> Result<f64>,
) -> Result<()> {
    let collections = large_and_small(testbed, kind)?;
    let mut client = testbed.connect()?;
    let rounds = alternate(testbed.rounds, collections, |collection| sample(&mut client, collection))?;
    print_latency(testbed, name, &format!("{SMALL_LEN} elements"), &rounds);
    Ok(())
}

fn large_and_small(testbed: &mut Testbed, kind: Kind) -> Result<[Collection; 2]> {
    let small = Collection { kind, len: SMALL_LEN };
    testbed.load(small)?;
    Ok([testbed.large(kind)?, small])
}

/// Returns each round's median samples of the key and of its baseline.
fn alternate<K: Copy>(rounds: u32, [key, baseline]: [K; 2], mut sample: impl FnMut(K) -> Result<f64>) -> Result<Vec<(f64, f64)>> {
    let round = |_| {
        let pairs = (0..SAMPLES_PER_ROUND).map(|_| Ok((sample(key)?, sample(baseline)?)));
        let (values, baselines) = pairs.collect::<Result<(Vec<_>, Vec<_>)>>()?;
        Ok((median(values), median(baselines)))
    };
    (0..rounds).map(round).collect()
}

pub(super) fn print_latency(testbed: &Testbed, command: &str, baseline: &str, rounds: &[(f64, f64)]) {
    let row = Comparison {
        load: &format!("{command}, {} elements", testbed.elements),
        baseline,
        metric: "median latency, ms",
        target: Some(Target::AtMost(2.0)),
    };
    println!("{}", row.render(rounds));
}

/// Checks the reply, and returns the latency in milliseconds.
pub(super) fn time_command(client: &mut RedisClient, command: &str, expected: &str) -> Result<f64> {
    timed(|| client.expect(command, expected)).map(|(ms, ())| ms)
}

fn timed<T>(request: impl FnOnce() -> Result<T>) -> Result<(f64, T)> {
    let started = Instant::now();
    let reply = request()?;
    Ok((started.elapsed().as_secs_f64() * 1e3, reply))
}
