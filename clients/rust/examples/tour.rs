//! A tour of the client: put, get, create, a counter, a list, a batch, a transaction, the feed, an export and a scan. It deletes what it has written.
//!
//! ```sh
//! KVFLEET_ENDPOINT=http://127.0.0.1:8080/api/v1/tenants/acme KVFLEET_TOKEN=… cargo run -p kvfleet-client --example tour
//! ```
//!
//! Both are in the tenant's Secret. Without Kubernetes, `make run` prints them in a `curl` line.

use std::{env, time::Duration};

use kvfleet_client::data::{
    ChangesOptions, Check, Client, End, Error, ExportOptions, ListOptions, OnConflict, Operation, PutOptions, ScanOptions, Transaction,
};
use serde_json::json;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let variable = |name: &str| env::var(name).map_err(|_| format!("{name} is not set: see the top of clients/rust/examples/tour.rs"));
    let client = Client::new(&variable("KVFLEET_ENDPOINT")?, &variable("KVFLEET_TOKEN")?)?;
    Ok(tour(&client.with_retries(Duration::from_secs(10))).await?)
}

/// Everything below `tour/`.
pub async fn tour(client: &Client) -> Result<(), Error> {
    // A value is bytes, with a media type if you give one. This one is gone after an hour.
    let options = PutOptions {
        ttl: Some(Duration::from_secs(3_600)),
        content_type: Some("text/plain".to_owned()),
        ..PutOptions::default()
    };
    let written = client.put("tour/greeting", "hello", &options).await?;
    println!("put: revision {}", written.revision);
    if let Some(item) = client.get("tour/greeting").await? {
        println!("get: {}", String::from_utf8_lossy(&item.value));
    }

    // Only one of many clients can create a key.
    match client.create("tour/order", json!({"state": "new"}), &PutOptions::default()).await {
        Ok(written) => println!("create: revision {}", written.revision),
        Err(Error::Refused(problem)) if problem.status == 409 => println!("create: someone was faster"),
        Err(error) => return Err(error),
    }

    let visits = client.add("tour/visits", 1).await?;
    println!("counter: {}", visits.value);

    // A queue: the oldest job goes first.
    client.push("tour/jobs", &["first", "second"]).await?;
    let head = ListOptions {
        end: End::Head,
        ..ListOptions::default()
    };
    println!("list: took {:?}", client.pop_with("tour/jobs", 1, &head).await?.values);

    // All of these, or none.
    let batch = [
        Operation::put("tour/a", "1"),
        Operation::update("tour/greeting").meta("owner", "ann"),
        Operation::add("tour/visits", 2),
    ];
    println!("batch: changed {:?}", client.batch(&batch).await?.updated);

    // A lock that frees itself: who finds no record takes it.
    let lock = Transaction {
        checks: vec![Check::absent("tour/lock")],
        then: vec![Operation::put("tour/lock", "me").ttl(Duration::from_secs(30))],
        otherwise: vec![Operation::add("tour/misses", 1)],
    };
    println!("transaction: took the lock: {}", client.transaction(&lock).await?.succeeded);

    // Everything that has happened since the first write: each change once, in order, also after a broken connection.
    let mut changes = client.changes(ChangesOptions {
        since: Some(written.revision),
        prefix: Some("tour/".to_owned()),
        ..ChangesOptions::default()
    });
    let change = changes.next().await?;
    println!("changes: {} of {} at revision {}", change.kind, change.key, change.revision);

    // All records one by one, and into a tenant: here the same one, where they stay as they are.
    let mut export = client.export_records(ExportOptions {
        prefix: Some("tour/".to_owned()),
        ..ExportOptions::default()
    });
    let mut import = client.import_records(OnConflict::Skip);
    import.copy(&mut export).await?;
    println!("import: left out {}", import.finish().await?.skipped);

    // A page at a time, until there is no cursor.
    let mut scan = ScanOptions {
        prefix: Some("tour/".to_owned()),
        limit: Some(3),
        ..ScanOptions::default()
    };
    loop {
        let page = client.scan(&scan).await?;
        for record in &page.items {
            let value = record.value.as_deref().unwrap_or_default();
            println!("scan: {} = {}", record.key, String::from_utf8_lossy(value));
            client.delete(&record.key).await?;
        }
        if page.cursor.is_none() {
            return Ok(());
        }
        scan.cursor = page.cursor;
    }
}
