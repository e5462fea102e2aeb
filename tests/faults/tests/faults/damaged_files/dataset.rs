//! The acknowledged records of two tenants, and readers that compare a member's answers with them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Result, anyhow, ensure};
use kvfleet_client::data::{Client, Error, ExportOptions, Operation};
use kvfleet_faults::{fault_cluster::TENANT, rng::SeededRng};
use kvfleet_harness::{
    cluster::{Cluster, HIGH_RATE_LIMIT},
    wait::{self, Progress, TIMEOUT},
};
use tokio::task::JoinSet;

pub const TENANTS: [&str; 2] = [TENANT, "globex"];
/// Per tenant. Later writes overwrite and delete earlier ones.
const KEYS: usize = 3_000;
const BATCH_OPERATIONS: usize = 50;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

pub fn second_tenant() -> String {
    format!("- name: {}\n  {HIGH_RATE_LIMIT}\n", TENANTS[1])
}

pub fn both_tenants() -> String {
    format!("- name: {TENANT}\n  {HIGH_RATE_LIMIT}\n{}", second_tenant())
}

pub fn client(cluster: &Cluster, tenant: &str, member: usize) -> Result<Client> {
    cluster.client_with(tenant, &cluster.group.token(tenant)?, member, REQUEST_TIMEOUT)
}

/// Whether a member has reported that it cannot read its data.
pub fn is_internal(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Error::Refused(problem)) if problem.code_text() == "internal")
}

pub type Records = BTreeMap<String, String>;

/// The comparison of an answer with the acknowledged records.
type Compared = Result<()>;

#[derive(Default)]
pub struct Dataset {
    /// In the order of [`TENANTS`].
    pub records: [Arc<Records>; 2],
}

impl Dataset {
    /// Puts and deletes about `count` records. Some expire, and some have a value that is stored separately.
    pub async fn write(&mut self, cluster: &Cluster, member: usize, count: usize, rng: &mut SeededRng) -> Result<()> {
        for batch in 0..count.div_ceil(BATCH_OPERATIONS) {
            let mut changes = BTreeMap::new();
            for _ in 0..BATCH_OPERATIONS {
                let length = if rng.percent(10) { 3_000 } else { 400 };
                let value = rng.percent(90).then(|| text(length, rng));
                changes.insert(key(rng), value);
            }
            self.apply(cluster, member, batch % TENANTS.len(), changes).await?;
        }
        Ok(())
    }

    /// Puts `count` records of almost 1 MiB.
    pub async fn write_large(&mut self, cluster: &Cluster, member: usize, count: usize, rng: &mut SeededRng) -> Result<()> {
        for number in 0..count {
            let change = (format!("large-{number}"), Some(text(1_000_000, rng)));
            self.apply(cluster, member, 0, [change].into()).await?;
        }
        Ok(())
    }

    async fn apply(&mut self, cluster: &Cluster, member: usize, tenant: usize, changes: BTreeMap<String, Option<String>>) -> Result<()> {
        let operation = |(key, value): (&String, &Option<String>)| match value {
            Some(value) if key.ends_with('0') => Operation::put(key, value.as_str()).ttl(Duration::from_secs(86_400)),
            Some(value) => Operation::put(key, value.as_str()),
            None => Operation::delete(key),
        };
        let operations: Vec<_> = changes.iter().map(operation).collect();
        wait::until(TIMEOUT, async || {
            // The retries share an idempotency key, so that no attempt is applied after a later batch.
            let client = client(cluster, TENANTS[tenant], member)?.with_retries(TIMEOUT);
            Ok(client.batch(&operations).await?)
        })
        .await?;

        let records = Arc::make_mut(&mut self.records[tenant]);
        for (key, value) in changes {
            match value {
                Some(value) => records.insert(key, value),
                None => records.remove(&key),
            };
        }
        Ok(())
    }

    /// Reads every record and the usage through one member. The outer error is a failed request.
    pub async fn read_all(&self, cluster: &Cluster, member: usize) -> Result<Compared> {
        for (tenant, records) in TENANTS.iter().zip(&self.records) {
            let client = client(cluster, tenant, member)?;
            let compared = compare_export(&client, "", records)
                .await?
                .and(compare_usage(&client, records).await?);
            if compared.is_err() {
                return Ok(compared);
            }
        }
        Ok(Ok(()))
    }

    /// Like [`Dataset::read_all`], and repeats failed requests.
    pub async fn verify(&self, cluster: &Cluster, member: usize) -> Result<()> {
        wait::until(TIMEOUT, async || self.read_all(cluster, member).await).await?
    }
}

fn key(rng: &mut SeededRng) -> String {
    format!("key-{:04}", rng.index(KEYS))
}

fn text(length: usize, rng: &mut SeededRng) -> String {
    rng.bytes(length).into_iter().map(|byte| char::from(b'a' + byte % 26)).collect()
}

/// Compares each record when it arrives, so that an export that fails later is checked too.
async fn compare_export(client: &Client, prefix: &str, records: &Records) -> Result<Compared> {
    let mut expected = records.iter().filter(|(key, _)| key.starts_with(prefix));
    let mut export = client.export_records(ExportOptions {
        prefix: Some(prefix.to_owned()).filter(|prefix| !prefix.is_empty()),
        ..ExportOptions::default()
    });
    loop {
        let found = export.next().await?;
        let found = found.as_ref().map(|record| (&record.key, record.value.as_deref()));
        let expected = expected.next().map(|(key, value)| (key, Some(value.as_bytes())));
        if found != expected {
            let [found, expected] = [found, expected].map(|record| record.map(|(key, _)| key));
            return Ok(Err(anyhow!(
                "wrong answer: an export has {found:?} in place of the value of {expected:?}"
            )));
        }
        if found.is_none() {
            return Ok(Ok(()));
        }
    }
}

async fn compare_get(client: &Client, key: &str, records: &Records) -> Result<Compared> {
    let found = client.get(key).await?;
    let is_right = found.as_ref().map(|item| &item.value[..]) == records.get(key).map(String::as_bytes);
    Ok(is_right.then_some(()).ok_or_else(|| anyhow!("wrong answer: the value of {key}")))
}

async fn compare_usage(client: &Client, records: &Records) -> Result<Compared> {
    let found = client.usage().await?.keys.used;
    let is_right = found == records.len() as u64;
    Ok(is_right
        .then_some(())
        .ok_or_else(|| anyhow!("wrong answer: a usage of {found} for {} keys", records.len())))
}

/// Clients that read through one member until they are stopped. No write may run meanwhile.
pub struct Readers {
    progress: Arc<Progress>,
    /// Each returns the number of its answers.
    tasks: JoinSet<Result<u64>>,
}

impl Readers {
    pub fn start(cluster: &Cluster, member: usize, dataset: &Dataset, rng: &SeededRng) -> Result<Self> {
        let progress = Arc::new(Progress::default());
        let mut tasks = JoinSet::new();
        for (number, (tenant, records)) in TENANTS.iter().zip(&dataset.records).enumerate() {
            let client = client(cluster, tenant, member)?;
            tasks.spawn(read(client, Arc::clone(records), Arc::clone(&progress), rng.fork(number as u64)));
        }
        Ok(Readers { progress, tasks })
    }

    /// Returns the number of answers. Fails if one was wrong.
    pub async fn stop(self) -> Result<u64> {
        self.progress.stop();
        let answers = self.tasks.join_all().await.into_iter().sum::<Result<u64>>()?;
        ensure!(answers > 0, "no read was answered");
        Ok(answers)
    }
}

async fn read(client: Client, records: Arc<Records>, progress: Arc<Progress>, mut rng: SeededRng) -> Result<u64> {
    let mut answers = 0;
    let mut last_reads = 100;
    // A reader that has not been scheduled yet still gets its answer.
    while progress.is_running() || (answers == 0 && last_reads > 0) {
        last_reads -= i32::from(!progress.is_running());
        let key = key(&mut rng);
        let answer = match rng.below(4) {
            0 => compare_usage(&client, &records).await,
            1 => compare_export(&client, &key[..key.len() - 2], &records).await,
            _ => compare_get(&client, &key, &records).await,
        };
        if let Ok(compared) = answer {
            compared?;
            answers += 1;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(answers)
}
