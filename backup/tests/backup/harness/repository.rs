//! Reads an unencrypted repository in a directory, without restoring it.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use kvfleet_backup::{
    catalog::{self, Catalog},
    merge::{MergeOptions, Merger, Source, TempSpace, Tombstones},
    repository::{Access, Repository, RepositoryOptions, keys::Identities},
};
use serde_json::Value;

use super::eventually;

pub fn open_repository(directory: &Path) -> Result<Repository> {
    let options = RepositoryOptions {
        repository: directory.display().to_string(),
        ..RepositoryOptions::default()
    };
    Ok(Repository::open(&options, Access::Existing)?)
}

/// The only cluster of a repository, as it was listed at one time.
pub struct Backup {
    pub repository: Repository,
    pub catalog: Catalog,
}

impl Backup {
    pub async fn load(directory: &Path) -> Result<Self> {
        let repository = open_repository(directory)?;
        let cluster = catalog::source_cluster(&repository, None).await?;
        let catalog = Catalog::load(&repository, &catalog::timelines(&repository, &cluster).await?).await?;
        Ok(Backup { repository, catalog })
    }

    /// Returns the keys and text values of a tenant at its newest recovery point, or at the newest one up to a time. Verifies the point's
    /// fingerprint if it has one.
    pub async fn records(&self, tenant: &str, time_ms: Option<u64>) -> Result<BTreeMap<String, String>> {
        let records = self.binary_records(tenant, time_ms).await?.into_iter();
        records.map(|(key, value)| Ok((key, String::from_utf8(value)?))).collect()
    }

    /// Like [`Self::records`], for values of any bytes.
    pub async fn binary_records(&self, tenant: &str, time_ms: Option<u64>) -> Result<BTreeMap<String, Vec<u8>>> {
        let source = Source::new(self.repository.clone(), Identities::default());
        let chain = self.catalog.select(tenant, time_ms)?;
        let options = MergeOptions {
            expiry_ms: chain.point_ms(),
            tombstones: Tombstones::Omit,
        };
        let mut stream = Merger::stream_chain(&source, &chain, &TempSpace::new(None)?, options).await?;
        let mut records = BTreeMap::new();
        while let Some(batch) = stream.next_batch().await {
            for line in serde_json::Deserializer::from_slice(&batch.lines).into_iter::<Value>() {
                let line = line?;
                let value = match (line["value_base64"].as_str(), line["value"].as_str()) {
                    (Some(encoded), _) => STANDARD.decode(encoded)?,
                    (None, Some(text)) => text.into(),
                    (None, None) => line["value"].to_string().into(),
                };
                records.insert(line["key"].as_str().unwrap().to_owned(), value);
            }
        }
        stream.finish().await?;
        Ok(records)
    }

    /// Returns the number of a tenant's complete full copies, in all timelines.
    pub fn count_fulls(&self, tenant: &str) -> usize {
        self.catalog.histories(tenant).map(|history| history.coverages().len()).sum()
    }

    /// Returns the number of increments that belong to a single tenant.
    pub fn count_own_increments(&self, tenant: &str) -> usize {
        self.catalog
            .histories(tenant)
            .map(|history| history.tenant().increments.len())
            .sum()
    }

    /// Waits until a tenant's newest recovery point has exactly these records.
    pub async fn wait_for(directory: &Path, tenant: &str, expected: &[(&str, &str)]) -> Self {
        eventually(async || {
            let backup = Backup::load(directory).await?;
            let records = backup.records(tenant, None).await?;
            let found: Vec<_> = records.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
            ensure!(found == expected, "the tenant {tenant} has {found:?}");
            Ok(backup)
        })
        .await
    }
}
