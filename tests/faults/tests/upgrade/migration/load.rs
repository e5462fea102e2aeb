//! A write load that release 0.1.0 supports, and the verification of its acknowledged writes.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use kvfleet_api::{Code, tenant::DeleteMode};
use kvfleet_client::data::{Client, Error, PutOptions, ScanOptions};
use kvfleet_faults::fault_cluster::{FaultCluster, TENANT};
use kvfleet_harness::wait;
use tokio::task::JoinSet;

use super::TIMEOUT;

/// `tight` is mostly at its key quota, with records that expire. `doomed` is deleted.
pub const TENANTS: &str = "- {name: tight, quota: {keys: 15}}\n- {name: doomed}\n";
const WRITERS: usize = 8;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// By tenant and key: the acknowledged value and revision, or `None` after an acknowledged deletion.
type Acknowledged = BTreeMap<(&'static str, String), Option<(Vec<u8>, u64)>>;

#[derive(Default)]
struct Progress {
    writes: wait::Progress,
    quota_rejections: AtomicU64,
    /// Permanent writes of `tight` after its first rejection. They succeed only because other records have expired.
    after_expiry: AtomicU64,
}

pub struct MigrationLoad {
    /// By tenant and member, with the tokens that release 0.1.0 wrote.
    clients: BTreeMap<(&'static str, usize), Client>,
    /// Index of the member that receives the writes.
    target: usize,
    progress: Arc<Progress>,
    writers: JoinSet<Acknowledged>,
    acknowledged: Acknowledged,
    has_deleted_tenant: bool,
}

impl MigrationLoad {
    pub async fn start(cluster: &FaultCluster, target: usize) -> Result<MigrationLoad> {
        let mut clients = BTreeMap::new();
        for tenant in [TENANT, "tight", "doomed"] {
            for number in 0..cluster.size() {
                clients.insert((tenant, number), cluster.tenant_client(tenant, number, REQUEST_TIMEOUT).await?);
            }
        }
        let progress = Arc::<Progress>::default();
        let mut writers = JoinSet::new();
        for writer in 0..WRITERS {
            writers.spawn(write(cluster.client(target, REQUEST_TIMEOUT)?, writer, Arc::clone(&progress)));
        }
        writers.spawn(write_at_quota(clients[&("tight", target)].clone(), Arc::clone(&progress)));
        Ok(MigrationLoad {
            clients,
            target,
            progress,
            writers,
            acknowledged: Acknowledged::new(),
            has_deleted_tenant: false,
        })
    }

    /// Waits until this many more writes are acknowledged.
    pub async fn wait_for_writes(&self, count: usize) -> Result<()> {
        self.progress.writes.wait_for(count).await
    }

    pub async fn write_mebibytes(&self, count: usize) -> Result<()> {
        for _ in 0..count {
            self.put_until_acknowledged(TENANT, "large", vec![7; 1 << 20]).await?;
        }
        Ok(())
    }

    /// Waits for quota rejections and expiry, then deletes a tenant that has more records than one reap removes.
    pub async fn expire_and_delete(&mut self, cluster: &FaultCluster) -> Result<()> {
        let fill = async |first: usize| {
            for number in (first..1_040).step_by(16) {
                self.put_until_acknowledged("doomed", &number.to_string(), Vec::new()).await?;
            }
            anyhow::Ok(())
        };
        futures::future::try_join_all((0..16).map(fill)).await?;
        let has_expired = async || (self.progress.after_expiry.load(Relaxed) > 0).then_some(()).context("no expiry");
        wait::until(TIMEOUT, has_expired).await?;
        let admin = cluster.group.admin()?;
        let port = cluster.admin_port(self.target);
        wait::until(TIMEOUT, async || {
            Ok(admin.delete_tenant(port, "doomed", "standalone", DeleteMode::Delete).await?)
        })
        .await?;
        self.has_deleted_tenant = true;
        Ok(())
    }

    /// Writes one more record, which [`MigrationLoad::check`] then expects.
    pub async fn add(&mut self, key: &str) -> Result<()> {
        let revision = self.put_until_acknowledged(TENANT, key, key.into()).await?;
        self.acknowledged.insert((TENANT, key.to_owned()), Some((key.into(), revision)));
        Ok(())
    }

    async fn put_until_acknowledged(&self, tenant: &'static str, key: &str, value: Vec<u8>) -> Result<u64> {
        let client = &self.clients[&(tenant, self.target)];
        let options = PutOptions::default();
        wait::until(TIMEOUT, async || Ok(client.put(key, value.clone(), &options).await?.revision)).await
    }

    /// Stops the writers.
    pub async fn finish(&mut self) -> Result<()> {
        self.progress.writes.stop();
        while let Some(acknowledged) = self.writers.join_next().await {
            self.acknowledged.append(&mut acknowledged?);
        }
        println!("{} keys were acknowledged", self.acknowledged.len());
        Ok(())
    }

    /// Checks that each of these members has every acknowledged write, and that exactly the tokens of existing tenants work.
    pub async fn check(&self, cluster: &mut FaultCluster, members: impl IntoIterator<Item = usize>) -> Result<()> {
        for number in members {
            cluster.wait_ready(number).await?;
            let mut found = BTreeMap::new();
            for tenant in [TENANT, "tight"] {
                let records = wait::until(TIMEOUT, async || records(&self.clients[&(tenant, number)]).await).await?;
                found.extend(records.into_iter().map(|(key, record)| ((tenant, key), record)));
            }
            for (key, expected) in &self.acknowledged {
                let revision = |record: Option<&(Vec<u8>, u64)>| record.map(|(_, revision)| *revision);
                ensure!(
                    found.get(key) == expected.as_ref(),
                    "member {number}: {key:?} has revision {:?}, but {:?} was acknowledged",
                    revision(found.get(key)),
                    revision(expected.as_ref())
                );
            }
            let doomed = self.clients[&("doomed", number)].get("0").await;
            let is_rejected = matches!(&doomed, Err(Error::Refused(problem)) if matches!(problem.status, 401 | 403));
            ensure!(is_rejected == self.has_deleted_tenant, "member {number}: {doomed:?}");
        }
        Ok(())
    }
}

/// Reads all records with a linearizable scan, which each member serves from its own rows.
async fn records(client: &Client) -> Result<BTreeMap<String, (Vec<u8>, u64)>> {
    let mut options = ScanOptions {
        limit: Some(1_000),
        ..ScanOptions::default()
    };
    let mut records = BTreeMap::new();
    loop {
        let page = client.scan(&options).await?;
        for record in page.items {
            records.insert(record.key, (record.value.context("no value")?.to_vec(), record.revision));
        }
        options.cursor = page.cursor;
        if options.cursor.is_none() {
            return Ok(records);
        }
    }
}

/// Creates, overwrites and deletes small and large records. A key whose last write has an unknown outcome is not used again.
async fn write(client: Client, writer: usize, progress: Arc<Progress>) -> Acknowledged {
    let mut acknowledged = Acknowledged::new();
    for number in (0..).take_while(|_| progress.writes.is_running()) {
        let key = format!("{writer}/{number}");
        let mut last = None;
        for step in 0..=number % 3 {
            let value = format!("{key} {step} ")
                .repeat(if (number + step) % 5 == 0 { 200 } else { 1 })
                .into_bytes();
            let outcome = match step {
                2 => client.delete(&key).await.map(|_| None),
                _ => client
                    .put(&key, value.clone(), &PutOptions::default())
                    .await
                    .map(|written| Some((value, written.revision))),
            };
            last = outcome.ok();
            if last.is_none() {
                tokio::time::sleep(wait::POLL_INTERVAL).await;
                break;
            }
            progress.writes.record();
        }
        acknowledged.extend(last.map(|last| ((TENANT, key), last)));
    }
    acknowledged
}

/// Fills the key quota with records that expire, and keeps a few of the writes that fit only because others have expired.
async fn write_at_quota(client: Client, progress: Arc<Progress>) -> Acknowledged {
    let mut acknowledged = Acknowledged::new();
    for number in (0_u64..).take_while(|_| progress.writes.is_running()) {
        let was_full = progress.quota_rejections.load(Relaxed) > 0;
        let is_permanent = was_full && acknowledged.len() < 5;
        // The TTL grows until the quota is reached, because a slow writer would never have enough records at once.
        let ttl_ms = if was_full { 1_000 } else { 1_000 + 250 * number };
        let options = PutOptions {
            ttl: (!is_permanent).then_some(Duration::from_millis(ttl_ms)),
            ..PutOptions::default()
        };
        let key = number.to_string();
        match client.put(&key, "value", &options).await {
            Ok(written) if is_permanent => {
                acknowledged.insert(("tight", key), Some(("value".into(), written.revision)));
                progress.after_expiry.fetch_add(1, Relaxed);
            }
            Ok(_) => {}
            Err(error) => {
                let is_quota = matches!(error, Error::Refused(problem) if problem.code == Code::KeyCountExceeded);
                progress.quota_rejections.fetch_add(is_quota.into(), Relaxed);
                tokio::time::sleep(wait::POLL_INTERVAL).await;
            }
        }
    }
    acknowledged
}
