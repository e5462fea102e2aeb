//! Steps one member's clock under load. For any member, step and group size, no record expires early and new records still expire on time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvfleet_client::data::{Client, Consistency, GetOptions, PutOptions};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec},
    harness,
    history::{Load, Recorder, Workload},
    rng::{self, SeededRng},
    time_limit,
};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const SHORT_TTL: Duration = Duration::from_secs(2);
/// Slightly below the TTL: the shard's time may run 1% fast, and has millisecond resolution.
const MIN_LIFETIME: Duration = Duration::from_millis(1_950);
/// Measured from the acknowledgement of the put to the start of a read that finds the record. The shard's time may run 10% slow.
const MAX_LIFETIME: Duration = Duration::from_secs(6);
/// Benchmark limit for a leader with a wrong clock to transfer leadership, which it starts after 3 s.
const TRANSFER_LIMIT: Duration = Duration::from_secs(15);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
}

#[test]
fn clock_step_does_not_affect_expiry_with_three_members() {
    let steps = [
        (Role::Leader, 2 * HOUR_MS),
        (Role::Leader, -DAY_MS),
        (Role::Follower, DAY_MS),
        (Role::Follower, -10_000),
    ];
    run_steps(3, 3, &steps);
}

#[test]
#[ignore = "slow"]
fn clock_step_does_not_affect_expiry_with_two_of_three_members() {
    run_steps(3, 2, &[(Role::Leader, DAY_MS), (Role::Leader, -DAY_MS)]);
}

#[test]
fn clock_step_does_not_affect_expiry_with_one_member() {
    run_steps(1, 1, &[(Role::Leader, 2 * HOUR_MS), (Role::Leader, -DAY_MS)]);
}

fn run_steps(members: usize, running: usize, steps: &[(Role, i64)]) {
    let spec = FaultSpec {
        members,
        fake_clocks: true,
        ..FaultSpec::three(Disks::Shared)
    };
    harness::on_cluster(spec, async |cluster| step_clocks(cluster, running, steps).await);
}

async fn step_clocks(cluster: &mut FaultCluster, running: usize, steps: &[(Role, i64)]) -> Result<()> {
    let seed = rng::seed();
    let members = cluster.size();
    println!("{running} of {members} members, {} steps: KVFLEET_SEED={seed}", steps.len());
    // The remaining members stay down.
    for number in running..members {
        cluster.member(number).kill()?;
    }
    let clients = (0..running).map(|number| cluster.client(number, Duration::from_secs(5)));
    let clients = clients.collect::<Result<Vec<_>>>()?;
    let all: Vec<usize> = (0..running).collect();
    let recorder = Recorder::default();
    let workload = Workload {
        members: &all,
        clients: 3,
        ..Workload::mixed("clocks")
    };
    let mut load = Load::start(cluster, &workload, &SeededRng::new(seed), &recorder)?;
    load.wait_for(50).await?;
    for (number, (role, step)) in steps.iter().enumerate() {
        let leader = cluster.leader().await?;
        let skewed = match role {
            Role::Leader => leader,
            Role::Follower => (leader + 1) % running,
        };
        let long_key = format!("hour-{number}");
        put(&clients[leader], &long_key, Duration::from_secs(3_600)).await?;
        cluster.set_clock(skewed, *step)?;
        let lifetime = measure_lifetime(&clients, &format!("short-{number}")).await?;
        let label = format!("{running} of {members} members, {role:?} clock stepped by {step} ms: lifetime of a record of {SHORT_TTL:?}");
        time_limit::check(&label, lifetime, MAX_LIFETIME);
        assert_present(&clients, &long_key).await?;
        if running == 3 && number == 0 {
            let started = Instant::now();
            cluster.wait_for_new_leader(leader, TRANSFER_TIMEOUT).await?;
            time_limit::check("leadership transfer after a clock step", started.elapsed(), TRANSFER_LIMIT);
            assert_present(&clients, &long_key).await?;
        }
        cluster.set_clock(skewed, 0)?;
        load.wait_for(50).await?;
        assert_present(&clients, &long_key).await?;
        put(&clients[skewed], &long_key, Duration::ZERO).await?;
    }
    load.stop().await?;
    (0..running).try_for_each(|number| cluster.member(number).ensure_running())?;
    (running..members).try_for_each(|number| cluster.start_member(number))?;
    let label = format!("{running} of {members} members whose clocks were stepped");
    harness::verify(cluster, "clocks", &recorder, &label).await;
    Ok(())
}

async fn put(client: &Client, key: &str, ttl: Duration) -> Result<()> {
    let options = PutOptions {
        ttl: Some(ttl),
        ..PutOptions::default()
    };
    client.put(key, "v", &options).await.with_context(|| key.to_owned())?;
    Ok(())
}

/// Checks that every member returns the record, for both linearizable and local reads.
async fn assert_present(clients: &[Client], key: &str) -> Result<()> {
    for (number, client) in clients.iter().enumerate() {
        for consistency in [Consistency::Linearizable, Consistency::Any] {
            let options = GetOptions {
                consistency,
                ..GetOptions::default()
            };
            let found = client.get_with(key, &options).await?;
            ensure!(found.is_some(), "{key} expired too early on member {number}: {consistency:?}");
        }
    }
    Ok(())
}

/// Writes a record with [`SHORT_TTL`], and returns the time until it has expired on all members.
async fn measure_lifetime(clients: &[Client], key: &str) -> Result<Duration> {
    let sent = Instant::now();
    put(&clients[0], key, SHORT_TTL).await?;
    let acknowledged = Instant::now();
    loop {
        // A hit proves that the record existed when the read was sent. A miss proves that it had expired when the response arrived.
        let mut expired = 0;
        let before = acknowledged.elapsed();
        for client in clients {
            expired += usize::from(client.get(key).await?.is_none());
        }
        let lifetime = sent.elapsed();
        ensure!(expired == 0 || lifetime >= MIN_LIFETIME, "{key} expired after only {lifetime:?}");
        if expired == clients.len() {
            return Ok(lifetime);
        }
        ensure!(before < MAX_LIFETIME, "{key} has not expired after {before:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
