//! Reads the record that a write has made, for its response.

use tokio::time::Instant;

use super::{
    memory::UNTRACKED_BYTES,
    principal::Principal,
    read::{CountAs, GetResult, ReadOptions},
    service::App,
};
use crate::{
    protocol::problem::Failure,
    state::{Change, Record},
};

impl App {
    /// Like [`App::get`], for the record with this revision. If a later write has changed it, it comes from the recent changes. It is
    /// absent if they do not have all of it.
    pub async fn get_written(
        &self,
        principal: &Principal,
        tenant: &str,
        key: &str,
        revision: u64,
        deadline: Instant,
        response_len: impl Fn(&Record, u64) -> u64,
    ) -> Result<GetResult, Failure> {
        let options = ReadOptions {
            consistency: kvfleet_api::record::Consistency::Any,
            min_revision: Some(revision),
            count_as: CountAs::Part,
        };
        let mut found = self.get(principal, tenant, key, options, deadline, &response_len).await?;
        if found.record.as_ref().is_some_and(|record| record.revision == revision) {
            return Ok(found);
        }
        let change = self.feeds.cached_change(found.info.tenant, key, revision);
        found.record = change.and_then(|change| complete_record(change, found.record.take()));
        found.share = None;
        let bytes = found.record.as_ref().map_or(0, |record| response_len(record, found.info.now_ms));
        if bytes > UNTRACKED_BYTES {
            found.share = Some(self.memory(&found.admission).acquire(bytes, deadline).await?);
        }
        Ok(found)
    }
}

/// A change has neither a long list nor a large value that the write has left as it was. The current record may still have the latter.
fn complete_record(mut change: Change, current: Option<Record>) -> Option<Record> {
    if let Some(location) = change.unchanged_value() {
        change.value = Some(current.filter(|current| current.header.value == location)?.value);
    }
    change.record().ok()?.filter(|record| record.header.long_list().is_none())
}
