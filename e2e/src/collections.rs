//! Load on a paged hash, sorted set, list and stream.
//!
//! Step `n` adds element `n` to each collection, and removes element `n - LENGTH`. The number of steps therefore determines the contents.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_client::data::Record;
use kvfleet_faults::history::{Connection, Reply};
use serde_json::{Map, Value, json};
use tokio::time::sleep;

use crate::namespace::TIMEOUT;

/// The `spec.redis.pageAbove` that the cluster needs, in KiB. The fixed thresholds of lists and streams are not higher.
pub const PAGE_ABOVE_KIB: usize = 16;
pub const PREFIX: &str = "large/";
const HASH: &str = "large/hash";
const ZSET: &str = "large/zset";
const LIST: &str = "large/list";
const STREAM: &str = "large/stream";
const LENGTH: u64 = 2_000;
/// The number of stream entries that are delivered and not acknowledged.
const PENDING: u64 = 200;
const FILL_STEPS: u64 = 20;
const DELAY: Duration = Duration::from_millis(250);
/// Runs commands only if the step counter has the expected value, so it is safe to repeat after an unknown outcome. Returns the counter.
const ADVANCE: &str = "
    if (redis.call('GET', KEYS[1]) or '0') == ARGV[1] then
        for _, command in ipairs(cjson.decode(ARGV[3])) do redis.call(unpack(command)) end
        redis.call('SET', KEYS[1], ARGV[2])
    end
    return redis.call('GET', KEYS[1])";

/// The only writer of a tenant's collections.
pub struct Collections {
    connection: Connection,
    steps: u64,
}

impl Collections {
    /// Creates the collections at their full length.
    pub async fn fill(connection: Connection) -> Result<Self> {
        let mut collections = Collections { connection, steps: 0 };
        while collections.steps < LENGTH {
            collections.advance(FILL_STEPS).await?;
        }
        Ok(collections)
    }

    /// Runs steps for `duration`. The last one is acknowledged when this returns.
    pub async fn change_for(&mut self, duration: Duration) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < duration {
            self.advance(1).await?;
            sleep(DELAY).await;
        }
        Ok(())
    }

    async fn advance(&mut self, count: u64) -> Result<()> {
        let start = Instant::now();
        let target = self.steps + count;
        let lines: Vec<_> = (self.steps + 1..=target).flat_map(commands).collect();
        let words: Vec<Vec<_>> = lines.iter().map(|line| line.split(' ').collect()).collect();
        let from = self.steps.to_string();
        let to = target.to_string();
        let words = serde_json::to_string(&words)?;
        while self.steps < target {
            ensure!(start.elapsed() < TIMEOUT, "step {target} of the collections timed out");
            self.connection.open().await?;
            match self.connection.call(&["EVAL", ADVANCE, "1", "steps", &from, &to, &words]).await? {
                Reply::Value(steps) if steps == target => self.steps = target,
                Reply::NotApplied | Reply::Unknown => sleep(DELAY).await,
                reply => bail!("the step counter of the collections is {reply:?} instead of {target}"),
            }
        }
        Ok(())
    }

    /// Compares every element and the consumer group with the records of a scan.
    pub fn check(&self, records: &[Record]) -> Result<()> {
        let live = || self.steps + 1 - LENGTH..=self.steps;
        let [hash, zset, list, stream] = read_paged(records)?;
        compare(HASH, &hash, live().map(|n| (element(n), json!(n.to_string()))))?;
        compare(ZSET, &zset, live().map(|n| (element(n), json!(score(n)))))?;
        let list = list.as_array().context("the list is not an array")?.iter().enumerate();
        let list: Value = list.map(|(index, value)| (index.to_string(), value.clone())).collect();
        compare(
            LIST,
            &list,
            live().enumerate().map(|(index, n)| (index.to_string(), json!(element(n)))),
        )?;
        let entries = stream.get("entries").context("the stream has no entries")?;
        compare(STREAM, entries, live().map(|n| (format!("{n}-0"), json!(["item", element(n)]))))?;
        self.check_group(stream.get("state").and_then(Value::as_object).cloned().unwrap_or_default())
    }

    /// docs/api/redis-collections.md describes `state`. Its times are ignored.
    fn check_group(&self, mut state: Map<String, Value>) -> Result<()> {
        for (_, value) in state.iter_mut().filter(|(name, _)| name.starts_with(['c', 'p'])) {
            *value.get_mut(1).context("a consumer or pending entry has no time")? = Value::Null;
        }
        let last = format!("{}-0", self.steps);
        let mut expected = vec![
            ("stream".to_owned(), json!([last, self.steps, "0-0", 2])),
            ("g:group".to_owned(), json!([0, last, self.steps])),
            ("c0:worker".to_owned(), json!([1, null])),
            ("n:1".to_owned(), json!("worker")),
        ];
        for n in self.steps + 1 - PENDING..=self.steps {
            let id = format!("{}{n}a0", char::from(b'a' + u8::try_from(n.ilog10())?));
            expected.extend([(format!("p0:{id}"), json!([1, null, 1])), (format!("o1:{id}"), json!(0))]);
        }
        compare(STREAM, &Value::Object(state), expected)
    }
}

/// Returns the hash, sorted set, list and stream. Fails unless `records` has their values, and each is far above the paging threshold.
pub fn read_paged(records: &[Record]) -> Result<[Value; 4]> {
    let read = |key: &str| -> Result<Value> {
        let record = records.iter().find(|record| record.key == key);
        let value = record.and_then(|record| record.value.as_deref()).unwrap_or_default();
        ensure!(value.len() > 4 * PAGE_ABOVE_KIB * 1024, "{key} has only {} bytes", value.len());
        Ok(serde_json::from_slice(value)?)
    };
    Ok([read(HASH)?, read(ZSET)?, read(LIST)?, read(STREAM)?])
}

fn compare(key: &str, found: &Value, expected: impl IntoIterator<Item = (String, Value)>) -> Result<()> {
    let mut rest = found.as_object().cloned().unwrap_or_default();
    for (name, value) in expected {
        let found = rest.remove(&name);
        ensure!(found.as_ref() == Some(&value), "{key} has {found:?} instead of {value} at {name}");
    }
    ensure!(rest.is_empty(), "{key} has additional elements: {rest:?}");
    Ok(())
}

/// Names and scores are scattered, so that pages split and merge throughout a collection.
fn element(n: u64) -> String {
    format!("{:016x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)).repeat(4)
}

fn score(n: u64) -> u64 {
    n * n % 10_007
}

fn commands(n: u64) -> Vec<String> {
    let new = element(n);
    let mut commands = Vec::from_iter((n == 1).then(|| format!("XGROUP CREATE {STREAM} group 0 MKSTREAM")));
    commands.extend([
        format!("HSET {HASH} {new} {n}"),
        format!("ZADD {ZSET} {} {new}", score(n)),
        format!("RPUSH {LIST} {new}"),
        format!("XADD {STREAM} MAXLEN {LENGTH} {n}-0 item {new}"),
        format!("XREADGROUP GROUP group worker STREAMS {STREAM} >"),
        format!("XACK {STREAM} group {}-0", n.saturating_sub(PENDING)),
    ]);
    if n > LENGTH {
        let old = element(n - LENGTH);
        commands.extend([format!("HDEL {HASH} {old}"), format!("ZREM {ZSET} {old}"), format!("LPOP {LIST}")]);
    }
    commands
}
