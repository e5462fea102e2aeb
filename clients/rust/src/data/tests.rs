//! Tests of retries, and of responses that a current member does not send.

mod records;
mod scripted;
mod tls;
mod token;
mod transfer;

use std::time::{Duration, Instant};

use kvfleet_api::{Code, Problem, error::Outcome};
use tokio::{net::TcpListener, time::timeout};

use self::scripted::{Server, response};
use super::{Client, Error, LockOptions, PutOptions};

async fn retrying_client(responses: impl IntoIterator<Item = String>) -> Client {
    Server::start(responses).await.retrying_client()
}

fn rate_limited() -> String {
    let problem = Problem::new(Code::RateLimited, "slowly", "t");
    response(429, &["retry-after: 1"], &serde_json::to_string(&problem).unwrap())
}

fn deleted() -> String {
    response(204, &["kv-existed: false"], "")
}

fn found() -> String {
    response(200, &[r#"etag: "7""#], "one")
}

#[tokio::test]
async fn rate_limited_request_is_retried_after_retry_after() {
    let client = retrying_client([rate_limited(), rate_limited(), deleted()]).await;
    let start = Instant::now();
    client.delete("k").await.unwrap();
    assert!(start.elapsed() >= Duration::from_secs(2), "{:?}", start.elapsed());
}

#[tokio::test]
async fn no_retry_if_retry_after_exceeds_deadline() {
    let client = retrying_client([rate_limited(), deleted()]).await;
    let result = client.with_retries(Duration::from_secs(1)).delete("k").await;
    assert!(matches!(result, Err(Error::Refused(problem)) if problem.code == Code::RateLimited));
}

#[tokio::test]
async fn read_retry_honors_retry_after() {
    let client = retrying_client([response(503, &["retry-after: 1"], ""), found()]).await;
    let start = Instant::now();
    assert_eq!(client.get("a").await.unwrap().unwrap().value, "one");
    assert!(start.elapsed() >= Duration::from_secs(1), "{:?}", start.elapsed());
}

#[tokio::test]
async fn read_fails_if_retry_after_exceeds_deadline() {
    let client = retrying_client([response(503, &["retry-after: 18446744073709551615"], ""), found()]).await;
    let error = client.get("a").await.unwrap_err();
    assert!(error.to_string().starts_with("unexpected response 503"), "{error:?}");
}

#[tokio::test]
async fn add_with_unknown_outcome_is_retried_with_same_idempotency_key() {
    let created = response(200, &[], r#"{"key":"a","status":201,"revision":7,"value":"1"}"#);
    let server = Server::start([String::new(), created.clone(), created]).await;
    let client = server.retrying_client();
    assert_eq!(client.add("a", 1).await.unwrap().revision, 7);
    client.add("a", 1).await.unwrap();
    let keys = server.head_lines("idempotency-key: ");
    assert_eq!(keys, [keys[0].as_str(); 3]);
    assert_eq!(server.head_lines("kv-sequence: "), ["1", "1", "2"]);
}

#[tokio::test]
async fn delete_without_sequences_has_no_key_and_is_not_repeated() {
    let server = Server::start([String::new(), deleted()]).await;
    let error = server.retrying_client().without_sequences().delete("a").await.unwrap_err();
    assert!(error.outcome() == Outcome::Unknown && error.to_string().contains("may have taken effect"));
    assert!(server.head_lines("idempotency-key: ").is_empty() && server.head_lines("kv-sequence: ").is_empty());
}

#[tokio::test]
async fn failed_read_has_no_unknown_outcome() {
    let timeout = serde_json::to_string(&Problem::new(Code::DeadlineExceeded, "late", "t")).unwrap();
    for failure in [String::new(), response(502, &[], ""), response(504, &[], &timeout)] {
        let client = Server::start(vec![failure; 3]).await.client();
        for error in [
            client.get("a").await.unwrap_err(),
            client.usage().await.unwrap_err(),
            client.whoami().await.unwrap_err(),
        ] {
            assert!(error.outcome() == Outcome::NotApplied && error.is_retryable(), "{error:?}");
            assert!(!error.to_string().contains("write"), "{error}");
        }
    }
}

#[tokio::test]
async fn callers_with_short_deadlines_leave_a_silent_endpoint() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = format!("http://{}/api/v1/tenants/acme", silent.local_addr().unwrap());
    let server = Server::start([found()]).await;
    let client = Client::builder_with_endpoints([&silent, &server.endpoint]).build().unwrap();
    let read = async { while timeout(Duration::from_secs(2), client.get("a")).await.is_err() {} };
    timeout(Duration::from_secs(60), read).await.unwrap();
    assert_eq!(server.requests().len(), 1);

    for second in [format!("{silent}2"), silent.replace("http:", "https:")] {
        let error = Client::new(&format!("{second},{silent}"), "t").unwrap_err();
        assert!(error.to_string().contains("same scheme and tenant"), "{error}");
    }
}

#[tokio::test]
async fn member_without_a_leader_is_left_only_after_an_election_would_have_ended() {
    let problem = serde_json::to_string(&Problem::new(Code::NoLeader, "none", "t")).unwrap();
    let first = Server::start([0, 3, 0].map(|seconds| response(503, &[&format!("retry-after: {seconds}")], &problem))).await;
    let second = Server::start([found()]).await;
    let client = Client::builder_with_endpoints([&first.endpoint, &second.endpoint]).build().unwrap();
    client.get("a").await.unwrap();
    assert_eq!((first.requests().len(), second.requests().len()), (3, 1));
}

#[tokio::test]
async fn mirror_refuses_a_member_without_whole_states() {
    let page = response(200, &[], r#"{"items":[],"revision":3}"#);
    let server = Server::start([page, response(200, &[], "{\"type\":\"bookmark\",\"revision\":3}\n")]).await;
    let error = server.client().mirror("a").await.unwrap_err();
    assert!(error.to_string().contains("upgrade it"), "{error}");
}

#[tokio::test]
async fn mirror_skips_the_states_of_a_lagging_member() {
    let page = response(200, &[], r#"{"items":[],"revision":5}"#);
    let bookmarks = [3, 5].map(|revision| format!("{{\"type\":\"bookmark\",\"revision\":{revision},\"whole\":true}}\n"));
    let server = Server::start([page, response(200, &[], &bookmarks.concat())]).await;
    assert_eq!(server.client().mirror("a").await.unwrap().latest().revision(), 5);
}

#[tokio::test]
async fn verdict_after_a_lost_attempt_counts_only_once_that_attempt_is_revoked() {
    let refusal = |status, code| response(status, &[], &serde_json::to_string(&Problem::new(code, "no", "t")).unwrap());
    let options = PutOptions::default();
    for (revocation, outcome) in [
        (response(200, &[], "{}"), Outcome::NotApplied),
        (refusal(422, Code::IdempotencyMismatch), Outcome::Unknown),
    ] {
        let server = Server::start([String::new(), refusal(409, Code::KeyExists), revocation]).await;
        let error = server.retrying_client().create("a", "one", &options).await.unwrap_err();
        assert_eq!(error.outcome(), outcome, "{error}");
        let keys = server.head_lines("idempotency-key: ");
        assert_eq!(keys, [keys[0].as_str(); 3]);
        assert_eq!(server.head_lines("kv-sequence: "), ["1"; 3]);
    }

    // An empty write would use up the caller's key.
    let server = Server::start([String::new(), refusal(409, Code::KeyExists), response(200, &[], "{}")]).await;
    let client = server.retrying_client().with_idempotency_key("job");
    assert_eq!(client.create("a", "one", &options).await.unwrap_err().outcome(), Outcome::Unknown);
    assert_eq!(server.requests().len(), 2);
}

#[tokio::test]
async fn redirect_is_not_followed() {
    let server = Server::start([302, 307].map(|status| response(status, &["location: /elsewhere"], ""))).await;
    let custom = Client::builder(&server.endpoint).http(reqwest::Client::builder).build().unwrap();
    for (client, expected) in [(server.client(), 302), (custom, 307)] {
        let error = client.delete("a").await.unwrap_err();
        assert!(matches!(error, Error::Unexpected { status, .. } if status == expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn queued_lock_waiters_share_one_outage() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::new(&format!("http://{}/api/v1/tenants/acme", silent.local_addr().unwrap()), "t").unwrap();
    let client = client.with_attempt_timeout(Duration::from_secs(1));
    let options = LockOptions::default();
    let lock = || client.lock("l", &options);
    // The clock is simulated. Two outages would take 60 s.
    let results = timeout(Duration::from_secs(50), async { tokio::join!(lock(), lock(), lock()) }).await;
    assert!(matches!(results, Ok((Err(_), Err(_), Err(_)))));
}

#[tokio::test]
async fn rejected_retry_keeps_earlier_outcome_unknown() {
    let client = retrying_client([String::new(), response(429, &["retry-after: 60"], "")]).await;
    let error = client.add("a", 1).await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::Unknown, "{error:?}");
}
