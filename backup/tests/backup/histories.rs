//! Random histories of writes, one per tenant, while the agent and members are killed and a member's history is lost. Every recovery point
//! must equal the tenant's export after the last write before it. `KVFLEET_SEED` selects other histories.

use std::collections::BTreeMap;

use fastrand::Rng;
use futures::{StreamExt, stream};
use kvfleet_api::backup::AgentStatus;
use kvfleet_backup::{
    catalog::Chain,
    merge::{Keep, MergeOptions, MergePlan, Merger, Source, TempSpace, Tombstones},
    repository::keys::Identities,
};
use kvfleet_harness::cases;
use kvfleet_identity::Role;
use reqwest::Method;
use serde_json::{Value, json};

use crate::harness::{Backup, Cluster, Kvbackup, Records, Rest, parse_records};

const ROUNDS: usize = 6;
const WRITES_PER_ROUND: usize = 5;
const CONCURRENT_TENANTS: usize = 8;

struct History {
    name: String,
    rest: Rest,
    rng: Rng,
    /// The tenant's records from each revision on.
    states: BTreeMap<u64, Records>,
    /// The timestamps of the deleted keys that begin with `t`.
    tombstones: BTreeMap<String, u64>,
    timestamp: u64,
}

impl History {
    fn key(&mut self) -> String {
        format!("{}{}", self.rng.choice(['a', 'b']).unwrap(), self.rng.u8(..4))
    }

    fn text(&mut self) -> String {
        let length = self.rng.choice([0, 3, 40, 1_500]).unwrap();
        (0..length)
            .map(|_| self.rng.choice(['x', 'é', '"', '\n', '\u{2028}', '\u{1}']).unwrap())
            .collect()
    }

    fn operation(&mut self) -> Value {
        let key = self.key();
        match self.rng.u8(..8) {
            0 => json!({"op": "put", "key": key, "value": self.text()}),
            1 => json!({"op": "put", "key": key, "value": {"n": self.rng.u32(..)}, "ttl": "1h", "meta": {"m": "1"}}),
            2 => json!({"op": "update", "key": key, "meta": {"n": self.rng.u8(..).to_string()}}),
            3 => json!({"op": "add", "key": format!("{key}-counter"), "add": self.rng.i8(..)}),
            4 | 5 => json!({"op": "push", "key": format!("{}-list", &key[..1]), "values": [self.text(), self.text()]}),
            6 => json!({"op": "pop", "key": format!("{}-list", &key[..1]), "end": "head"}),
            _ => json!({"op": "delete", "key": key}),
        }
    }

    async fn write(&mut self) {
        let key = self.key();
        let timed_key = format!("t{}", self.rng.u8(..3));
        self.timestamp += 1;
        let timed = format!("keys/{timed_key}?timestamp={}", self.timestamp);
        let rest = self.rest.clone();
        let reply = match self.rng.u8(..12) {
            0 => {
                let value: Vec<u8> = (0..self.rng.usize(1..2_000)).map(|_| self.rng.u8(..)).collect();
                rest.send(Method::PUT, &format!("keys/{key}"), "image/png", &value).await
            }
            1 => {
                rest.send(Method::PUT, &format!("keys/{key}"), "application/json", b" {\"n\":\n1.10} ")
                    .await
            }
            2 => rest.send(Method::DELETE, &format!("keys?prefix={}", &key[..1]), "", b"").await,
            3 => {
                self.tombstones.remove(&timed_key);
                rest.send(Method::PUT, &timed, "text/plain", b"timed").await
            }
            4 => {
                self.tombstones.insert(timed_key, self.timestamp);
                rest.send(Method::DELETE, &timed, "", b"").await
            }
            _ => {
                let operations: Vec<_> = (0..self.rng.usize(1..5)).map(|_| self.operation()).collect();
                rest.json(Method::POST, "batch", json!({"atomic": false, "ops": operations})).await
            }
        };
        assert!(reply.status < 300, "{}", reply.body);
        let state = rest.export().await;
        if self.states.values().next_back() != Some(&state) {
            self.states.insert(reply.revision.expect(&reply.body), state);
        }
    }
}

/// Returns the entries of each chain.
async fn merge(source: &Source, chains: &[Chain<'_>]) -> Vec<String> {
    let mut plan = MergePlan::default();
    let ids: Vec<_> = chains.iter().map(|chain| plan.add(chain, Keep::Entries)).collect();
    let merger = Merger::read(source, plan, &TempSpace::new(None).unwrap()).await.unwrap();
    let expiry_ms = 0;
    let tombstones = Tombstones::Include;
    let mut states = Vec::new();
    for id in ids {
        let mut stream = merger.stream(id, MergeOptions { expiry_ms, tombstones }).unwrap();
        let mut lines = Vec::new();
        while let Some(batch) = stream.next_batch().await {
            lines.extend(batch.lines);
        }
        stream.finish().await.unwrap();
        states.push(String::from_utf8(lines).unwrap());
    }
    states
}

fn tombstones(lines: &str) -> BTreeMap<String, u64> {
    let entries = lines
        .split_terminator('\n')
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let tombstone = |entry: Value| Some((entry["key"].as_str()?.to_owned(), entry["tombstone"]["timestampMs"].as_u64()?));
    entries.filter_map(tombstone).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_recovery_point_equals_the_tenant_at_its_revision() {
    let count: u64 = cases::count(4, 16);
    let seed = cases::seed().unwrap_or(1);
    // The test kills the leader, so it waits for an election.
    let mut cluster = Cluster::start_with(1, 3, &["--election-timeout=3s"]).await;
    let mut histories = Vec::new();
    for number in 0..count {
        let name = format!("t{number}");
        cluster.create_tenant(0, &name).await;
        histories.push(History {
            rest: Rest::new(&cluster, 0, &name).await,
            name,
            rng: Rng::with_seed(seed * 1_000_000 + number),
            states: BTreeMap::from([(0, Records::new())]),
            tombstones: BTreeMap::new(),
            timestamp: 0,
        });
    }
    let directory = cluster.path("repository");
    let flags = cluster.flags(Role::Backup);
    let run = || Kvbackup::new("run").repository(&directory).args(&flags).arg("--interval=1s");
    let mut agent = Some(run().spawn());
    for round in 0..ROUNDS {
        // An even round has an agent. An odd one has none, and is followed by a fault.
        let writes = stream::iter(&mut histories).for_each_concurrent(CONCURRENT_TENANTS, async |history| {
            for _ in 0..WRITES_PER_ROUND {
                history.write().await;
            }
        });
        writes.await;
        if let Some(agent) = agent.take() {
            agent
                .wait_for(|status: &AgentStatus| status.tenants == count && status.tenants_without_point == 0)
                .await;
            continue;
        }
        let victims = if round == 3 { 0..3 } else { 1..2 };
        for member in victims {
            cluster.member(member).kill().unwrap();
            std::fs::remove_dir_all(cluster.members[member].data.join("history")).unwrap();
            cluster.start_member(member).unwrap();
        }
        agent = Some(run().spawn());
        cluster.wait_until_ready().await;
    }
    // Overlaps with the running agent.
    run().arg("--once").succeed().await;
    drop(agent);

    let Backup { repository, catalog } = Backup::load(&directory).await.unwrap();
    let source = Source::new(repository, Identities::default());
    let mut points = 0;
    for group in histories.chunks(50) {
        let mut chains = Vec::new();
        for history in group {
            for stored in catalog.histories(&history.name) {
                chains.extend(stored.points().into_iter().filter_map(|point| stored.chain(point).unwrap()));
            }
        }
        for (chain, lines) in chains.iter().zip(merge(&source, &chains).await) {
            let history = group.iter().find(|history| history.name == chain.tenant.name).unwrap();
            let revision = chain.point.id.to.revision;
            let (_, expected) = history.states.range(..=revision).next_back().unwrap();
            assert_eq!(
                parse_records(&lines),
                *expected,
                "{} at revision {revision}, seed {seed}",
                history.name
            );
        }
        points += chains.len();

        let newest: Vec<_> = group.iter().map(|history| catalog.select(&history.name, None).unwrap()).collect();
        for (history, lines) in group.iter().zip(merge(&source, &newest).await) {
            assert_eq!(
                Some(&parse_records(&lines)),
                history.states.values().next_back(),
                "{}",
                history.name
            );
            assert_eq!(tombstones(&lines), history.tombstones, "{}", history.name);
        }
    }
    println!("{points} recovery points of {count} histories");
    assert!(points as u64 >= 2 * count);

    let target = Cluster::start(2, 1).await;
    let restore = Kvbackup::new("restore").repository(&directory).args(target.flags(Role::Transfer));
    restore.succeed().await;
    let on_first = target.tenant_names().await;
    for history in &histories {
        let shard = u32::from(!on_first.contains(&history.name));
        target.create_tenant(shard, &history.name).await;
        let rest = Rest::new(&target, shard, &history.name).await;
        assert_eq!(Some(&rest.export().await), history.states.values().next_back(), "{}", history.name);
        for key in history.tombstones.keys() {
            let stale = rest
                .send(Method::PUT, &format!("keys/{key}?timestamp=0"), "text/plain", b"old")
                .await;
            assert_eq!(stale.status, 409, "{}: {}", history.name, stale.body);
        }
    }
}
