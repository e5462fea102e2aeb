//! Tests of the timing and the failures of a session's refresh, which a real member cannot produce on demand.

use std::time::Duration;

use kvfleet_api::{Code, Problem, error::ExtendedCode};
use serde_json::json;

use super::{
    scripted::{Server, response},
    token::{tokens, unauthorized},
    transfer::export_response,
};
use crate::data::{Ack, ChangesOptions, Client, ExportOptions, UserUpdate};

fn pair(number: u32, expires_in: u64) -> String {
    let (access, refresh) = (format!("access-{number}"), format!("refresh-{number}"));
    let body = json!({"access_token": access, "token_type": "Bearer", "expires_in": expires_in, "refresh_token": refresh});
    response(200, &[], &body.to_string())
}

fn deleted() -> String {
    response(204, &["kv-existed: true"], "")
}

async fn login(server: &Server) -> Client {
    server.client().login("ada", "correct horse").await.unwrap()
}

async fn wait_for_token(client: &Client, token: &str) {
    let renewed = async {
        while *client.token.current() != *token {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), renewed).await.unwrap();
}

#[tokio::test]
async fn clones_share_one_refresh_of_an_expired_token() {
    let server = Server::start([pair(1, 0), pair(2, 900), deleted(), deleted(), deleted()]).await;
    let client = login(&server).await;
    let (second, third) = (client.clone(), client.clone());
    tokio::try_join!(client.delete("a"), second.delete("b"), third.delete("c")).unwrap();
    assert_eq!(tokens(&server), ["refresh-1", "access-2", "access-2", "access-2"]);
    let debug = format!("{client:?}");
    assert!(
        !["access-", "refresh-", "horse"].iter().any(|secret| debug.contains(secret)),
        "{debug}"
    );
}

#[tokio::test]
async fn session_is_refreshed_in_the_last_third_of_the_lifetime() {
    // The request and the refresh may arrive in either order, and this response satisfies both.
    let either = pair(2, 900).replacen("connection", "kv-existed: true\r\nconnection", 1);
    let server = Server::start([pair(1, 3), either.clone(), either]).await;
    let client = login(&server).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    client.delete("a").await.unwrap();
    wait_for_token(&client, "access-2").await;
}

#[tokio::test]
async fn rejected_request_is_retried_only_once() {
    let server = Server::start([pair(1, 900), unauthorized(), pair(2, 900), unauthorized()]).await;
    assert!(login(&server).await.delete("a").await.unwrap_err().is_token_rejected());
    assert_eq!(tokens(&server), ["access-1", "refresh-1", "access-2"]);
}

#[tokio::test]
async fn lost_refresh_is_repeated_without_another_request() {
    let server = Server::start([pair(1, 900), String::new(), pair(2, 900)]).await;
    let client = login(&server).await;
    assert!(client.renew_token().await.unwrap_err().is_retryable());
    wait_for_token(&client, "access-2").await;
    assert_eq!(tokens(&server), ["refresh-1", "refresh-1"]);
}

#[tokio::test]
async fn cancelled_request_completes_its_refresh() {
    let server = Server::start([pair(1, 0), pair(2, 900)]).await;
    let client = login(&server).await;
    tokio::select! {
        biased;
        _ = client.delete("a") => panic!("the request cannot complete in its first poll"),
        () = std::future::ready(()) => {}
    }
    wait_for_token(&client, "access-2").await;
}

#[tokio::test]
async fn wrong_current_password_is_sent_once() {
    let failed = ExtendedCode::LOGIN_FAILED;
    let problem = Problem::new(failed.base, "wrong", "t").with_code(failed.text, failed.title);
    let server = Server::start([pair(1, 900), response(401, &[], &json!(problem).to_string())]).await;
    let update = UserUpdate::default().with_password("a").with_current_password("b");
    let error = login(&server).await.update_user("ada", &update, Ack::Quorum).await.unwrap_err();
    assert!(error.to_string().contains("login-failed"), "{error}");
}

#[tokio::test]
async fn idle_feed_outlives_several_tokens_and_ends_with_its_session() {
    let changes = json!({"changes": [{"type": "delete", "key": "a", "revision": 8, "time": ""}], "revision": 8});
    let renewals = [
        pair(1, 900),
        unauthorized(),
        pair(2, 900),
        unauthorized(),
        unauthorized(),
        pair(3, 900),
    ];
    let rest = [response(200, &[], &changes.to_string()), unauthorized(), unauthorized()];
    let server = Server::start(renewals.into_iter().chain(rest)).await;
    let mut feed = login(&server).await.changes(ChangesOptions {
        since: Some(7),
        ..ChangesOptions::default()
    });
    assert_eq!(feed.next().await.unwrap().revision, 8);
    let requests = server.requests();
    assert_eq!(
        requests.iter().filter(|request| request.head.contains("changes?since=7 ")).count(),
        4
    );
    assert!(feed.next().await.unwrap_err().is_token_rejected());
}

#[tokio::test]
async fn export_resumes_after_its_token_expires() {
    let expired = json!({"end": false, "problem": Problem::new(Code::TokenExpired, "expired", "t")});
    let first = export_response(&["a"], &expired);
    let rest = export_response(&[], &json!({"end": true, "count": 0}));
    let server = Server::start([pair(1, 900), first, unauthorized(), pair(2, 900), rest]).await;
    let mut export = login(&server).await.export_records(ExportOptions::default());
    assert_eq!(export.next().await.unwrap().unwrap().key, "a");
    assert_eq!(export.next().await.unwrap(), None);
    let last = server.requests().pop().unwrap().head;
    assert!(last.contains("export?start_after=a ") && last.contains("access-2"), "{last}");
}
