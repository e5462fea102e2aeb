//! Predicts the result of an import without writing: its conflicts, and the tenant's usage afterwards.

use std::{collections::HashMap, time::Duration};

use kvfleet_api::usage::Usage;
use kvfleet_client::data::ScanOptions;
use serde_json::json;

use super::{
    record::{Invalid, Omission, OnConflict, OnInvalid, Skip},
    report::Report,
    request::Request,
    sink::Batch,
    write::CONFLICT,
};
use crate::{
    connect::{Effect, TenantConnection},
    error::{Error, ErrorKind, Result},
    output::{bytes, count},
    sized_record::{SizedRecord, SizedRecords},
};

pub struct Check<'a> {
    connection: &'a TenantConnection,
    usage: Usage,
    on_conflict: OnConflict,
    retry_timeout: Duration,
    /// False if the token may not read the keys.
    sees_existing: bool,
    conflicts: u64,
    new_keys: u64,
    replaced_keys: u64,
    written_bytes: u64,
    replaced_bytes: u64,
    /// The largest record that still uses quota while the parts of its replacement arrive.
    overlap_bytes: u64,
}

impl<'a> Check<'a> {
    pub fn new(connection: &'a TenantConnection, usage: Usage, on_conflict: OnConflict, retry_timeout: Duration) -> Self {
        Check {
            connection,
            usage,
            on_conflict,
            retry_timeout,
            sees_existing: true,
            conflicts: 0,
            new_keys: 0,
            replaced_keys: 0,
            written_bytes: 0,
            replaced_bytes: 0,
            overlap_bytes: 0,
        }
    }

    pub async fn batch(&mut self, batch: Batch, report: &mut Report) -> Result<()> {
        let existing = self.existing(&batch).await?;
        for (position, record) in &batch.records {
            match (existing.get(&record.key), self.on_conflict) {
                (Some(_), OnConflict::Skip) => report.omit(&Omission::skipped(*position, &record.key, Skip::Exists))?,
                (Some(_), OnConflict::Fail | OnConflict::Stop) => {
                    self.conflicts += 1;
                    report.omit(&Omission::refused(*position, Invalid::new(&record.key, CONFLICT)))?;
                }
                (replaced, _) => {
                    report.add_written(1);
                    self.new_keys += u64::from(replaced.is_none());
                    self.replaced_keys += u64::from(replaced.is_some());
                    self.written_bytes += record.charge;
                    self.replaced_bytes += replaced.unwrap_or(&0);
                    if record.has_parts
                        && let Some(bytes) = replaced
                    {
                        self.overlap_bytes = self.overlap_bytes.max(*bytes);
                    }
                }
            }
        }
        Ok(())
    }

    pub fn replaced_keys(&self) -> u64 {
        self.replaced_keys
    }

    /// Returns the keys of the batch that exist in the tenant, with their sizes.
    async fn existing(&mut self, batch: &Batch) -> Result<HashMap<String, u64>> {
        let mut existing = HashMap::new();
        let mut keys: Vec<_> = batch.records.iter().map(|(_, record)| record.key.clone()).collect();
        while self.usage.keys.used > 0 && self.sees_existing && !keys.is_empty() {
            let request = Request::new(Effect::Read, "batch/get", json!({"keys": keys}).to_string())?;
            // With a limit, the member lists the keys that do not fit instead of failing.
            let request = request.with_parameter("max_bytes", "1048576");
            match request.send(self.connection, self.retry_timeout).await {
                Ok(SizedRecords { items, left }) if left.len() < keys.len() => {
                    existing.extend(items.iter().map(|item| (item.record.key.clone(), size(item))));
                    keys = left;
                }
                Ok(_) => return Err(Error::other("the member returned none of the requested keys")),
                Err(error) if error.kind == ErrorKind::Denied => self.sees_existing = false,
                Err(error) => return Err(error),
            }
        }
        Ok(existing)
    }

    /// Fails if the import would stop before its end.
    pub async fn finish(&self, on_invalid: OnInvalid, report: &mut Report) -> Result<()> {
        let invalid = report.refused() - self.conflicts;
        if invalid > 0 && on_invalid == OnInvalid::Stop {
            let records = count(invalid, "record");
            return Err(Error::usage(format!(
                "{records} cannot be imported; correct the source, or pass --skip-invalid"
            )));
        }
        if self.conflicts > 0 {
            let message = format!("the tenant already has {} of the source", count(self.conflicts, "key"));
            return Err(Error::conflict(message));
        }
        if !self.sees_existing {
            report.warn("the token may not read the tenant's keys, so existing keys are counted as new".to_owned());
        }
        let Some(excess) = self.excess(self.usage.keys.used, self.usage.storage.used) else {
            return Ok(());
        };
        if self.usage.limits.evicts() {
            report.warn(format!("{excess}, so it will evict records"));
        } else if self.excess(0, self.replaced_bytes).is_some() || self.is_usage_exact().await {
            return Err(Error::new(ErrorKind::Denied, format!("{excess}; raise the Tenant's quota")));
        } else {
            report.warn(format!("{excess}, unless some of its records are being deleted or replaced"));
        }
        Ok(())
    }

    /// Describes the quota that the import exceeds in a tenant with this usage.
    fn excess(&self, used_keys: u64, used_bytes: u64) -> Option<String> {
        let keys = used_keys + self.new_keys;
        let limits = &self.usage.limits;
        let storage = (used_bytes + self.written_bytes + self.overlap_bytes).saturating_sub(self.replaced_bytes);
        let (needed, quota) = if keys > limits.quota_keys.max(used_keys) {
            (count(keys, "key"), count(limits.quota_keys, "key"))
        } else if storage > limits.quota_storage.max(used_bytes) {
            (bytes(storage), bytes(limits.quota_storage))
        } else {
            return None;
        };
        Some(format!("the tenant would hold {needed}, above its quota of {quota}"))
    }

    /// The usage includes the records of an unfinished range delete, which never block a write.
    async fn is_usage_exact(&self) -> bool {
        let Ok(client) = self.connection.client().await else { return false };
        self.sees_existing
            && client
                .count(&ScanOptions::default())
                .await
                .is_ok_and(|keys| keys >= self.usage.keys.used)
    }
}

/// Returns the quota charge of a record, or slightly more for a list.
fn size(SizedRecord { record, size }: &SizedRecord) -> u64 {
    let meta: usize = record.meta.iter().map(|(name, value)| name.len() + value.len()).sum();
    (record.key.len() + meta) as u64 + size
}
