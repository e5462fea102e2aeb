//! A listing of keys with their sizes.

use serde::Deserialize;

/// A page of a listing with `sizes=true`.
#[derive(Deserialize)]
pub struct KeyPage {
    pub items: Vec<ListedKey>,
    #[serde(default)]
    pub prefixes: Vec<ListedFolder>,
    pub cursor: Option<String>,
}

#[derive(Deserialize)]
pub struct ListedKey {
    pub key: String,
    pub kind: String,
    pub content_type: Option<String>,
    pub expires_at: Option<String>,
    pub quota_bytes: u64,
}

#[derive(Deserialize)]
pub struct ListedFolder {
    pub prefix: String,
}
