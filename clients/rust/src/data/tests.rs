//! Tests of retries.

mod records;
mod scripted;
mod tls;
mod token;
mod transfer;

use std::time::{Duration, Instant};

use kvfleet_api::{Code, Problem, error::Outcome};

use self::scripted::{Server, response};
use super::{Client, Error};

const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

async fn retrying_client(responses: impl IntoIterator<Item = String>) -> Client {
    Server::start(responses).await.client().with_retries(RETRY_TIMEOUT)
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
    let client = Server::start([rate_limited(), deleted()]).await.client();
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
    let result = client.get("a").await;
    assert!(matches!(result, Err(Error::Unexpected { status: 503, .. })), "{result:?}");
}

#[tokio::test]
async fn add_with_unknown_outcome_is_retried_with_same_idempotency_key() {
    let created = response(200, &[], r#"{"key":"a","status":201,"revision":7,"value":"1"}"#);
    let server = Server::start([String::new(), created.clone(), created]).await;
    let client = server.client().with_retries(RETRY_TIMEOUT);
    assert_eq!(client.add("a", 1).await.unwrap().revision, 7);
    client.add("a", 1).await.unwrap();
    let keys = server.head_lines("idempotency-key: ");
    assert!(keys[0] == keys[1] && keys[0] != keys[2], "{keys:?}");
}

#[tokio::test]
async fn rejected_retry_keeps_earlier_outcome_unknown() {
    let client = retrying_client([String::new(), response(429, &["retry-after: 60"], "")]).await;
    let error = client.add("a", 1).await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::Unknown, "{error:?}");
}
