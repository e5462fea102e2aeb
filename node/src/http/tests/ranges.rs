//! Tests of range deletes.

use kvfleet_api::{
    range::{RangeDeleted, RangeLeft},
    tenant::bounds::BATCH_OPERATIONS,
};
use serde_json::json;

use super::*;
use crate::fixtures::limits;

impl Client {
    async fn delete_range(&self, query: &str) -> (u16, RangeDeleted) {
        let response = self.run(&format!("DELETE keys?{query}")).await;
        let result: RangeDeleted = serde_json::from_slice(&response.body).unwrap_or_else(|_| panic!("{:?}", response.body));
        let header = response.header("kv-revision").map(|revision| revision.parse().unwrap());
        assert_eq!(header, result.revision);
        assert_eq!(response.header("location"), result.progress.as_deref());
        (response.status.as_u16(), result)
    }

    async fn count(&self) -> u64 {
        self.run("GET keys?count=true").await.json()["count"].as_u64().unwrap()
    }

    async fn fill(&self, prefix: &str, count: usize) {
        let keys: Vec<_> = (0..count).map(|n| format!("{prefix}{n:05}")).collect();
        for keys in keys.chunks(BATCH_OPERATIONS) {
            let puts: Vec<_> = keys.iter().map(|key| json!({"op": "put", "key": key, "value": "v"})).collect();
            assert_eq!(self.post("batch", json!({"ops": puts})).await.status, 200);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_with_the_prefix_are_deleted() {
    let client = Client::upgraded().await;
    client.fill("a/", 1_000).await;
    client.put("b", "v").await;
    let before = client.member.app.latest_view().revision();

    let (status, dry_run) = client.delete_range("prefix=a/&dry_run=true").await;
    assert_eq!((status, dry_run.would_delete, dry_run.deleted), (200, Some(1_000), None));
    assert_eq!((client.count().await, client.member.app.latest_view().revision()), (1_001, before));

    let (status, result) = client.delete_range("prefix=a/&ack=all").await;
    let revision = Some(before + 1);
    let deleted = Some(1_000);
    assert_eq!(
        (status, result),
        (
            200,
            RangeDeleted {
                deleted,
                revision,
                ..RangeDeleted::default()
            }
        )
    );
    assert_eq!(client.usage().await, (2, 1));
    let (status, none) = client.delete_range("prefix=a/").await;
    assert_eq!((status, none.deleted, none.revision), (200, Some(0), None));

    // A single `key=` deletes one record and is not a range delete.
    let one = client.run("DELETE keys?key=b").await;
    assert_eq!((one.status.as_u16(), one.header("kv-existed")), (204, Some("true")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_range_is_hidden_immediately_and_later_writes_survive() {
    const KEYS: usize = 3_000;
    let client = Client::upgraded_with(limits(|limits| limits.quota_keys = KEYS as u64)).await;
    client.fill("a/", KEYS).await;
    let (status, result) = client.delete_range("all=true").await;
    assert_eq!((status, result.deleted), (202, None));
    assert_eq!(client.count().await, 0);
    let found = client.get(&format!("a/{:05}", KEYS - 1)).await;
    assert_eq!(found.error(), (404, Code::KeyNotFound));
    // The last record is hidden, so a put creates a new one.
    assert_eq!(client.put(&format!("a/{:05}", KEYS - 1), "new").await.status, 201);

    let progress = result.progress.unwrap();
    let finished = async {
        loop {
            let response = client.run(&format!("GET {progress}")).await;
            let RangeLeft { left, more } = serde_json::from_slice(&response.body).unwrap();
            assert!(left <= KEYS as u64 && !more);
            if left == 0 {
                break;
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, finished).await.unwrap();
    assert_eq!(client.count().await, 1);
    assert_eq!(client.get(&format!("a/{:05}", KEYS - 1)).await.body.as_ref(), b"new");
}

/// Hidden records do not block writes: a write that needs their quota has some of them reaped first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenant_at_its_quota_can_write_after_a_range_delete() {
    const KEYS: usize = 3_000;
    let client = Client::upgraded_with(limits(|limits| limits.quota_keys = KEYS as u64)).await;
    client.fill("a/", KEYS).await;
    assert_eq!(client.put("b", "v").await.error(), (403, Code::KeyCountExceeded));
    assert_eq!(client.delete_range("prefix=a/").await.0, 202);
    client.fill("b/", KEYS).await;
    assert_eq!(client.count().await, KEYS as u64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ambiguous_or_unauthorized_range_delete_is_refused() {
    let client = Client::upgraded().await;
    client.put("a", "v").await;
    for (query, pointer) in [
        ("", "all"),
        ("prefix=", "all"),
        ("prefix=&all=false", "all"),
        ("dry_run=true", "all"),
        ("prefix=a&all=true", "all"),
        ("prefix=a&start=b", "start"),
        ("prefix=a&key=a", "prefix"),
        ("prefix=a&dry_run", "dry_run"),
    ] {
        let problem = client.run(&format!("DELETE keys?{query}")).await.problem();
        assert_eq!((problem.status, problem.code), (400, Code::InvalidParameter), "{query}");
        assert_eq!(problem.pointer.as_deref(), Some(pointer), "{query}");
    }
    let conditional = client.call("DELETE", "keys?prefix=a", &[("if-match", "*")], "").await;
    assert_eq!(conditional.error(), (400, Code::InvalidParameter));
    let reader = client.with_claims(|claims| claims.scope = "read".to_owned());
    for query in ["prefix=a", "prefix=a&dry_run=true"] {
        let refused = reader.run(&format!("DELETE keys?{query}")).await;
        assert_eq!(refused.error(), (403, Code::ScopeMissing));
    }
    assert_eq!(
        client.at_tenant("other").run("DELETE keys?prefix=a").await.error(),
        (403, Code::TenantForbidden)
    );
    assert_eq!(client.run("GET deletions/x").await.error(), (404, Code::RouteNotFound));
    assert_eq!(client.count().await, 1);
}
