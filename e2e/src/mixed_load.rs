//! In-cluster load of REST and Redis clients that checks every read. It runs in rounds, so its memory does not grow with its duration.
//!
//! In a round, new clients contend for a few new keys, and their history must be linearizable. Between rounds, a batch replaces some of
//! the *ledger*: larger records that must keep their values across all rounds, and that fill the members' caches and memtables.
//! The [`Collections`] change during each round, and are checked after it.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Context, Result, ensure};
use kvfleet_client::data::{Client, Operation, Record};
use kvfleet_faults::{
    history::{self, Connection, Load, Recorder, RedisClients, Workload},
    rng::SeededRng,
};

use crate::{
    collections::{self, Collections},
    load::LoadReport,
    namespace::TIMEOUT,
    records,
};

const ROUND: Duration = Duration::from_secs(10);
/// The pause of each of the two REST and four Redis clients between its operations.
const DELAY_MS: u64 = 100;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const LEDGER: &str = "ledger/";
/// Large enough to fill the members' block caches during the warm-up.
const LEDGER_KEYS: u64 = 2_048;
const LEDGER_WRITES: usize = 1_000;
/// Half of the values exceed 1 KiB, and are stored separately from their header.
const LEDGER_VALUE_BYTES: usize = 2_048;

type Ledger = BTreeMap<String, Vec<u8>>;

/// The tenant that receives the load. It must be empty.
#[derive(Debug)]
pub struct MixedLoad<'a> {
    pub endpoint: &'a str,
    pub redis: SocketAddr,
    pub token: &'a str,
}

impl MixedLoad<'_> {
    /// Runs rounds until `until` resolves. Calls `on_start` after the first.
    ///
    /// # Errors
    /// Fails after a round with a wrong read, or if the clients of a protocol make no progress.
    pub async fn run(&self, seed: u64, until: impl Future<Output = ()> + Send + 'static, on_start: impl Fn()) -> Result<LoadReport> {
        let client = Client::new(self.endpoint, self.token)?.without_sequences().with_retries(TIMEOUT);
        let until = tokio::spawn(until);
        let mut rng = SeededRng::new(seed);
        let mut ledger = Ledger::new();
        let mut total = LoadReport::default();
        let connection = Connection::new(self.redis, self.token.to_owned(), REQUEST_TIMEOUT);
        let mut large = Collections::fill(connection).await?;
        for round in (0_u64..).take_while(|_| !until.is_finished()) {
            let context = || format!("round {round} at {}", self.endpoint);
            write_ledger(&client, &mut ledger, &mut rng).await.with_context(context)?;
            let clients = Box::pin(self.round(&client, round, &rng));
            let (report, ()) = tokio::try_join!(clients, large.change_for(ROUND)).with_context(context)?;
            total.merge(report);
            let found = records::scan(&client, Some(collections::PREFIX)).await?;
            large.check(&found).with_context(context)?;
            check_ledger(&ledger, &records::scan(&client, Some(LEDGER)).await?).with_context(context)?;
            if round == 0 {
                on_start();
            }
        }
        Ok(total)
    }

    async fn round(&self, client: &Client, round: u64, rng: &SeededRng) -> Result<LoadReport> {
        let recorder = Recorder::default();
        let start = UNIX_EPOCH.elapsed()?;
        let prefix = format!("round-{round:06}");
        let workload = Workload {
            members: &[0],
            clients: 2,
            ..Workload::mixed(&prefix)
        };
        let connect = |_| {
            anyhow::Ok(
                Client::new(self.endpoint, self.token)?
                    .without_sequences()
                    .with_retries(REQUEST_TIMEOUT),
            )
        };
        let mut load = Load::start_with(connect, &workload, rng, &recorder)?.with_delay_ms(DELAY_MS);
        let redis = RedisClients::join_at(&mut load, &[self.redis], self.token, rng)?;
        tokio::time::sleep(ROUND).await;
        redis.wait_for_each_action(&mut load).await?;
        load.wait_for(1).await?;
        load.stop().await?;
        let end = recorder.now();
        check_round(&recorder, end, &records::scan(client, Some(&prefix)).await?)?;
        Ok(LoadReport::of(&recorder.history(), start, end))
    }
}

/// Adds the records of a scan that began at `invoked` to the history, and verifies it.
fn check_round(recorder: &Recorder, invoked: u64, found: &[Record]) -> Result<()> {
    let text = |record: &Record| String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned();
    let values = found.iter().map(|record| (record.key.clone(), (text(record), record.revision)));
    history::record_reads(recorder, 0, invoked, &values.collect())?;
    recorder.history().verify().map_err(anyhow::Error::msg)
}

/// The client retries with an idempotency key, so the batch is applied exactly once.
async fn write_ledger(client: &Client, ledger: &mut Ledger, rng: &mut SeededRng) -> Result<()> {
    let mut changes = Ledger::new();
    for _ in 0..LEDGER_WRITES {
        let length = 1 + rng.index(LEDGER_VALUE_BYTES);
        changes.insert(format!("{LEDGER}{}", rng.below(LEDGER_KEYS)), rng.bytes(length));
    }
    let puts: Vec<_> = changes.iter().map(|(key, value)| Operation::put(key, value.clone())).collect();
    client.batch(&puts).await?;
    ledger.extend(changes);
    Ok(())
}

fn check_ledger(ledger: &Ledger, found: &[Record]) -> Result<()> {
    ensure!(
        found.len() == ledger.len(),
        "the ledger has {} records instead of {}",
        found.len(),
        ledger.len()
    );
    for ((key, value), record) in ledger.iter().zip(found) {
        let is_current = record.key == *key && record.value.as_deref() == Some(value.as_slice());
        ensure!(is_current, "expected the last value of {key}, and read {record:?}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kvfleet_faults::{
        history::{OpRecord, OpResult},
        linearizability::{Condition, Request},
    };
    use serde_json::json;

    use super::*;

    fn record(key: &str, value: &str) -> Record {
        let envelope = json!({
            "key": key, "kind": "string", "value": value, "revision": 9, "create_revision": 1, "created_at": "", "updated_at": "",
        });
        serde_json::from_str(&envelope.to_string()).unwrap()
    }

    /// Checks a round that writes 1, writes 2, reads `value`, and ends with the records `found`.
    fn check(value: u64, found: &[Record]) -> Result<()> {
        let recorder = Recorder::default();
        let put = |value| (Request::Put(value, Condition::None), OpResult::Written { revision: None });
        for (time, (request, result)) in (0..).zip([put(1), put(2), (Request::Get, OpResult::Found { value, revision: None })]) {
            recorder.add(OpRecord {
                client: 1,
                member: 0,
                key: "k".to_owned(),
                request,
                result,
                invoked: time,
                completed: time,
            });
        }
        check_round(&recorder, 3, found)
    }

    #[test]
    fn round_fails_on_a_stale_read_or_a_lost_write() {
        check(2, &[record("k", "2")]).unwrap();
        assert!(check(1, &[record("k", "2")]).is_err());
        assert!(check(2, &[record("k", "1")]).is_err());
        assert!(check(2, &[]).is_err());
    }

    #[test]
    fn ledger_fails_on_a_changed_missing_or_additional_record() {
        let ledger = Ledger::from([("a".to_owned(), b"new".to_vec())]);
        let current = record("a", "new");
        let other = record("b", "new");
        check_ledger(&ledger, std::slice::from_ref(&current)).unwrap();
        for found in [vec![record("a", "old")], vec![], vec![other.clone()], vec![current, other]] {
            assert!(check_ledger(&ledger, &found).is_err(), "{found:?}");
        }
    }
}
