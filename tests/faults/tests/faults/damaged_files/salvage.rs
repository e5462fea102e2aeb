//! A sole voter that cannot rebuild its store stops, and the way to accept the loss that it names works.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use kvfleet_client::data::{ExportOptions, PutOptions};
use kvfleet_faults::{fault_cluster::TENANT, harness, rng::SeededRng};
use kvfleet_harness::{
    cluster::{Cluster, Port},
    wait::{self, TIMEOUT},
};
use serde_json::{Value, json};

use super::{
    Outcome,
    dataset::{self, Dataset, Readers, Records, TENANTS},
    fill_until_purged, small_volumes, wait_for_outcome, zero_a_page_of_the_journal,
};

#[test]
fn sole_voter_that_cannot_rebuild_stops_and_its_records_can_be_salvaged() {
    harness::on_cluster(small_volumes(1), async |cluster| {
        let mut dataset = Dataset::default();
        fill_until_purged(cluster, &mut dataset).await?;
        cluster.member(0).kill()?;
        let data = cluster.member(0).data.clone();
        zero_a_page_of_the_journal(&data)?;
        let journal = fs::read(data.join("sm/0/0.jnl"))?;

        let mut rng = SeededRng::new(0);
        let _readers = Readers::start(cluster, 0, &dataset, &rng)?;
        cluster.start_member(0)?;
        assert_eq!(wait_for_outcome(cluster, 0, &dataset).await?, Outcome::Quarantined);
        let command = format!("kvnode salvage --data-dir {} --tenant NAME", data.display());
        assert!(cluster.member(0).log().contains(&command), "{}", cluster.member(0).log());
        let exports = [salvage(cluster, TENANTS[0])?.lines, salvage(cluster, TENANTS[1])?.lines];
        assert!(fs::read(data.join("sm/0/0.jnl"))? == journal, "the damaged journal has changed");
        cluster.restart_all()?;
        assert_eq!(wait_for_outcome(cluster, 0, &dataset).await?, Outcome::Quarantined);

        start_empty(cluster)?;
        for (index, lines) in exports.into_iter().enumerate() {
            let salvaged = records(&lines)?;
            let current = salvaged
                .iter()
                .filter(|(key, value)| dataset.records[index].get(*key) == Some(value));
            let current = current.count();
            println!("{current} of {} salvaged records are current", salvaged.len());
            // The damage spans at most two commits, of about 100 ms each. How many writes they hold depends on the machine.
            assert!(current > dataset.records[index].len() / 3);
            import(cluster, TENANTS[index], lines).await?;
            dataset.records[index] = Arc::new(salvaged);
        }
        dataset.write(cluster, 0, 100, &mut rng).await?;
        dataset.verify(cluster, 0).await
    });
}

#[test]
#[ignore = "slow"]
fn salvage_skips_only_an_unreadable_block_and_keeps_a_large_collection() {
    harness::run_shared(async {
        let mut cluster = Cluster::builder(1).tenants(&dataset::both_tenants()).start()?;
        let elements: Vec<_> = (0..9_000).map(|number| format!("{number:01000}")).collect();
        let list = json!({"key": "a-list", "kind": "list", "value": elements});
        let keys: Vec<_> = (0..20_000).map(|number| format!("key-{number:05}")).collect();
        let lines = keys
            .iter()
            .map(|key| format!("{}\n", json!({"key": key, "value": key.repeat(100)})));
        import(&cluster, TENANT, lines.collect()).await?;
        wait::until(TIMEOUT, async || import(&cluster, TENANT, format!("{list}\n")).await).await?;
        let other = dataset::client(&cluster, TENANTS[1], 0)?;
        other.put("of-another-tenant", "value", &PutOptions::default()).await?;
        assert!(salvage(&cluster, TENANT).is_err(), "the store is in use");
        let tables = cluster.member(0).data.join("sm/0/keyspaces/4/tables");
        wait::until(TIMEOUT, async || table_with(&tables, b"key-05000key-05000")).await?;
        cluster.member(0).terminate()?;

        let (table, offset) = table_with(&tables, b"key-05000key-05000")?;
        File::options().write(true).open(table)?.write_all_at(b"damage", offset)?;
        let salvaged = salvage(&cluster, TENANT)?;
        assert!(
            salvaged.report.contains("skipped the keys between \"key-049"),
            "{}",
            salvaged.report
        );
        start_empty(&mut cluster)?;
        wait::until(TIMEOUT, async || import(&cluster, TENANT, salvaged.lines.clone()).await).await?;

        let mut found = BTreeMap::new();
        let mut export = dataset::client(&cluster, TENANT, 0)?.export_records(ExportOptions::default());
        while let Some(record) = export.next().await? {
            found.insert(record.key, record.value.context("no value")?);
        }
        assert!(serde_json::from_slice::<Value>(&found.remove("a-list").context("no list")?)? == list["value"]);
        assert!(found.iter().all(|(key, value)| *value == key.repeat(100)));
        let lost: Vec<_> = keys.iter().filter(|key| !found.contains_key(*key)).collect();
        assert!(lost.contains(&&keys[5_000]) && lost.len() < 10, "{lost:?}");
        assert_eq!(found.len() + lost.len(), keys.len());
        Ok(())
    });
}

/// Finds the table that has `text`, and its offset.
fn table_with(tables: &Path, text: &[u8]) -> Result<(PathBuf, u64)> {
    for entry in fs::read_dir(tables)? {
        let path = entry?.path();
        if let Some(offset) = fs::read(&path)?.windows(text.len()).position(|bytes| bytes == text) {
            return Ok((path, offset as u64));
        }
    }
    anyhow::bail!("no table has the record")
}

struct Salvaged {
    lines: String,
    report: String,
}

fn salvage(cluster: &Cluster, tenant: &str) -> Result<Salvaged> {
    let member = &cluster.members[0];
    let mut command = Command::new(&member.binary.path);
    let output = command
        .args(["salvage", "--tenant", tenant, "--data-dir"])
        .arg(&member.data)
        .output()?;
    let report = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{report}");
    ensure!(!member.data.join("salvage.tmp").exists(), "the copy is left");
    let lines = String::from_utf8(output.stdout)?;
    Ok(Salvaged { lines, report })
}

fn records(lines: &str) -> Result<Records> {
    let mut records = Records::new();
    for line in lines.lines() {
        let line: Value = serde_json::from_str(line)?;
        if let (Some(key), Some(value)) = (line["key"].as_str(), line["value"].as_str()) {
            records.insert(key.to_owned(), value.to_owned());
        }
    }
    Ok(records)
}

/// Starts a new group with an empty directory.
fn start_empty(cluster: &mut Cluster) -> Result<()> {
    let member = cluster.member(0);
    if member.process.is_some() {
        member.kill()?;
    }
    member.data.set_extension("new");
    cluster.start_member(0)?;
    cluster.member(0).wait_ready()
}

async fn import(cluster: &Cluster, tenant: &str, lines: String) -> Result<()> {
    let url = format!("http://{}/api/v1/tenants/{tenant}/import", cluster.address(0, Port::Data));
    let http = reqwest::Client::builder().tls_backend_preconfigured(kvfleet_client::without_trust()?);
    let request = http.no_proxy().build()?.post(url).bearer_auth(cluster.group.token(tenant)?);
    let response = request.header("content-type", "application/x-ndjson").body(lines).send().await?;
    ensure!(response.status().is_success(), "{}", response.text().await?);
    Ok(())
}
