//! Follows the change feed under random faults, switching between members. Each acknowledged write must be delivered once, in revision
//! order.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_api::Code;
use kvfleet_client::data::{Change, Changes, ChangesOptions, Client, Error, PutOptions};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultSpec},
    harness,
    nemesis::Fault,
    rng::{self, SeededRng},
};
use kvfleet_harness::{
    cases,
    wait::{self, Progress},
};

const WRITERS: usize = 6;
/// Acknowledged writes between two faults.
const ACKS_PER_FAULT: usize = 200;
/// Request timeout of the clients that run during faults.
const TIMEOUT: Duration = Duration::from_millis(1_500);
/// Time without a change after which the reader switches to the next member.
const IDLE_TIMEOUT: Duration = Duration::from_millis(700);
/// Number of changes after which the reader switches to the next member.
const CHANGES_PER_MEMBER: usize = 150;

#[test]
fn every_acknowledged_write_is_in_the_feed_once_and_in_order() {
    let seed = rng::seed();
    println!("feed: KVFLEET_SEED={seed}");
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let mut rng = SeededRng::new(seed);
        let progress = Arc::new(Progress::default());
        let mut writers = Vec::new();
        for number in 0..WRITERS {
            let client = cluster.client(number % cluster.size(), TIMEOUT)?;
            writers.push(tokio::spawn(write(client, number, Arc::clone(&progress))));
        }
        let (last, until) = tokio::sync::watch::channel(None);
        let following = tokio::spawn(follow(cluster.clients(TIMEOUT)?, until));
        let faults = cases::count(6, 12);
        for round in 0..faults {
            progress.wait_for(ACKS_PER_FAULT).await?;
            // Killing the leader is the most important case, so do not leave it to chance.
            let fault = if round % 3 == 0 {
                Fault::KillLeader
            } else {
                Fault::random(&mut rng)
            };
            fault.inject(cluster, &mut rng).await?;
        }
        progress.stop();
        let mut written = BTreeMap::new();
        for writer in writers {
            written.extend(writer.await??);
        }
        cluster.wait_all_ready().await?;
        last.send_replace(written.values().max().copied());
        let received = tokio::time::timeout(Duration::from_secs(60), following).await;
        let received = received.context("the feed did not reach the last write")???;
        verify(&written, &received)?;
        println!("{} acknowledged writes, {} changes, {faults} faults", written.len(), received.len());
        Ok(())
    });
}

/// A replaced member has no earlier history, and fetches it from the other members.
#[test]
fn member_without_history_serves_changes_from_its_peers() {
    const WRITES: usize = 300;
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let progress = Arc::new(Progress::default());
        let writer = tokio::spawn(write(cluster.client(0, wait::TIMEOUT)?, 0, Arc::clone(&progress)));
        progress.wait_for(WRITES).await?;
        progress.stop();
        let written = writer.await??;
        let last = written.values().max().copied();
        cluster.member(2).terminate()?;
        std::fs::remove_dir_all(cluster.member(2).data.join("history"))?;
        cluster.start_member(2)?;
        cluster.wait_all_ready().await?;
        let mut changes = cluster.client(2, wait::TIMEOUT)?.changes(ChangesOptions {
            since: Some(0),
            ..ChangesOptions::default()
        });
        let mut received: Vec<Change> = Vec::new();
        while received.last().map(|change| change.revision) < last {
            let change = tokio::time::timeout(Duration::from_secs(30), changes.next()).await;
            received.push(change.context("the feed stalled")??);
        }
        verify(&written, &received)
    });
}

/// Writes unique keys, each once. Returns the acknowledged keys with their revisions.
async fn write(client: Client, number: usize, progress: Arc<Progress>) -> Result<BTreeMap<String, u64>> {
    let mut written = BTreeMap::new();
    for count in (0..).take_while(|_| progress.is_running()) {
        let key = format!("{number}/{count}");
        match client.put(&key, key.clone(), &PutOptions::default()).await {
            Ok(put) => {
                written.insert(key, put.revision);
                progress.record();
            }
            // The write may or may not appear in the feed. Back off, so that refused connections do not cause a busy loop.
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
    Ok(written)
}

/// Follows the feed from the start, rotating through the members, until it reaches the revision in `until`.
async fn follow(members: Vec<Client>, mut until: tokio::sync::watch::Receiver<Option<u64>>) -> Result<Vec<Change>> {
    let mut received = Vec::new();
    let mut since = Some(0);
    for member in (0..members.len()).cycle() {
        let client = members.get(member).context("a member")?;
        let mut changes = client.changes(ChangesOptions {
            since,
            ..ChangesOptions::default()
        });
        receive(&mut changes, &mut received).await?;
        since = changes.revision();
        let last = *until.borrow_and_update();
        if last.is_some_and(|last| since >= Some(last)) {
            break;
        }
    }
    Ok(received)
}

/// Receives up to `CHANGES_PER_MEMBER` changes, or until the feed is idle.
async fn receive(changes: &mut Changes, received: &mut Vec<Change>) -> Result<()> {
    for _ in 0..CHANGES_PER_MEMBER {
        match tokio::time::timeout(IDLE_TIMEOUT, changes.next()).await {
            Ok(Ok(change)) => received.push(change),
            // A member that is new, or that was far behind, lacks the earlier history.
            Ok(Err(Error::Refused(problem))) if problem.code == Code::RevisionCompacted => break,
            Ok(Err(error)) => bail!("the feed ended: {error}"),
            Err(_) => break,
        }
    }
    Ok(())
}

fn verify(written: &BTreeMap<String, u64>, received: &[Change]) -> Result<()> {
    for pair in received.windows(2) {
        let [before, after] = pair else { continue };
        ensure!(
            before.revision < after.revision,
            "out of order or duplicated: {before:?}, then {after:?}"
        );
    }
    let mut found = BTreeMap::new();
    for change in received {
        let item = change.item.as_ref().context("a put has no record")?;
        ensure!(item.value.as_deref() == Some(change.key.as_bytes()), "wrong value: {change:?}");
        ensure!(
            found.insert(&change.key, change.revision).is_none(),
            "written once, delivered twice: {change:?}"
        );
    }
    for (key, revision) in written {
        ensure!(
            found.get(key) == Some(revision),
            "{key} was acknowledged with revision {revision}, and the feed has {:?}",
            found.get(key)
        );
    }
    Ok(())
}
