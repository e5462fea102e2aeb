//! Tests of data port requests across the commit of a transfer.

use kvfleet_api::{error::Outcome, tenant::Eviction};
use serde_json::json;

use super::*;
use crate::{
    app::{Action, FeedStart, Keys, Principal, Verb, tests::RevisionFormat},
    changefeed::{KeyFilter, ReadLimits},
    state::{
        Condition, Delete, Operation, Response, TenantId,
        transfers::{LoadEntry, samples::*},
    },
};

impl Client {
    /// Replaces the records of `acme`, and returns the revision of the commit.
    async fn restore(&self, id: &str, entries: impl IntoIterator<Item = LoadEntry>) -> u64 {
        let Response::Transfers { transfers } = self.member.command(stage(id, "acme")).await else {
            panic!()
        };
        let storage_id = TenantId(transfers[0].storage_id);
        let uid = self.acme().config.uid.clone();
        for command in [
            load(storage_id, entries),
            commit(name(id, "acme"), storage_id, 100, existing(&uid, true)),
        ] {
            let response = self.member.command(command).await;
            assert!(matches!(response, Response::Transfers { .. }), "{response:?}");
        }
        self.acme().restored.unwrap().revision
    }

    fn acme(&self) -> Arc<crate::state::Tenant> {
        self.member.app.latest_view().tenant("acme").unwrap()
    }

    pub(super) fn own_principal(&self) -> Principal {
        let request = self.request("GET", "usage", &[], "");
        Principal::new(&self.member.auth.authenticate(request.headers()).unwrap(), &self.acme())
    }
}

#[tokio::test]
async fn token_rate_limit_and_import_work_after_a_restore() {
    let client = Client::new().await;
    client.put("current", "v").await;
    let revision = client.restore("t", [record("restored", "v", 7)]).await;
    assert_eq!(client.get("current").await.status, 404);
    assert_eq!(client.get("restored").await.revision(), 7);

    let written = client.call("PUT", "keys/restored", &[("if-match", "\"7\"")], "new").await;
    assert_eq!(written.revision(), revision + 1);
    assert!(written.header("ratelimit").is_some());
    assert_eq!(
        client.call("POST", "import", &[], r#"{"key":"imported","value":"v"}"#).await.status,
        200
    );
    assert_eq!(client.usage().await.1, 2);
}

#[tokio::test]
async fn idempotency_keys_are_forgotten() {
    let client = Client::new().await;
    let add = async || {
        client
            .call("POST", "counters/n", &[("idempotency-key", "once")], r#"{"add":1}"#)
            .await
    };
    let first = add().await.revision();
    assert_eq!(add().await.revision(), first);
    let revision = client.restore("t", []).await;
    assert_eq!(add().await.revision(), revision + 1);
}

#[tokio::test]
async fn writes_admitted_before_the_commit_fail_as_retryable() {
    let client = Client::new().await;
    let app = &client.member.app;
    let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
    let action = Action::new("acme", Verb::Put, Keys::One("k"), 0);
    let admission = app.admit(&client.own_principal(), action, deadline).await.unwrap();
    client.restore("t", [record("k", "v", 7)]).await;

    let key = "k".to_owned();
    let condition = Condition::None;
    let delete = Operation::Delete(Delete { key, condition });
    let failures = [
        app.delete(&admission, delete.clone(), None, deadline).await.unwrap_err(),
        app.write_once(&admission, delete, None, deadline).await.unwrap_err(),
        app.delete_range(&admission, "k".to_owned(), None, deadline).await.unwrap_err(),
    ];
    for failure in failures {
        let problem = failure.0;
        assert_eq!(
            (problem.status, problem.retryable, problem.outcome),
            (503, true, Some(Outcome::NotApplied))
        );
    }
    assert_eq!(client.get("k").await.status, 200);
}

#[tokio::test]
async fn feeds_end_at_the_commit_and_start_only_after_it() {
    let client = Client::new().await;
    let before = client.put("current", "v").await.revision();
    let before_ms = client.member.app.now_ms() - 1_000;
    let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
    let principal = client.own_principal();
    let mut feed = client
        .member
        .app
        .open_feed(&principal, "acme", KeyFilter::all(), FeedStart::Now, deadline)
        .await
        .unwrap();
    let format = RevisionFormat::default();
    let next = feed.next(ReadLimits { changes: 1, bytes: 1 }, deadline, &format);
    let (ended, revision) = tokio::join!(next, client.restore("t", [record("restored", "v", 7)]));
    let problem = ended.err().unwrap().0;
    assert_eq!((problem.code, problem.oldest_revision), (Code::RevisionCompacted, Some(revision)));

    for start in [
        format!("since={before}"),
        format!("since={}", revision - 1),
        format!("since_time={before_ms}"),
    ] {
        let problem = client.run(&format!("GET changes?{start}")).await.problem();
        assert_eq!((problem.status, problem.oldest_revision), (410, Some(revision)), "{start}");
    }
    client.put("later", "v").await;
    let changes = client.run(&format!("GET changes?since={revision}")).await.json()["changes"].clone();
    assert_eq!((&changes[0]["key"], &changes[1]), (&json!("later"), &Value::Null));
}

#[tokio::test]
async fn export_never_mixes_records_from_before_and_after_a_restore() {
    let client = Client::new().await;
    let entries = || (0..1_001).map(|number| record(&format!("k{number:04}"), "v", 7));
    client.restore("t", entries()).await;
    let export = Arc::clone(&client.port).handle(client.request("GET", "export", &[], "")).await;
    client.restore("u", entries()).await;
    let mut chunks = export.into_body().into_data_stream();
    let mut body = Vec::new();
    while let Ok(chunk) = futures::StreamExt::next(&mut chunks).await.expect("the body must be aborted") {
        body.extend_from_slice(&chunk);
    }
    let end: Value = serde_json::from_str(std::str::from_utf8(&body).unwrap().lines().last().unwrap()).unwrap();
    assert_eq!(
        (&end["end"], &end["problem"]["code"]),
        (&json!(false), &json!("revision-compacted"))
    );
}

#[tokio::test]
async fn cache_evicts_restored_records_before_newer_ones() {
    let limits = TenantLimits {
        quota_keys: 3,
        eviction: Eviction::LeastRecentlyUsed,
        ..TenantLimits::default()
    };
    let client = Client::new().await;
    client.member.tenant("acme", 1, limits).await;
    client.restore("t", [record("warm", "v", 90), record("cold", "v", 80)]).await;
    for key in ["first", "second"] {
        assert_eq!(client.put(key, "v").await.status, 201);
    }
    for (key, status) in [("cold", 404), ("warm", 200), ("first", 200), ("second", 200)] {
        assert_eq!(client.get(key).await.status, status, "{key}");
    }
}
