//! One clock is stepped under load: whichever, however far, and however many members there are, no record ends before its time, and new ones
//! still end in time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvfleet_client::data::{Client, Consistency, GetOptions, PutOptions};
use kvfleet_proof::{
    dice::{self, Dice},
    fleet::{Disks, Fleet, Shape},
    history::{Load, Plan, Recorder},
    time_limit, verdict,
};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// How long a short-lived record lives …
const SHORT: Duration = Duration::from_secs(2);
/// … may live at least: time runs faster by a hundredth, and is told in milliseconds …
const EARLIEST: Duration = Duration::from_millis(1_950);
/// … and at most, from the acknowledgement of the put to the start of a read that finds it: time runs slower by a tenth.
const LATEST: Duration = Duration::from_secs(6);
/// Benchmark limit for a leader with a wrong clock to transfer leadership, which it starts after 3 s.
const TRANSFER_LIMIT: Duration = Duration::from_secs(15);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Whose {
    Leaders,
    Followers,
}

#[test]
fn no_clock_of_three_expires_anything_or_stops_time() {
    let steps = [
        (Whose::Leaders, 2 * HOUR_MS),
        (Whose::Leaders, -DAY_MS),
        (Whose::Followers, DAY_MS),
        (Whose::Followers, -10_000),
    ];
    stepped(3, 3, &steps);
}

#[test]
fn no_clock_of_two_that_are_left_of_three_expires_anything_or_stops_time() {
    stepped(3, 2, &[(Whose::Leaders, DAY_MS), (Whose::Leaders, -DAY_MS)]);
}

#[test]
fn the_clock_of_a_member_alone_expires_nothing_and_stops_no_time() {
    stepped(1, 1, &[(Whose::Leaders, 2 * HOUR_MS), (Whose::Leaders, -DAY_MS)]);
}

fn stepped(members: usize, running: usize, steps: &[(Whose, i64)]) {
    let shape = Shape {
        members,
        clocks: true,
        ..Shape::three(Disks::Shared)
    };
    verdict::on_fleet(shape, async |fleet| rounds(fleet, running, steps).await);
}

async fn rounds(fleet: &mut Fleet, running: usize, steps: &[(Whose, i64)]) -> Result<()> {
    let seed = dice::seed();
    let members = fleet.size();
    println!("{running} of {members} members, {} steps: KVFLEET_SEED={seed}", steps.len());
    // The last ones are away.
    for number in running..members {
        fleet.member(number).kill()?;
    }
    let clients = (0..running).map(|number| fleet.client(number, Duration::from_secs(5)));
    let clients = clients.collect::<Result<Vec<_>>>()?;
    let all: Vec<usize> = (0..running).collect();
    let recorder = Recorder::default();
    let plan = Plan {
        members: &all,
        clients: 3,
        ..Plan::mixed("clocks")
    };
    let mut load = Load::start(fleet, &plan, &Dice::new(seed), &recorder)?;
    load.more(50).await?;
    for (number, (whose, step)) in steps.iter().enumerate() {
        let leader = fleet.leader().await?;
        let wrong = match whose {
            Whose::Leaders => leader,
            Whose::Followers => (leader + 1) % running,
        };
        let long = format!("hour-{number}");
        put(&clients[leader], &long, Duration::from_secs(3_600)).await?;
        fleet.set_clock(wrong, *step)?;
        let lived = short_lived(&clients, &format!("short-{number}")).await?;
        let what = format!("{running} of {members} members, {whose:?} clock stepped by {step} ms: lifetime of a record of {SHORT:?}");
        time_limit::check(&what, lived, LATEST);
        present(&clients, &long).await?;
        if running == 3 && number == 0 {
            let started = Instant::now();
            fleet.another_leads(leader, TRANSFER_TIMEOUT).await?;
            time_limit::check("leadership transfer after a clock step", started.elapsed(), TRANSFER_LIMIT);
            present(&clients, &long).await?;
        }
        fleet.set_clock(wrong, 0)?;
        load.more(50).await?;
        present(&clients, &long).await?;
        put(&clients[wrong], &long, Duration::ZERO).await?;
    }
    load.stop().await?;
    (0..running).try_for_each(|number| fleet.member(number).runs())?;
    (running..members).try_for_each(|number| fleet.start_member(number))?;
    let what = format!("{running} of {members} members whose clocks were stepped");
    verdict::judge(fleet, "clocks", &recorder, &what).await;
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

/// Every member has the record, whether it asks the others or not.
async fn present(clients: &[Client], key: &str) -> Result<()> {
    for (number, client) in clients.iter().enumerate() {
        for consistency in [Consistency::Linearizable, Consistency::Any] {
            let options = GetOptions {
                consistency,
                ..GetOptions::default()
            };
            let found = client.get_with(key, &options).await?;
            ensure!(found.is_some(), "{key} is gone from member {number} too early: {consistency:?}");
        }
    }
    Ok(())
}

/// Puts a record that is to live for [`SHORT`], and says for how long some member had it.
async fn short_lived(clients: &[Client], key: &str) -> Result<Duration> {
    let asked = Instant::now();
    put(&clients[0], key, SHORT).await?;
    let acknowledged = Instant::now();
    loop {
        // When the question was asked, it was there; when the answer has come, it is gone.
        let mut gone = 0;
        let before = acknowledged.elapsed();
        for client in clients {
            gone += usize::from(client.get(key).await?.is_none());
        }
        let lived = asked.elapsed();
        ensure!(gone == 0 || lived >= EARLIEST, "{key} was gone after {lived:?}");
        if gone == clients.len() {
            return Ok(lived);
        }
        ensure!(before < LATEST, "{key} is still there after {before:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
