//! A tour of the client: put, get, create, a counter, a list, a batch, a transaction, the change feed, an export and a scan. It deletes the
//! records that it writes.
//!
//! ```sh
//! KVFLEET_ENDPOINT=http://127.0.0.1:8080/api/v1/tenants/acme KVFLEET_TOKEN=… cargo run -p kvfleet-client --example tour
//! ```
//!
//! Both values are in the tenant's Secret. Without Kubernetes, `make run` prints them in a `curl` command.

use std::{env, time::Duration};

use kvfleet_client::data::{
    ChangesOptions, Check, Client, End, Error, ExportOptions, ListOptions, OnConflict, Operation, PutOptions, ScanOptions, Transaction,
};
use serde_json::json;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let variable = |name: &str| env::var(name).map_err(|_| format!("{name} is not set: see the top of clients/rust/examples/tour.rs"));
    let client = Client::new(&variable("KVFLEET_ENDPOINT")?, &variable("KVFLEET_TOKEN")?)?;
    Ok(tour(&client).await?)
}

/// Runs the tour. All its keys start with `tour/`.
pub async fn tour(client: &Client) -> Result<(), Error> {
    // A value is bytes with an optional media type. This record expires after an hour.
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

    // If several clients create the same key, only one succeeds.
    match client.create("tour/order", json!({"state": "new"}), &PutOptions::default()).await {
        Ok(written) => println!("create: revision {}", written.revision),
        Err(Error::Refused(problem)) if problem.status == 409 => println!("create: the key already exists"),
        Err(error) => return Err(error),
    }

    let visits = client.add("tour/visits", 1).await?;
    println!("counter: {}", visits.value);

    // A queue: pop the oldest job first.
    client.push("tour/jobs", &["first", "second"]).await?;
    let head = ListOptions {
        end: End::Head,
        ..ListOptions::default()
    };
    println!("list: took {:?}", client.pop_with("tour/jobs", 1, &head).await?.values);

    // A batch is atomic: all operations succeed, or none.
    let batch = [
        Operation::put("tour/a", "1"),
        Operation::update("tour/greeting").meta("owner", "ann"),
        Operation::add("tour/visits", 2),
    ];
    println!("batch: changed {:?}", client.batch(&batch).await?.updated);

    // A lock with a TTL: a client acquires it if the record is absent.
    let lock = Transaction {
        checks: vec![Check::absent("tour/lock")],
        then: vec![Operation::put("tour/lock", "me").ttl(Duration::from_secs(30))],
        otherwise: vec![Operation::add("tour/misses", 1)],
    };
    println!("transaction: took the lock: {}", client.transaction(&lock).await?.succeeded);

    // Follow the changes since the first write. Each arrives once and in order, even across reconnects.
    let mut changes = client.changes(ChangesOptions {
        since: Some(written.revision),
        prefix: Some("tour/".to_owned()),
        ..ChangesOptions::default()
    });
    let change = changes.next().await?;
    println!("changes: {} of {} at revision {}", change.kind, change.key, change.revision);

    // Export the records and import them into a tenant. Here it is the same tenant, so all of them are skipped.
    let mut export = client.export_records(ExportOptions {
        prefix: Some("tour/".to_owned()),
        ..ExportOptions::default()
    });
    let mut import = client.import_records(OnConflict::Skip);
    import.copy(&mut export).await?;
    println!("import: left out {}", import.finish().await?.skipped);

    // Scan page by page until there is no cursor.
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
