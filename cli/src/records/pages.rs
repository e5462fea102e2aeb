//! Pages of scans and of the change feed. Their entries stay as the member encoded them, so that numbers keep their digits.

use kvfleet_client::data::Change;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::{
    connect::{TenantConnection, parse_response},
    error::Result,
};

#[derive(Deserialize)]
pub struct ScanPage {
    pub items: Vec<Box<RawValue>>,
    #[serde(default)]
    pub prefixes: Vec<Box<RawValue>>,
    pub cursor: Option<String>,
}

#[derive(Deserialize)]
pub struct ChangesPage {
    pub changes: Vec<Box<RawValue>>,
    pub revision: u64,
}

/// Returns the revision after which the feed has the changes from `time` on.
pub async fn revision_before(tenant: &TenantConnection, prefix: Option<&str>, time: &str) -> Result<u64> {
    let query = [
        ("prefix", prefix),
        ("since_time", Some(time)),
        ("limit", Some("1")),
        ("timeout", Some("0s")),
    ];
    let page: ChangesPage = tenant.read_json("changes", &query).await?;
    match page.changes.first() {
        Some(first) => Ok(parse_response::<Change>(first.get().as_bytes())?.revision.saturating_sub(1)),
        None => Ok(page.revision),
    }
}
