//! One who follows the changes while members die and connections break: each acknowledged write comes once, in the order of revisions,
//! whichever member is asked.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_api::Code;
use kvfleet_client::data::{Change, Changes, ChangesOptions, Client, Error, PutOptions};
use kvfleet_proof::{
    fleet::{Disks, FleetSpec},
    harness,
    nemesis::Fault,
    rng::{self, SeededRng},
};

const WRITERS: usize = 6;
const FAULTS: usize = 12;
/// Writes that are acknowledged between two faults.
const ACKS_PER_FAULT: usize = 200;
const TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long one member may have no news before another one is asked.
const IDLE_TIMEOUT: Duration = Duration::from_millis(700);
/// Changes that are taken from one member before another one is asked.
const CHANGES_PER_MEMBER: usize = 150;

/// covers row 101
#[test]
fn every_acknowledged_write_is_in_the_feed_once_and_in_order() {
    let seed = rng::seed();
    println!("feed: KVFLEET_SEED={seed}");
    harness::on_fleet(FleetSpec::three(Disks::Shared), async |fleet| {
        let mut rng = SeededRng::new(seed);
        let stop = Arc::new(AtomicBool::new(false));
        let (acknowledged, mut acks) = tokio::sync::mpsc::unbounded_channel();
        let mut writers = Vec::new();
        for number in 0..WRITERS {
            let client = fleet.client(number % fleet.size(), TIMEOUT)?;
            writers.push(tokio::spawn(write(client, number, Arc::clone(&stop), acknowledged.clone())));
        }
        drop(acknowledged);
        let members = (0..fleet.size())
            .map(|number| fleet.client(number, TIMEOUT))
            .collect::<Result<Vec<_>>>()?;
        let (last, until) = tokio::sync::watch::channel(None);
        let following = tokio::spawn(follow(members, until));
        for round in 0..FAULTS {
            for _ in 0..ACKS_PER_FAULT {
                let write = tokio::time::timeout(Duration::from_secs(60), acks.recv()).await;
                write
                    .context("no write was acknowledged for a minute")?
                    .context("all writers have ended")?;
            }
            // The leader's death is what must not be missed.
            let fault = if round % 3 == 0 {
                Fault::KillLeader
            } else {
                Fault::random(&mut rng)
            };
            fault.inject(fleet, &mut rng).await?;
        }
        stop.store(true, Ordering::Relaxed);
        let mut written = BTreeMap::new();
        for writer in writers {
            written.extend(writer.await??);
        }
        fleet.wait_all_ready().await?;
        last.send_replace(written.values().max().copied());
        let received = tokio::time::timeout(Duration::from_secs(60), following).await;
        let received = received.context("the feed does not reach the last write")???;
        verify(&written, &received)?;
        println!("{} acknowledged writes, {} changes, {FAULTS} faults", written.len(), received.len());
        Ok(())
    });
}

/// A member that was replaced has no changes from before: it gets them from the others.
#[test]
fn member_without_history_serves_changes_from_its_peers() {
    const WRITES: usize = 300;
    harness::on_fleet(FleetSpec::three(Disks::Shared), async |fleet| {
        let writer = fleet.client(0, TIMEOUT)?;
        let mut written = BTreeMap::new();
        for count in 0..WRITES {
            let key = format!("0/{count}");
            let put = writer.put(&key, key.clone(), &PutOptions::default()).await?;
            written.insert(key, put.revision);
        }
        fleet.member(2).terminate()?;
        std::fs::remove_dir_all(fleet.member(2).data.join("history"))?;
        fleet.start_member(2)?;
        fleet.wait_all_ready().await?;
        let mut changes = fleet.client(2, TIMEOUT)?.changes(ChangesOptions {
            since: Some(0),
            ..ChangesOptions::default()
        });
        let mut received = Vec::new();
        while received.len() < WRITES {
            let change = tokio::time::timeout(Duration::from_secs(30), changes.next()).await;
            received.push(change.context("the feed stands still")??);
        }
        verify(&written, &received)
    });
}

/// Writes keys that no other client writes, each once. Answers those that were acknowledged, with their revisions.
async fn write(
    client: Client,
    number: usize,
    stop: Arc<AtomicBool>,
    acknowledged: tokio::sync::mpsc::UnboundedSender<()>,
) -> Result<BTreeMap<String, u64>> {
    let mut written = BTreeMap::new();
    for count in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("{number}/{count}");
        match client.put(&key, key.clone(), &PutOptions::default()).await {
            Ok(put) => {
                written.insert(key, put.revision);
                let _ = acknowledged.send(());
            }
            // It may be in the feed, or not. A refused connection must not become a busy loop.
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
    Ok(written)
}

/// Follows the changes from the first one on, at one member after the other, until it has come to the last revision.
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

/// Takes changes as long as they come, up to a limit.
async fn receive(changes: &mut Changes, received: &mut Vec<Change>) -> Result<()> {
    for _ in 0..CHANGES_PER_MEMBER {
        match tokio::time::timeout(IDLE_TIMEOUT, changes.next()).await {
            Ok(Ok(change)) => received.push(change),
            // A member that has just come, or come back from far behind, does not have what was before.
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
            "out of order, or twice: {before:?}, then {after:?}"
        );
    }
    let mut found = BTreeMap::new();
    for change in received {
        let item = change.item.as_ref().context("a put has its record")?;
        ensure!(item.value.as_deref() == Some(change.key.as_bytes()), "another value: {change:?}");
        ensure!(
            found.insert(&change.key, change.revision).is_none(),
            "written once, told twice: {change:?}"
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
