//! Pages of scans and of the change feed. Their entries stay as the member encoded them, so that numbers keep their digits.

use serde::Deserialize;
use serde_json::value::RawValue;

#[derive(Deserialize)]
pub struct ScanPage {
    pub items: Vec<Box<RawValue>>,
    #[serde(default)]
    pub prefixes: Vec<Box<RawValue>>,
    pub cursor: Option<String>,
    pub revision: u64,
}

#[derive(Deserialize)]
pub struct ChangesPage {
    pub changes: Vec<Box<RawValue>>,
    pub revision: u64,
}
