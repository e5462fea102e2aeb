//! Tests of the Rust client's watch of one key.

use std::{fs, process::Command, time::Duration};

use anyhow::{Result, ensure};
use kvfleet_api::Code;
use kvfleet_client::data::{ChangesOptions, Error, KeyWatch, Patch, PutOptions};
use kvfleet_faults::harness;
use kvfleet_harness::wait;
use tokio::time::timeout;

use crate::runner::{Member, Route, TIMEOUT};

/// Returns the value of the next state, or `None` if the key is absent.
async fn next_value(watch: &mut KeyWatch) -> Result<Option<String>> {
    let state = timeout(TIMEOUT, watch.next()).await??;
    Ok(state.record.map(|record| String::from_utf8(record.value.unwrap().into()).unwrap()))
}

#[test]
fn watch_delivers_every_state_with_its_value() {
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let client = member.client("acme").await?;
        let neighbour = member.client("team").await?;
        let plain = PutOptions::default();
        let mut watch = client.watch("port");
        assert_eq!(next_value(&mut watch).await?, None);

        // The event of the patch lacks the large value, and the store no longer has it.
        let large = "x".repeat(5_000);
        client.put("port", large.clone(), &plain).await?;
        client.put("port2", "other", &plain).await?;
        neighbour.put("port", "other", &plain).await?;
        let ttl = Some(Duration::from_secs(3_600));
        client.patch("port", &Patch::Keep, &PutOptions { ttl, ..plain.clone() }).await?;
        client.put("port", "81", &plain).await?;
        client.delete("port").await?;
        for expected in [Some(large.as_str()), Some(&large), Some("81"), None] {
            assert_eq!(next_value(&mut watch).await?.as_deref(), expected);
        }

        // The event of a long list has only its length.
        client.push("port", &[&large]).await?;
        assert_eq!(next_value(&mut watch).await?, Some(format!("[\"{large}\"]")));
        client.delete("port").await?;
        assert_eq!(next_value(&mut watch).await?, None);
        Ok(())
    });
}

#[test]
fn watch_reports_an_outage_and_recovers_from_lost_history() {
    harness::run(async {
        let mut member = Member::start(Route::Direct)?;
        let client = member.client("acme").await?;
        let plain = PutOptions::default();
        let since = Some(client.put("same", "1", &plain).await?.revision);
        client.put("changed", "1", &plain).await?;
        let mut same = client.watch("same");
        let mut changed = client.watch("changed");
        assert_eq!(next_value(&mut same).await?.unwrap(), "1");
        assert_eq!(next_value(&mut changed).await?.unwrap(), "1");
        client.put("changed", "2", &plain).await?;
        client.put("changed", "3", &plain).await?;

        // A clean stop persists the state, so the next start cannot rebuild the history from the log.
        member.cluster.member(0).terminate()?;
        let mut impatient = client.watch("same").with_outage_timeout(Duration::from_millis(200));
        ensure!(timeout(TIMEOUT, impatient.next()).await?.is_err_and(|error| error.is_retryable()));
        fs::remove_dir_all(member.cluster.member(0).data.join("history"))?;
        member.cluster.start_member(0)?;
        wait::until(TIMEOUT, async || Ok(client.get("same").await?)).await?;
        let mut feed = client.changes(ChangesOptions {
            since,
            ..ChangesOptions::default()
        });
        ensure!(matches!(feed.next().await, Err(Error::Refused(problem)) if problem.code == Code::RevisionCompacted));

        assert_eq!(next_value(&mut changed).await?.unwrap(), "3");
        assert_eq!(next_value(&mut impatient).await?.unwrap(), "1");
        ensure!(
            timeout(Duration::from_millis(500), same.next()).await.is_err(),
            "a state is repeated"
        );
        client.put("same", "2", &plain).await?;
        assert_eq!(next_value(&mut same).await?.unwrap(), "2");
        Ok(())
    });
}

#[test]
fn watch_and_mirror_follow_a_store_that_goes_back_to_an_older_volume() {
    harness::run(async {
        let mut member = Member::start(Route::Direct)?;
        let client = member.client("acme").await?;
        let plain = PutOptions::default();
        client.put("port", "old", &plain).await?;
        let data = member.cluster.member(0).data.clone();
        let older = member.cluster.path("older");
        member.cluster.member(0).terminate()?;
        ensure!(Command::new("cp").arg("-a").args([&data, &older]).status()?.success());
        member.cluster.start_member(0)?;

        let mut watch = client.watch("port");
        let mut mirror = client.mirror("port").await?;
        assert_eq!(next_value(&mut watch).await?.unwrap(), "old");
        let lost = client.put("port", "lost", &plain).await?.revision;
        assert_eq!(next_value(&mut watch).await?.unwrap(), "lost");
        let lost_state = timeout(TIMEOUT, mirror.next()).await??;

        member.cluster.member(0).kill()?;
        fs::remove_dir_all(&data)?;
        fs::rename(&older, &data)?;
        member.cluster.start_member(0)?;
        // The store passes the watch's revision again, so its cursor looks valid.
        while client.put("other", "", &plain).await?.revision <= lost {}
        assert_eq!(next_value(&mut watch).await?.unwrap(), "old");
        for (state, expected) in [(timeout(TIMEOUT, mirror.next()).await??, "old"), (lost_state, "lost")] {
            assert_eq!(state.get("port").unwrap().value.as_ref().unwrap(), expected);
        }
        Ok(())
    });
}
