//! Copies a tenant with the Rust client.

use kvfleet_api::export::parts::MAX_WHOLE_BYTES;
use kvfleet_client::data::{ExportOptions, OnConflict, Record};
use serde_json::json;

use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn rust_client_copies_a_collection_in_parts() {
    let cluster = Cluster::start(1, 1).await;
    let source = cluster.create_tenant(0, "source").await;
    let target = cluster.create_tenant(0, "target").await;
    let records = [("a", 20_000), ("b", MAX_WHOLE_BYTES + 1), ("c", MAX_WHOLE_BYTES)].map(|(key, bytes)| {
        let mut elements: Vec<_> = (0..bytes / 100_003).map(|number| format!("{number:04}").repeat(25_000)).collect();
        elements.push("\u{2028}".to_owned() + &"x".repeat(bytes % 100_003 - 7));
        let line =
            json!({"key": key, "kind": "list", "value": elements, "revision": 1, "create_revision": 1, "created_at": "", "updated_at": ""});
        let record: Record = serde_json::from_str(&line.to_string()).unwrap();
        assert_eq!(record.value.as_ref().unwrap().len(), bytes);
        record
    });
    let mut load = source.import_records(OnConflict::Fail);
    load.add_all(records.clone()).await.unwrap();
    load.finish().await.unwrap();

    let mut copy = target.import_records(OnConflict::Skip);
    copy.copy(&mut source.export_records(ExportOptions::default())).await.unwrap();
    assert_eq!(copy.finish().await.unwrap().imported, 3);
    let mut export = target.export_records(ExportOptions::default());
    for expected in records {
        let found = export.next().await.unwrap().unwrap();
        assert!(found.key == expected.key && found.value == expected.value, "{}", expected.key);
    }
    assert!(export.next().await.unwrap().is_none());
}
