//! Tests of token renewal: rotation in a mounted Secret, and the timing and failures of a session's refresh.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use kvfleet_api::{Code, Problem};
use serde_json::json;

use super::{
    scripted::{Server, response},
    transfer::export_response,
};
use crate::data::{Ack, ChangesOptions, Client, Error, ExportOptions, UserUpdate};

pub fn unauthorized() -> String {
    let problem = Problem::new(Code::TokenInvalid, "revoked", "t");
    response(401, &[], &serde_json::to_string(&problem).unwrap())
}

fn secret(name: &str, server: &Server) -> PathBuf {
    let directory = std::env::temp_dir().join(format!("kvfleet-secret-{name}-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("endpoint"), format!("{}\n", server.endpoint)).unwrap();
    fs::write(directory.join("token"), "first\n").unwrap();
    directory
}

/// Returns a client that reads its token again only after a 401, so that its requests do not depend on timing.
fn unpolled_client(directory: &Path) -> Client {
    Client::from_secret(directory).unwrap().with_token_file(directory.join("token"))
}

fn deletion_stream(revision: u64) -> String {
    let change = json!({"type": "delete", "key": "a", "revision": revision, "time": ""});
    response(200, &[], &format!("{change}\n"))
}

pub fn tokens(server: &Server) -> Vec<String> {
    server.head_lines("authorization: bearer ")
}

#[tokio::test]
async fn token_in_typographic_quotes_gets_the_servers_rejection() {
    let server = Server::start([unauthorized()]).await;
    let error = Client::new(&server.endpoint, "“first”").unwrap().delete("a").await.unwrap_err();
    assert!(error.is_token_rejected(), "{error}");
    assert_eq!(tokens(&server), ["“first”"]);
}

#[tokio::test]
async fn every_request_type_reloads_token_file_after_401() {
    let successes = [
        response(204, &["kv-existed: true"], ""),
        deletion_stream(2),
        export_response(&[], &json!({"end": true, "count": 0})),
    ];
    let server = Server::start(successes.into_iter().flat_map(|success| [unauthorized(), success])).await;
    let directory = secret("rotated", &server);
    let client = unpolled_client(&directory);
    let rotate = |token| fs::write(directory.join("token"), token).unwrap();

    rotate("second");
    assert!(client.delete("a").await.unwrap());
    rotate("third");
    assert_eq!(client.changes(ChangesOptions::default()).next().await.unwrap().key, "a");
    rotate("fourth");
    assert_eq!(client.export_records(ExportOptions::default()).next().await.unwrap(), None);

    assert_eq!(tokens(&server), ["first", "second", "second", "third", "third", "fourth"]);
    assert!(!format!("{client:?}").contains("fourth"));
    fs::remove_dir_all(directory).unwrap();
}

#[tokio::test]
async fn token_file_may_have_bom_or_be_utf16() {
    let server = Server::start([unauthorized(), response(204, &["kv-existed: true"], "")]).await;
    let directory = secret("encoded", &server);
    fs::write(directory.join("token"), "\u{FEFF}first\r\n").unwrap();
    let client = unpolled_client(&directory);
    let utf16: Vec<u8> = "\u{FEFF}second\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(directory.join("token"), utf16).unwrap();

    assert!(client.delete("a").await.unwrap());
    assert_eq!(tokens(&server), ["first", "second"]);
    fs::remove_dir_all(directory).unwrap();
}

#[tokio::test]
async fn unchanged_or_missing_token_file_causes_no_retry() {
    let server = Server::start([unauthorized(), unauthorized()]).await;
    let directory = secret("unchanged", &server);
    let client = unpolled_client(&directory);
    assert!(matches!(client.get("a").await, Err(Error::Refused(_))));
    fs::remove_dir_all(&directory).unwrap();
    assert!(matches!(client.get("a").await, Err(Error::Refused(_))));
    assert_eq!(tokens(&server), ["first", "first"]);
    assert!(Client::from_secret(&directory).unwrap_err().to_string().contains("endpoint"));
}

#[tokio::test]
async fn rotated_token_is_used_before_the_old_one_is_rejected() {
    let server = Server::start([response(204, &["kv-existed: true"], "")]).await;
    let directory = secret("polled", &server);
    let client = Client::from_secret(&directory).unwrap();
    fs::write(directory.join("token"), "second").unwrap();
    // The poll interval must pass.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert!(client.delete("a").await.unwrap());
    assert_eq!(tokens(&server), ["second"]);
    fs::remove_dir_all(directory).unwrap();
}

fn pair(number: u32, expires_in: u64) -> String {
    let access = format!("access-{number}");
    let refresh = format!("refresh-{number}");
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
    let second = client.clone();
    let third = client.clone();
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
    let problem = Problem::new(Code::LoginFailed, "wrong", "t");
    let server = Server::start([pair(1, 900), response(401, &[], &json!(problem).to_string())]).await;
    let update = UserUpdate::default().with_password("a").with_current_password("b");
    let error = login(&server).await.update_user("ada", &update, Ack::Quorum).await.unwrap_err();
    assert!(error.to_string().contains("login-failed"), "{error}");
}

#[tokio::test]
async fn idle_feed_outlives_several_tokens_and_ends_with_its_session() {
    let end = json!({"type": "end", "revision": 7, "problem": Problem::new(Code::TokenExpired, "expired", "t")});
    let expired = response(200, &[], &format!("{end}\n"));
    let renewals = [pair(1, 900), unauthorized(), pair(2, 900), expired, unauthorized(), pair(3, 900)];
    let rest = [deletion_stream(8), unauthorized(), unauthorized()];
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
    assert!(last.contains("export?start_after=a&") && last.contains("access-2"), "{last}");
}
