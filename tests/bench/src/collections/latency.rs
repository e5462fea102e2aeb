//! The latency of single commands on a large collection, relative to a small one.
//!
//! One client alternates between both keys. A command that is not measured reverses each change, so the lengths stay the same.

use std::{collections::BTreeMap, time::Instant};

use anyhow::{Context, Result, ensure};

use super::data::{Collection, ELEMENT_BYTES, Kind, connect_when_idle, random_element, random_score};
use crate::{
    cluster::Cluster,
    redis_client::RedisClient,
    table::Row,
    target::{Comparison, Target},
    workload::median,
};

const SMALL_LEN: u32 = 100;
const SAMPLES_PER_ROUND: usize = 50;

/// Returns one row for each command. The other large collections get the length of `set`.
pub(super) fn compare(cluster: &mut Cluster, set: Collection, rounds: u32) -> Result<Vec<Row>> {
    let mut rows = Vec::new();

    let mut sets = Pair::load(cluster, set, rounds)?;
    rows.push(sets.compare("ZRANK", |client, set| {
        let rank = fastrand::u32(..set.len);
        time_command(client, &format!("ZRANK {set} {}", set.element(rank)), &rank.to_string())
    })?);
    rows.push(sets.compare("ZADD", |client, set| {
        let member = random_element();
        let ms = time_command(client, &format!("ZADD {set} {} {member}", random_score()), "1")?;
        client.expect(&format!("ZREM {set} {member}"), "1")?;
        Ok(ms)
    })?);

    let hash = Collection::load(cluster, Kind::Hash, set.len)?;
    let mut cursors = BTreeMap::new();
    rows.push(Pair::load(cluster, hash, rounds)?.compare("HSCAN", |client, hash| {
        let cursor = cursors.entry(hash).or_insert_with(|| "0".to_owned());
        let (ms, reply) = timed(|| client.call(&format!("HSCAN {hash} {cursor} COUNT {SMALL_LEN}")))?;
        let (next, words) = reply.split_first().context("HSCAN returned no cursor")?;
        let fields = words.len() / 2;
        ensure!(next == "0" || fields >= SMALL_LEN as usize, "HSCAN returned only {fields} fields");
        cursor.clone_from(next);
        Ok(ms)
    })?);

    let list = Collection::load(cluster, Kind::List, set.len)?;
    let mut lists = Pair::load(cluster, list, rounds)?;
    // Before the pushes and pops, which shift the positions.
    rows.push(lists.compare("LINDEX", |client, list| {
        let index = fastrand::u32(..list.len);
        time_command(client, &format!("LINDEX {list} {index}"), &list.element(index))
    })?);
    rows.push(lists.compare("RPUSH", |client, list| push_and_pop(client, list).map(|[push, _]| push))?);
    rows.push(lists.compare("LPOP", |client, list| push_and_pop(client, list).map(|[_, pop]| pop))?);

    let stream = Collection::load(cluster, Kind::Stream, set.len)?;
    rows.push(Pair::load(cluster, stream, rounds)?.compare("XADD", |client, stream| {
        let (ms, _) = timed(|| client.call(&format!("XADD {stream} * field {}", random_element())))?;
        client.expect(&format!("XTRIM {stream} MAXLEN {}", stream.len), "1")?;
        Ok(ms)
    })?);
    Ok(rows)
}

/// A large collection, and a small one of the same kind.
struct Pair<'a> {
    cluster: &'a mut Cluster,
    large: Collection,
    small: Collection,
    rounds: u32,
}

impl<'a> Pair<'a> {
    fn load(cluster: &'a mut Cluster, large: Collection, rounds: u32) -> Result<Self> {
        let small = Collection::load(cluster, large.kind, SMALL_LEN)?;
        Ok(Pair {
            cluster,
            large,
            small,
            rounds,
        })
    }

    /// Compares the medians of each round. `sample` returns a latency in milliseconds.
    fn compare(&mut self, command: &str, mut sample: impl FnMut(&mut RedisClient, Collection) -> Result<f64>) -> Result<Row> {
        let mut client = connect_when_idle(self.cluster)?;
        let mut rounds = Vec::new();
        for _ in 0..self.rounds {
            let pairs = (0..SAMPLES_PER_ROUND).map(|_| Ok((sample(&mut client, self.large)?, sample(&mut client, self.small)?)));
            let (large, small) = pairs.collect::<Result<(Vec<_>, Vec<_>)>>()?;
            rounds.push((median(large), median(small)));
        }

        let comparison = Comparison {
            load: &format!("{command}, {} elements", self.large.len),
            baseline: &format!("{SMALL_LEN} elements"),
            metric: "median latency, ms",
            target: Some(Target::AtMost(2.0)),
        };
        Ok(comparison.row(&rounds))
    }
}

fn push_and_pop(client: &mut RedisClient, list: Collection) -> Result<[f64; 2]> {
    let push = time_command(client, &format!("RPUSH {list} {}", random_element()), &(list.len + 1).to_string())?;
    let (pop, reply) = timed(|| client.call(&format!("LPOP {list}")))?;
    ensure!(reply.concat().len() == ELEMENT_BYTES, "LPOP returned {reply:?}");
    Ok([push, pop])
}

/// Checks the reply, and returns the latency in milliseconds.
fn time_command(client: &mut RedisClient, command: &str, expected: &str) -> Result<f64> {
    timed(|| client.expect(command, expected)).map(|(ms, ())| ms)
}

fn timed<T>(request: impl FnOnce() -> Result<T>) -> Result<(f64, T)> {
    let started = Instant::now();
    let reply = request()?;
    Ok((started.elapsed().as_secs_f64() * 1e3, reply))
}
