//! Lists all keys of a prefix with their sizes. One request is in flight at a time, and the members charge it to the tenant.

use kvfleet_api::usage::Usage;

use super::{
    listing::KeyPage,
    tally::{Entry, Largest, Tally},
};
use crate::{connect::TenantConnection, error::Result};

const PAGE_SIZE: u32 = 1_000;
/// REST applications use the first, and Redis applications the second.
const DEFAULT_DELIMITERS: [&str; 2] = ["/", ":"];

pub struct SizeScan {
    tally: Tally,
    cursor: Option<String>,
    is_complete: bool,
}

/// The result of a scan so far.
pub struct SizeReport {
    pub largest: Largest,
    pub is_complete: bool,
}

impl SizeScan {
    /// Without a `delimiter`, both `/` and `:` end the name of a folder. A ranking has up to `limit` entries.
    pub fn new(prefix: &str, delimiter: Option<&str>, limit: usize) -> Self {
        let delimiters = delimiter.map_or_else(|| DEFAULT_DELIMITERS.map(str::to_owned).to_vec(), |text| vec![text.to_owned()]);
        SizeScan {
            tally: Tally::new(prefix, delimiters, limit),
            cursor: None,
            is_complete: false,
        }
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub fn scanned_keys(&self) -> u64 {
        self.tally.total().keys
    }

    /// Adds the next page. `read` has the consistency parameters. After an error or a cancellation, the next call reads the same page.
    pub async fn advance(&mut self, tenant: &TenantConnection, read: &[(&'static str, Option<String>)]) -> Result<()> {
        let own = [
            ("prefix", Some(self.tally.total().name.clone()).filter(|prefix| !prefix.is_empty())),
            ("limit", Some(PAGE_SIZE.to_string())),
            ("cursor", self.cursor.clone()),
            ("sizes", Some("true".to_owned())),
        ];
        let page: KeyPage = tenant.read_json("keys", &[&own, read].concat()).await?;

        for item in page.items {
            self.tally.add(item.key, item.quota_bytes);
        }
        self.is_complete = page.cursor.is_none();
        self.cursor = page.cursor;
        Ok(())
    }

    pub fn report(&self) -> SizeReport {
        SizeReport {
            largest: self.tally.clone().finish(),
            is_complete: self.is_complete,
        }
    }
}

impl SizeReport {
    /// Returns the key, or else the deepest ranked folder, that has more than half of the bytes.
    pub fn most_bytes(&self) -> Option<&Entry> {
        let Largest {
            total,
            folders_by_bytes,
            keys,
            ..
        } = &self.largest;
        folders_by_bytes.iter().chain(keys).rfind(|entry| entry.bytes > total.bytes / 2)
    }

    /// Returns the deepest ranked folder that has more than half of the keys.
    pub fn most_keys(&self) -> Option<&Entry> {
        let Largest {
            total, folders_by_keys, ..
        } = &self.largest;
        folders_by_keys.iter().rfind(|entry| entry.keys > total.keys / 2)
    }

    /// Returns the bytes of `usage` that a complete scan of all keys did not find, if they exceed 1% of it.
    pub fn unlisted_bytes(&self, usage: &Usage) -> Option<u64> {
        let total = &self.largest.total;
        let unlisted = usage.storage.used.saturating_sub(total.bytes);
        (self.is_complete && total.name.is_empty() && unlisted > usage.storage.used / 100).then_some(unlisted)
    }
}

/// Formats a share of a quota. It is rounded down, so that only a full quota shows 100%.
pub fn share(used: u64, quota: u64) -> String {
    match u128::from(used) * 100 / u128::from(quota.max(1)) {
        0 if used > 0 => "<1%".to_owned(),
        percent => format!("{percent}%"),
    }
}
