//! Runs the scenarios in `clients/conformance` with the Rust client against a real member. `clients/tests/test_conformance.py` does the
//! same for Python.
//!
//! Each step's response is converted to JSON and compared with the scenario. The tests do not need root, because the member is a plain
//! process on free ports.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

mod arguments;
mod calls;
mod fault_proxy;
mod held;
mod locks;
mod results;
mod runner;
mod watches;

use std::{fs, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_api::Code;
use kvfleet_client::data::{Ack, ChangesOptions, Client, Error, NewToken, NewUser, Operation, Patch, Permissions, PutOptions};
use kvfleet_faults::harness;
use kvfleet_harness::wait;
use serde_json::json;

use crate::runner::{Member, Route, Sessions, TIMEOUT, run_scenarios};

#[allow(dead_code, reason = "the example's main() is not called here")]
#[path = "../../../../clients/rust/examples/tour.rs"]
mod tour;

#[test]
fn tour_runs_and_a_read_with_retries_survives_a_restart() {
    harness::run(async {
        let mut member = Member::start(Route::Direct)?;
        let client = member.client("acme").await?;
        let no_retries = client.clone().without_retries();
        tour::tour(&client).await?;
        assert_eq!(client.usage().await?.keys.used, 0, "the tour deletes its records");

        // A scenario cannot compare two times.
        let ttl = Some(Duration::from_secs(3_600));
        let plain = PutOptions::default();
        client.put("a", "1", &plain).await?;
        let first = client.patch("a", &Patch::Keep, &PutOptions { ttl, ..plain.clone() }).await?;
        let second = client.patch("a", &Patch::Value("2".into()), &plain).await?;
        let before = first.record.unwrap();
        let after = second.record.unwrap();
        ensure!(before.expires_at.is_some() && after.expires_at == before.expires_at && after.revision == second.revision);

        member.cluster.member(0).kill()?;
        ensure!(no_retries.get("a").await.is_err_and(|error| error.is_retryable()));
        let (read, started) = tokio::join!(client.get("a"), async { member.cluster.start_member(0) });
        started?;
        assert_eq!(read?.context("an acknowledged write is lost")?.value, "2");
        Ok(())
    });
}

#[test]
fn the_rust_client_passes_every_scenario() {
    run_scenarios(Route::Direct);
}

#[test]
#[ignore = "needs nginx: make test-interop"]
fn interop_rust_client_passes_every_scenario_behind_nginx() {
    run_scenarios(Route::Nginx);
}

#[test]
fn the_rust_client_passes_every_scenario_with_unknown_fields_in_all_responses() {
    run_scenarios(Route::LaterServer(&[]));
}

#[test]
fn an_unknown_code_keeps_its_status_text_and_retry_after() {
    harness::run(async {
        let member = Member::start(Route::LaterServer(&["--new-codes"]))?;

        let batch = [Operation::put("a", "1"), Operation::create("a", "2")];
        let result = member.client("acme").await?.batch_non_atomic(&batch).await?.results.remove(1);
        assert_eq!((result.status, result.code), (409, Some(Code::Internal)));
        assert!(result.detail.unwrap().ends_with("(new-key-exists)"));

        let slow = member.client("slow").await?.without_retries();
        let error = wait::until(TIMEOUT, async || match slow.usage().await {
            Err(Error::Refused(problem)) if problem.status == 429 => Ok(Error::Refused(problem)),
            other => bail!("{other:?}"),
        });
        let error = error.await?;
        assert!(error.is_retryable() && error.to_string().ends_with("(new-rate-limited)"), "{error}");
        // Each write after the first is rejected, and is retried only because the problem marks it as retryable.
        let slow = slow.with_retries(TIMEOUT);
        for _ in 0..2 {
            slow.put("a", "1", &PutOptions::default()).await?;
        }
        Ok(())
    });
}

/// The feed gets a new token for each change: from a file whose previous token is revoked, or from a refresh of its session.
#[test]
fn feeds_over_tls_lose_and_repeat_nothing_across_20_renewals() {
    const PASSWORD: &str = "correct horse battery";
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let admin = member.client_as("team", &json!({"grant": "admin"}), &Sessions::new()).await?;
        let ca = member.cluster.path("certs/data-ca.crt");
        let token_file = member.cluster.path("token");
        fs::write(member.cluster.path("certs/access.json"), r#"{"tls": "Optional"}"#)?;
        let endpoint = member.endpoint("team").replace("http:", "https:");
        let rotate = async || -> Result<String> {
            let created = admin.create_token(&NewToken::new("feed", Permissions::admin())).await?;
            fs::write(&token_file, created.token.expose())?;
            Ok(created.info.id)
        };
        let mut id = rotate().await?;
        let from_file = Client::builder(&endpoint).ca_file(&ca).token_file(&token_file).build()?;
        wait::until(TIMEOUT, async || Ok(from_file.whoami().await?)).await?;
        admin.register_user(&NewUser::new("ada", PASSWORD, Permissions::admin())).await?;
        let session = from_file.login("ada", PASSWORD).await?;

        let since = Some(admin.put("start", "", &PutOptions::default()).await?.revision);
        let (sender, mut seen) = tokio::sync::mpsc::channel(64);
        for client in [&from_file, &session] {
            let mut feed = client.changes(ChangesOptions {
                since,
                ..ChangesOptions::default()
            });
            let sender = sender.clone();
            tokio::spawn(async move { while sender.send(feed.next().await).await.is_ok() {} });
        }
        for round in 0..=20 {
            let previous = std::mem::replace(&mut id, rotate().await?);
            admin.revoke_token(&previous, Ack::All).await?;
            wait::until(TIMEOUT, async || Ok(session.renew_token().await?)).await?;
            let revision = admin.put("key", round.to_string(), &PutOptions::default()).await?.revision;
            for _ in 0..2 {
                let change = tokio::time::timeout(TIMEOUT, seen.recv()).await?.context("a change")??;
                assert_eq!(change.revision, revision);
            }
        }
        Ok(())
    });
}
