//! Starts a killed member with one damaged file, while clients already send it linearizable reads. A read may fail, but not be wrong.

mod dataset;
mod salvage;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::Path,
    process::Command,
};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_faults::{
    damage::Damage,
    fault_cluster::{Disks, FaultSpec},
    harness,
    rng::{self, SeededRng},
};
use kvfleet_harness::{
    cases,
    cluster::{Cluster, MemberMetrics, Port},
    wait::{self, TIMEOUT},
};

use self::dataset::{Dataset, Readers};

const JOURNAL: &str = "sm/#/#.jnl";
/// Their blocks are verified only when they are read, so a member that serves may still fail later.
const READ_ON_DEMAND: [&str; 2] = ["sm/#/keyspaces/#/tables/#", "sm/#/keyspaces/#/blobs/#"];

/// The reaction of a member to the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// It has returned all records.
    Served,
    /// It has rebuilt its store from its log, and returned all records.
    Rebuilt,
    /// It is ready, but cannot read some records.
    ReadFailed,
    Quarantined,
    Exited,
}

/// Keeps a scaled run of this test about as long as that of the others.
const MAX_ROUNDS: usize = 200;

/// The number of each outcome, by the kind of the damaged file.
type Outcomes = BTreeMap<String, BTreeMap<Outcome, u32>>;

#[test]
fn sole_voter_with_a_damaged_file_gives_no_wrong_answer() {
    run_rounds(1, MAX_ROUNDS.min(cases::count(14, 45)));
}

#[test]
fn one_of_three_members_with_a_damaged_file_gives_no_wrong_answer() {
    run_rounds(3, MAX_ROUNDS.min(cases::count(3, 30)));
}

/// On a small volume, a few megabytes make a member flush its keyspaces and purge its log.
fn small_volumes(members: usize) -> FaultSpec {
    FaultSpec {
        members,
        volume_bytes: 256 << 20,
        tenants: dataset::second_tenant(),
        arguments: vec!["--self-replace=true".to_owned()],
        ..FaultSpec::three(Disks::Volumes)
    }
}

fn run_rounds(members: usize, rounds: usize) {
    harness::on_cluster(small_volumes(members), async |cluster| {
        let mut dataset = Dataset::default();
        fill_until_purged(cluster, &mut dataset).await?;

        let mut outcomes = Outcomes::new();
        let mut answers = 0;
        for seed in rng::rounds("damaged file", rounds) {
            let mut rng = SeededRng::new(seed);
            let victim = rng.index(members);
            cluster.member(victim).kill()?;
            let data = cluster.member(victim).data.clone();
            let intact = cluster.path("intact");
            if members == 1 {
                copy(&data, &intact)?;
            }

            let kind = next_kind(&data, &outcomes, &mut rng)?;
            let damage = Damage::inject_into(&data, &kind, &mut rng)?;
            println!("  member {victim}: {}", damage.description);

            let readers = Readers::start(cluster, victim, &dataset, &rng)?;
            cluster.start_member(victim)?;
            let outcome = wait_for_outcome(cluster, victim, &dataset).await?;
            println!("  {outcome:?}");
            *outcomes.entry(kind.clone()).or_default().entry(outcome).or_default() += 1;
            if !matches!(outcome, Outcome::Served | Outcome::Rebuilt) || READ_ON_DEMAND.contains(&kind.as_str()) {
                recover(cluster, victim, outcome, &intact).await?;
                dataset.verify(cluster, victim).await?;
            }
            answers += readers.stop().await?;

            dataset.write(cluster, victim, 100, &mut rng).await?;
        }

        for member in 0..members {
            dataset.verify(cluster, member).await?;
        }
        println!("{rounds} starts with a damaged file, {answers} answers to concurrent reads, none wrong");
        outcomes.iter().for_each(|(kind, outcomes)| println!("  {kind}: {outcomes:?}"));
        Ok(())
    });
}

/// Picks a kind of file that has been damaged least often. The journal comes first, and has three turns for one of any other kind.
fn next_kind(data: &Path, outcomes: &Outcomes, rng: &mut SeededRng) -> Result<String> {
    let rank = |kind: &String| {
        let starts: u32 = outcomes.get(kind).map_or(0, |counts| counts.values().sum());
        if kind == JOURNAL { 2 * starts } else { 6 * starts + 1 }
    };
    let mut kinds = Damage::kinds(data)?;
    // A kill leaves temporary files with random names, which no member reads.
    kinds.retain(|kind| !kind.contains(".tmp"));
    let lowest = kinds.iter().map(rank).min();
    kinds.retain(|kind| Some(rank(kind)) == lowest);
    kinds.get(rng.index(kinds.len())).cloned().context("there is no file")
}

/// Writes until no member could rebuild its store from its log.
async fn fill_until_purged(cluster: &mut Cluster, dataset: &mut Dataset) -> Result<()> {
    let mut rng = SeededRng::new(0);
    dataset.write(cluster, 0, 8_000, &mut rng).await?;
    for member in 0..cluster.size() {
        wait::until(TIMEOUT, async || {
            dataset.write(cluster, member, 100, &mut rng).await?;
            ensure!(metrics(cluster, member).purged_index > 0, "the log is not purged");
            Ok(())
        })
        .await?;
        wait_for_flushed_applied_index(&cluster.member(member).data).await?;
    }
    Ok(())
}

/// Waits until the keyspace `meta` has a table, which a member writes soon after it has flushed another keyspace.
async fn wait_for_flushed_applied_index(data: &Path) -> Result<()> {
    wait::until(TIMEOUT, async || {
        let generation = fs::read_to_string(data.join("sm/CURRENT"))?;
        let mut tables = fs::read_dir(data.join(format!("sm/{generation}/keyspaces/1/tables")))?;
        tables.next().map(drop).context("`meta` has no table")
    })
    .await
}

fn metrics(cluster: &Cluster, member: usize) -> MemberMetrics {
    MemberMetrics::scrape(cluster.address(member, Port::Metrics)).unwrap_or_default()
}

async fn wait_for_outcome(cluster: &mut Cluster, victim: usize, dataset: &Dataset) -> Result<Outcome> {
    // The outer error means that there is no outcome yet.
    wait::until(TIMEOUT, async || {
        if cluster.member(victim).process()?.try_wait()?.is_some() {
            return Ok(Ok(Outcome::Exited));
        }
        let log = cluster.member(victim).log();
        if log.contains("the member is quarantined") {
            return Ok(Ok(Outcome::Quarantined));
        }

        ensure!(cluster.member(victim).is_ready(), "the member is not ready, quarantined or exited");
        match dataset.read_all(cluster, victim).await {
            Ok(compared) if log.contains("rebuilding the damaged state store") => Ok(compared.map(|()| Outcome::Rebuilt)),
            Ok(compared) => Ok(compared.map(|()| Outcome::Served)),
            Err(error) if dataset::is_internal(&error) => Ok(Ok(Outcome::ReadFailed)),
            Err(error) => Err(error),
        }
    })
    .await?
}

/// Does what the manual advises: restores a sole voter's directory, and lets any other member be replaced.
async fn recover(cluster: &mut Cluster, victim: usize, outcome: Outcome, intact: &Path) -> Result<()> {
    let data = cluster.member(victim).data.clone();
    if cluster.size() == 1 {
        cluster.member(victim).kill()?;
        copy(intact, &data)?;
        cluster.start_member(victim)?;
    } else if outcome != Outcome::Quarantined {
        cluster.member(victim).kill()?;
        fs::remove_dir_all(&data)?;
        cluster.start_member(victim)?;
    }

    // The next round may kill another member, which needs this one as a voter.
    wait::until(TIMEOUT, async || {
        ensure!(cluster.member(victim).is_ready(), "the member has not recovered");
        let identity = fs::read_to_string(data.join("identity.json"))?;
        ensure!(!identity.contains("replaces"), "the replacement is not complete");
        Ok(())
    })
    .await
}

/// Replaces the directory `to`.
fn copy(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    let status = Command::new("cp")
        .args(["--archive", "--sparse=always"])
        .arg(from)
        .arg(to)
        .status()?;
    ensure!(status.success(), "cp has failed");
    Ok(())
}

/// Overwrites 4 KiB at 30% of the first journal's batches with zeros.
fn zero_a_page_of_the_journal(data: &Path) -> Result<()> {
    let path = data.join("sm/0/0.jnl");
    let bytes = fs::read(&path)?;
    let Some(used_pages) = bytes.chunks(4_096).rposition(|page| page != [0; 4_096]) else {
        bail!("the journal is empty");
    };
    let file = File::options().write(true).open(path)?;
    Ok(file.write_all_at(&[0; 4_096], used_pages as u64 * 3 / 10 * 4_096)?)
}

/// The log has fewer entries and bytes than a member always keeps.
#[test]
fn damaged_journal_is_rebuilt_from_a_complete_log() {
    harness::run_shared(async {
        let mut cluster = Cluster::builder(1).tenants(&dataset::both_tenants()).start()?;
        let mut rng = SeededRng::new(0);
        let mut dataset = Dataset::default();
        dataset.write(&cluster, 0, 2_000, &mut rng).await?;
        dataset.write_large(&cluster, 0, 10, &mut rng).await?;
        wait_for_flushed_applied_index(&cluster.member(0).data).await?;
        cluster.member(0).kill()?;
        zero_a_page_of_the_journal(&cluster.member(0).data)?;

        let readers = Readers::start(&cluster, 0, &dataset, &rng)?;
        cluster.start_member(0)?;
        assert_eq!(wait_for_outcome(&mut cluster, 0, &dataset).await?, Outcome::Rebuilt);
        readers.stop().await?;

        dataset.write(&cluster, 0, 100, &mut rng).await?;
        cluster.restart_all()?;
        assert_eq!(wait_for_outcome(&mut cluster, 0, &dataset).await?, Outcome::Served);
        assert!(!cluster.member(0).data.join("sm/0").exists());
        Ok(())
    });
}
