//! Reads all records of a tenant, and compares them with a restore of its backup.

use anyhow::{Result, ensure};
use kvfleet_client::data::{Client, Record, ScanOptions};
use serde_json::json;

use crate::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    port_forward::PortForward,
    probe::Credentials,
    wait,
};

/// Returns the records of all pages, in key order.
pub async fn scan(client: &Client, prefix: Option<&str>) -> Result<Vec<Record>> {
    let mut options = ScanOptions {
        prefix: prefix.map(str::to_owned),
        limit: Some(1_000),
        ..ScanOptions::default()
    };
    let mut records = Vec::new();
    loop {
        let page = match client.scan(&options).await {
            // The client does not retry if a member is killed while it sends the body.
            Err(error) if error.is_retryable() => client.scan(&options).await?,
            result => result?,
        };
        records.extend(page.items);
        options.cursor = page.cursor;
        if options.cursor.is_none() {
            return Ok(records);
        }
    }
}

/// The records that a tenant had while nothing wrote to it.
#[derive(Debug)]
pub struct TenantSnapshot<'a> {
    namespace: &'a Namespace,
    cluster: &'a str,
    tenant: &'a str,
    pub records: Vec<Record>,
}

impl<'a> TenantSnapshot<'a> {
    /// Reads the records through a port-forward. Fails if there are none.
    pub fn read(namespace: &'a Namespace, cluster: &'a str, tenant: &'a str) -> Result<Self> {
        let forward = PortForward::service(namespace, cluster)?;
        let Credentials { endpoint, token } = Credentials::of(namespace, tenant)?.with_host(&forward.address);
        let client = Client::new(&endpoint, &token)?.with_retries(TIMEOUT);
        let records = tokio::runtime::Runtime::new()?.block_on(scan(&client, None))?;
        ensure!(!records.is_empty(), "the tenant {tenant} has no records");
        Ok(TenantSnapshot {
            namespace,
            cluster,
            tenant,
            records,
        })
    }

    /// Restores the tenant's recovery point at `time`, or its newest, into the new tenant `into`. Fails unless that gets exactly these
    /// records, with their revisions and times. The KvBackup must have the cluster's name.
    pub fn verify_restore(&self, into: &str, time: Option<&str>) -> Result<()> {
        let namespace = self.namespace;
        let cluster = self.cluster;
        namespace.apply(&manifest::tenant(into, cluster, ""))?;
        namespace.ready(&format!("tenant/{into}"))?;
        let tenants = json!([{ "name": self.tenant, "into": into }]);
        let spec = json!({ "clusterRef": { "name": cluster }, "from": { "backupRef": cluster }, "tenants": tenants, "time": time });
        namespace.apply(&manifest::resource("KvRestore", into, &spec))?;
        let restore = format!("kvrestore/{into}");
        wait::until_true(&restore, 3 * TIMEOUT, || namespace.condition(&restore, "Ready", "True"))?;
        let restored = TenantSnapshot::read(namespace, cluster, into)?.records;
        ensure!(
            restored == self.records,
            "{restore} has {} of {} records; the first difference, as restored and expected: {:?}",
            restored.len(),
            self.records.len(),
            restored.iter().zip(&self.records).find(|(found, expected)| found != expected)
        );
        println!("{restore} has all {} records of {}", restored.len(), self.tenant);
        Ok(())
    }
}
