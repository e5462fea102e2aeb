//! Checks whether a finished export is a snapshot. A member reads each chunk separately, so concurrent writes may be in some and not others.

use kvfleet_client::data::ScanOptions;
use tokio::time::Instant;

use crate::{
    connect::TenantConnection,
    error::{Error, Result},
    records::pages::{ChangesPage, ScanPage},
};

/// Whether the `count` records that were read from revision `start` on are the state at one point in time.
pub async fn verify(tenant: &TenantConnection, prefix: Option<&str>, start: u64, count: u64) -> Result<bool> {
    if current_revision(tenant, prefix).await? == start {
        return Ok(true);
    }
    // A range delete hides records long before the feed reports them. If the feed has no change, the current records are a subset of the
    // exported ones, so an equal count means an equal set.
    let options = ScanOptions {
        prefix: prefix.map(str::to_owned),
        ..ScanOptions::default()
    };
    let is_same_count = tenant.client().await?.count(&options).await? == count;
    Ok(!has_changed(tenant, prefix, start).await? && is_same_count)
}

async fn current_revision(tenant: &TenantConnection, prefix: Option<&str>) -> Result<u64> {
    let query = [("prefix", prefix), ("limit", Some("1")), ("keys_only", Some("true"))];
    Ok(tenant.read_json::<ScanPage>("keys", &query).await?.revision)
}

async fn has_changed(tenant: &TenantConnection, prefix: Option<&str>, mut since: u64) -> Result<bool> {
    // The feed of a lagging member ends early, so a linearizable read sets the revision that it must reach.
    let (now, deadline) = (current_revision(tenant, prefix).await?, Instant::now() + tenant.timeout());
    while Instant::now() < deadline {
        let start = since.to_string();
        let query = [
            ("prefix", prefix),
            ("since", Some(&start)),
            ("limit", Some("1")),
            ("timeout", Some("50ms")),
        ];
        let page: ChangesPage = tenant.read_json("changes", &query).await?;
        if !page.changes.is_empty() || page.revision >= now {
            return Ok(!page.changes.is_empty());
        }
        since = page.revision;
    }
    Err(Error::unavailable("the change feed did not reach the current revision"))
}
