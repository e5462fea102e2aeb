//! Uses a list as a queue under random faults. Each pushed element must be popped once and in order, and no other element may appear.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use kvfleet_api::error::Outcome;
use kvfleet_client::data::{Client, End, ListOptions};
use kvfleet_proof::{
    fleet::{Disks, FleetSpec},
    harness,
    nemesis::Fault,
    rng::{self, SeededRng},
};

const PUSHERS: usize = 8;
const POPPERS: usize = 8;
const FAULTS: usize = 8;
/// Successful pops between two faults.
const POPS_PER_FAULT: usize = 200;
const TIMEOUT: Duration = Duration::from_millis(1_500);
const QUEUE: &str = "queue";

/// The elements that one client pushed, in order, and whether each was acknowledged.
type Pushed = Vec<(String, bool)>;

#[test]
fn pushed_elements_are_popped_once_and_in_order() {
    let seed = rng::seed();
    println!("lists: KVFLEET_SEED={seed}");
    harness::on_fleet(FleetSpec::three(Disks::Shared), async |fleet| {
        let mut rng = SeededRng::new(seed);
        let client = fleet.client(0, TIMEOUT)?;
        // A new group supports lists only after it has raised its feature level.
        let created = async {
            while client.push(QUEUE, &[]).await.is_err() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), created)
            .await
            .context("the queue was not created within a minute")?;
        let (pushing, popping) = (Arc::new(AtomicBool::new(true)), Arc::new(AtomicBool::new(true)));
        let (progress, mut popped) = tokio::sync::mpsc::unbounded_channel();
        let (mut pushers, mut poppers) = (Vec::new(), Vec::new());
        for number in 0..PUSHERS {
            let client = fleet.client(number % fleet.size(), TIMEOUT)?;
            pushers.push(tokio::spawn(push(client, number, Arc::clone(&pushing))));
        }
        for number in 0..POPPERS {
            let client = fleet.client(number % fleet.size(), TIMEOUT)?;
            poppers.push(tokio::spawn(pop(client, Arc::clone(&popping), progress.clone())));
        }
        drop(progress);
        for _ in 0..FAULTS {
            for _ in 0..POPS_PER_FAULT {
                let element = tokio::time::timeout(Duration::from_secs(60), popped.recv()).await;
                element
                    .context("no element was popped for a minute")?
                    .context("all clients have stopped")?;
            }
            Fault::random(&mut rng).inject(fleet, &mut rng).await?;
        }
        pushing.store(false, Ordering::Relaxed);
        let mut pushed = Vec::new();
        for pusher in pushers {
            pushed.push(pusher.await?);
        }
        popping.store(false, Ordering::Relaxed);
        let (mut all, mut unknown) = (Vec::new(), 0);
        for popper in poppers {
            let (elements, unknown_pops) = popper.await??;
            all.push(elements);
            unknown += unknown_pops;
        }
        fleet.wait_all_ready().await?;
        let rest = fleet
            .client(0, Duration::from_secs(10))?
            .get(QUEUE)
            .await?
            .context("the queue is missing")?;
        all.push(serde_json::from_slice(&rest.value)?);
        verify(&pushed, &all, unknown)?;
        let (pushes, pops) = (pushed.iter().map(Vec::len).sum::<usize>(), all.iter().map(Vec::len).sum::<usize>());
        println!("{pushes} pushed, {pops} found, {unknown} pops with unknown outcome, {FAULTS} faults");
        Ok(())
    });
}

async fn push(client: Client, id: usize, running: Arc<AtomicBool>) -> Pushed {
    let mut pushed = Pushed::new();
    while running.load(Ordering::Relaxed) {
        let element = format!("{id} {:08}", pushed.len());
        let outcome = client.push(QUEUE, &[&element]).await;
        match outcome {
            Ok(_) => pushed.push((element, true)),
            Err(error) => {
                if error.outcome() != Outcome::NotApplied {
                    pushed.push((element, false));
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
    pushed
}

/// Returns the popped elements, and the number of pops with an unknown outcome. Each of those may have removed one element.
async fn pop(client: Client, running: Arc<AtomicBool>, progress: tokio::sync::mpsc::UnboundedSender<()>) -> Result<(Vec<String>, usize)> {
    let head = ListOptions {
        end: End::Head,
        ..ListOptions::default()
    };
    let (mut popped, mut unknown) = (Vec::new(), 0);
    while running.load(Ordering::Relaxed) {
        match client.pop_with(QUEUE, 1, &head).await {
            Ok(list) if list.values.is_empty() => tokio::time::sleep(Duration::from_millis(2)).await,
            Ok(list) => {
                popped.extend(list.values);
                let _ = progress.send(());
            }
            Err(error) => {
                unknown += usize::from(error.outcome() != Outcome::NotApplied);
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
    Ok((popped, unknown))
}

/// `found` contains the elements of each popper in order, followed by those left in the queue.
fn verify(pushed: &[Pushed], found: &[Vec<String>], unknown: usize) -> Result<()> {
    let mut remaining: BTreeMap<&str, bool> = pushed.iter().flatten().map(|(element, acked)| (element.as_str(), *acked)).collect();
    for elements in found {
        let mut last = BTreeMap::new();
        for element in elements {
            ensure!(
                remaining.remove(element.as_str()).is_some(),
                "{element} was popped twice, or was never pushed"
            );
            let (pusher, number) = element.split_once(' ').context("malformed element")?;
            let before = last.insert(pusher, number);
            ensure!(before < Some(number), "{element} was popped after {before:?} of the same client");
        }
    }
    let lost = remaining.values().filter(|acked| **acked).count();
    ensure!(
        lost <= unknown,
        "{lost} acknowledged elements are missing, but only {unknown} pops have an unknown outcome"
    );
    Ok(())
}
