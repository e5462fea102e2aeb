//! Calls every method of the Rust data client against a real member, and checks the responses.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use kvfleet_client::data::{
    AddOptions, Check, Client, Error, GetOptions, Operation, Patch, PutOptions, Record, ScanOptions, Transaction, Written,
};
use kvfleet_proof::{
    fleet::{Disks, FleetSpec, TENANT},
    harness,
};
use serde_json::json;

/// The example runs as part of this test.
#[allow(dead_code, reason = "the example's main() is not called here")]
#[path = "../../../../clients/rust/examples/tour.rs"]
mod tour;

/// Timeout for a request including its retries. A new group may still be raising its feature level.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the code and the pointer of a rejection.
fn rejection<T>(result: Result<T, Error>) -> Result<(&'static str, Option<String>)> {
    match result {
        Ok(_) => anyhow::bail!("the request was not rejected"),
        Err(Error::Refused(problem)) => Ok((problem.code.as_str(), problem.pointer)),
        Err(other) => Err(other.into()),
    }
}

fn text(record: &Record) -> String {
    String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned()
}

fn plain() -> PutOptions {
    PutOptions {
        content_type: Some("text/plain".to_owned()),
        ..PutOptions::default()
    }
}

#[test]
fn client_supports_every_data_operation() {
    let spec = FleetSpec {
        members: 1,
        ..FleetSpec::three(Disks::Shared)
    };
    harness::on_fleet(spec, async |fleet| {
        let client = fleet.client(0, Duration::from_secs(5))?.with_retries(RETRY_TIMEOUT);
        records(&client).await.context("records")?;
        changes(&client).await.context("changes")?;
        batches(&client).await.context("batches")?;
        pages(&client).await.context("pages")?;
        tour::tour(&client).await.context("the example")?;

        let whoami = client.whoami().await?;
        assert_eq!(
            (whoami.tenant.as_str(), whoami.scope),
            (TENANT, vec!["read".to_owned(), "write".to_owned()])
        );
        let used = client.usage().await?.keys.used;
        assert_eq!(used, 5, "the records written above and not deleted");

        // A read with retries survives a restart of the member. Without retries it fails at once.
        fleet.member(0).kill()?;
        let no_retries = fleet.client(0, Duration::from_secs(5))?;
        ensure!(no_retries.get("a").await.is_err_and(|error| error.is_retryable()));
        let (read, started) = tokio::join!(client.get("a"), async { fleet.start_member(0) });
        started?;
        assert_eq!(read?.context("an acknowledged write is lost")?.value, "2");
        Ok(())
    });
}

async fn records(client: &Client) -> Result<()> {
    let first = client.put("a", "1", &plain()).await?;
    ensure!(first.created);
    let guarded = PutOptions {
        if_revision: Some(first.revision),
        ..plain()
    };
    let second = client.put("a", "2", &guarded).await?;
    ensure!(!second.created && second.revision > first.revision);
    assert_eq!(rejection(client.put("a", "3", &guarded).await)?.0, "precondition-failed");

    let read = GetOptions {
        min_revision: Some(second.revision),
        ..GetOptions::default()
    };
    let item = client.get_with("a", &read).await?.context("a record")?;
    assert_eq!((item.value.as_ref(), item.revision), (&b"2"[..], second.revision));
    assert_eq!(item.content_type.as_deref(), Some("text/plain"));

    let Written { created, .. } = client.create("dots/../o", json!({"n": 1}), &PutOptions::default()).await?;
    ensure!(created);
    let again = client.create("dots/../o", "2", &PutOptions::default()).await;
    assert_eq!(rejection(again)?.0, "key-exists");
    ensure!(client.delete("dots/../o").await?);
    ensure!(!client.delete("dots/../o").await?);
    ensure!(client.get("dots/../o").await?.is_none());
    Ok(())
}

async fn changes(client: &Client) -> Result<()> {
    let options = PutOptions {
        ttl: Some(Duration::from_secs(3_600)),
        meta: BTreeMap::from([("owner".to_owned(), "ann".to_owned())]),
        ..plain()
    };
    client.put("text", "1", &plain()).await?;
    let kept = client.patch("text", &Patch::Keep, &options).await?.record.context("the record")?;
    assert_eq!(
        (text(&kept).as_str(), kept.kind.as_str(), &kept.meta),
        ("1", "string", &options.meta)
    );
    ensure!(kept.expires_at.is_some());
    let changed = client.patch("text", &Patch::Value("".into()), &plain()).await?;
    let record = changed.record.context("the record")?;
    assert_eq!((text(&record).as_str(), record.revision), ("", changed.revision));
    assert_eq!((&record.meta, &record.expires_at), (&kept.meta, &kept.expires_at));

    client
        .create("order", json!({"state": "new", "note": 1}), &PutOptions::default())
        .await?;
    let merge = Patch::Merge(json!({"state": "paid", "note": null}));
    let merged = client.patch("order", &merge, &PutOptions::default()).await?;
    assert_eq!(text(&merged.record.context("the record")?), r#"{"state":"paid"}"#);
    let steps = Patch::Steps(json!([{"op": "add", "path": "/tags", "value": ["a"]}]));
    let stepped = client.patch("order", &steps, &PutOptions::default()).await?;
    assert_eq!(text(&stepped.record.context("the record")?), r#"{"state":"paid","tags":["a"]}"#);
    let absent = client.patch("none", &Patch::Keep, &options).await;
    assert_eq!(rejection(absent)?.0, "key-not-found");

    assert_eq!(client.add("visits", 5).await?.value, 5);
    let bounded = AddOptions {
        min: Some(0),
        ..AddOptions::default()
    };
    assert_eq!(client.add_with("visits", -2, &bounded).await?.value, 3);
    assert_eq!(rejection(client.add_with("visits", -4, &bounded).await)?.0, "out-of-bounds");
    Ok(())
}

async fn batches(client: &Client) -> Result<()> {
    let result = client
        .batch(&[
            Operation::put("bytes", vec![255, 0]),
            Operation::add("visits", 1).max(4),
            Operation::update("order").value(json!([1])),
            Operation::delete("text").if_exists(),
        ])
        .await?;
    assert_eq!(result.updated, ["bytes", "visits", "order", "text"]);
    assert_eq!(result.results[1].value.as_deref(), Some("4"));
    let conflicting = [Operation::put("b", "1"), Operation::create("a", "1")];
    assert_eq!(
        rejection(client.batch(&conflicting).await)?,
        ("key-exists", Some("/ops/1".to_owned()))
    );
    let partial = client.batch_non_atomic(&conflicting).await?;
    assert_eq!((partial.updated, partial.results[1].status), (vec!["b".to_owned()], 409));

    let lock = Transaction {
        checks: vec![Check::absent("lock"), Check::exists("a")],
        then: vec![Operation::create("lock", "me").ttl(Duration::from_secs(3_600))],
        otherwise: vec![Operation::delete("b")],
    };
    ensure!(client.transaction(&lock).await?.succeeded);
    let second = client.transaction(&lock).await?;
    ensure!(!second.succeeded && second.results.len() == 1);

    client
        .batch(&[Operation::put("range/1", "v"), Operation::put("range/2", "v")])
        .await?;
    assert_eq!(client.would_delete("range/").await?, 2);
    let deleted = client.delete_range("range/").await?;
    assert_eq!(deleted.deleted, Some(2));
    let revision = deleted.revision.context("a revision")?;
    assert_eq!(client.left_to_delete(revision).await?.left, 0);
    let all = rejection(client.delete_range("").await)?;
    assert_eq!(all, ("invalid-parameter", Some("all".to_owned())));
    Ok(())
}

async fn pages(client: &Client) -> Result<()> {
    let mut scan = ScanOptions {
        limit: Some(2),
        reverse: true,
        ..ScanOptions::default()
    };
    let mut found = Vec::new();
    loop {
        let page = client.scan(&scan).await?;
        found.extend(page.items);
        scan.cursor = page.cursor;
        if scan.cursor.is_none() {
            break;
        }
    }
    let keys: Vec<_> = found.iter().map(|record| record.key.as_str()).collect();
    assert_eq!(keys, ["visits", "order", "lock", "bytes", "a"]);
    assert_eq!(found[3].value.as_deref(), Some(&[255, 0][..]));
    let names = ScanOptions {
        prefix: Some("l".to_owned()),
        keys_only: true,
        ..ScanOptions::default()
    };
    let page = client.scan(&names).await?;
    assert_eq!((page.items.len(), &page.items[0].value), (1, &None));
    Ok(())
}
