//! Uses a list as a queue under random faults. Each pushed element must be popped once and in order, and no other element may appear.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use kvfleet_api::error::Outcome;
use kvfleet_client::data::{Client, End, ListOptions};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultSpec},
    harness,
    nemesis::Fault,
    rng::{self, SeededRng},
};
use kvfleet_harness::wait::Progress;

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
#[ignore = "slow"]
fn pushed_elements_are_popped_once_and_in_order() {
    let seed = rng::seed();
    println!("lists: KVFLEET_SEED={seed}");
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let mut rng = SeededRng::new(seed);
        let progress = Arc::new(Progress::default());
        let mut pushers = Vec::new();
        let mut poppers = Vec::new();
        for number in 0..PUSHERS {
            let client = cluster.client(number % cluster.size(), TIMEOUT)?;
            pushers.push(tokio::spawn(push(client, number, Arc::clone(&progress))));
        }
        for number in 0..POPPERS {
            let client = cluster.client(number % cluster.size(), TIMEOUT)?;
            poppers.push(tokio::spawn(pop(client, Arc::clone(&progress))));
        }
        for _ in 0..FAULTS {
            progress.wait_for(POPS_PER_FAULT).await?;
            Fault::random(&mut rng).inject(cluster, &mut rng).await?;
        }
        progress.stop();
        let mut pushed = Vec::new();
        for pusher in pushers {
            pushed.push(pusher.await?);
        }
        let mut all = Vec::new();
        let mut unknown = 0;
        for popper in poppers {
            let (elements, unknown_pops) = popper.await??;
            all.push(elements);
            unknown += unknown_pops;
        }
        cluster.wait_all_ready().await?;
        let rest = cluster
            .client(0, Duration::from_secs(10))?
            .get(QUEUE)
            .await?
            .context("the queue is missing")?;
        all.push(serde_json::from_slice(&rest.value)?);
        verify(&pushed, &all, unknown)?;
        let pushes = pushed.iter().map(Vec::len).sum::<usize>();
        let pops = all.iter().map(Vec::len).sum::<usize>();
        println!("{pushes} pushed, {pops} found, {unknown} pops with unknown outcome, {FAULTS} faults");
        Ok(())
    });
}

async fn push(client: Client, id: usize, progress: Arc<Progress>) -> Pushed {
    let mut pushed = Pushed::new();
    while progress.is_running() {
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
async fn pop(client: Client, progress: Arc<Progress>) -> Result<(Vec<String>, usize)> {
    let head = ListOptions {
        end: End::Head,
        ..ListOptions::default()
    };
    let mut popped = Vec::new();
    let mut unknown = 0;
    while progress.is_running() {
        match client.pop_with(QUEUE, 1, &head).await {
            Ok(list) if list.values.is_empty() => tokio::time::sleep(Duration::from_millis(2)).await,
            Ok(list) => {
                popped.extend(list.values);
                progress.record();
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
        let mut highest = BTreeMap::new();
        for element in elements {
            let acked = remaining.remove(element.as_str());
            let acked = acked.with_context(|| format!("{element} was popped twice, or was never pushed"))?;
            let (pusher, number) = element.split_once(' ').context("malformed element")?;
            let highest = highest.entry(pusher).or_insert(number);
            // A push that has timed out may be applied after later ones.
            ensure!(
                !acked || *highest <= number,
                "{element} was popped after {highest} of the same client"
            );
            *highest = number.max(highest);
        }
    }
    let lost = remaining.values().filter(|acked| **acked).count();
    ensure!(
        lost <= unknown,
        "{lost} acknowledged elements are missing, but only {unknown} pops have an unknown outcome"
    );
    Ok(())
}

#[test]
#[ignore = "slow"]
fn only_a_push_with_an_unknown_outcome_may_be_late() {
    let is_accepted = |acked: [bool; 3]| {
        let pushed = ["0 1", "0 2", "0 3"].map(String::from).into_iter().zip(acked).collect();
        verify(&[pushed], &[["0 3", "0 1", "0 2"].map(String::from).to_vec()], 0).is_ok()
    };
    assert!(is_accepted([false, false, true]));
    assert!(!is_accepted([true, false, false]));
    assert!(!is_accepted([false, true, true]));
}
