//! Tests of token rotation in a mounted Secret.

use std::{
    fs,
    path::{Path, PathBuf},
};

use kvfleet_api::{Code, Problem};
use serde_json::json;

use super::{
    scripted::{Server, response},
    transfer::export_response,
};
use crate::data::{ChangesOptions, Client, Error, ExportOptions};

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

pub fn tokens(server: &Server) -> Vec<String> {
    server.head_lines("authorization: bearer ")
}

#[tokio::test]
async fn every_request_type_reloads_token_file_after_401() {
    let changes = json!({"changes": [{"type": "delete", "key": "a", "revision": 2, "time": ""}], "revision": 2});
    let successes = [
        response(204, &["kv-existed: true"], ""),
        response(200, &[], &changes.to_string()),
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
