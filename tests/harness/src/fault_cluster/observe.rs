//! Observes a cluster: leadership, readiness and the records of each member.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_api::record::Consistency;
use serde_json::Value;

use super::{FaultCluster, Port, TENANT, TIMEOUT};
use crate::{cluster::MemberMetrics, wait};

/// Timeout for a page of 1,000 records.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

impl FaultCluster {
    /// Scrapes a member's metrics. Returns `None` if it does not respond.
    pub async fn metrics(&self, index: usize) -> Option<MemberMetrics> {
        let url = format!("http://{}/metrics", self.address(index, Port::Metrics));
        let text = self.http.get(url).send().await.ok()?.text().await.ok()?;
        Some(MemberMetrics::parse(&text))
    }

    /// Returns the index of the leader with the highest term, if there is a leader.
    pub async fn current_leader(&self) -> Option<usize> {
        let mut highest = None;
        for index in 0..self.size() {
            if let Some(metrics) = self.metrics(index).await.filter(|metrics| metrics.is_leader) {
                highest = highest.max(Some((metrics.term, index)));
            }
        }
        highest.map(|(_, index)| index)
    }

    /// Waits for a leader and returns its index.
    pub async fn leader(&self) -> Result<usize> {
        wait::until(TIMEOUT, async || self.current_leader().await.context("there is no leader")).await
    }

    /// Waits up to `limit` until a member other than `old` is the leader.
    pub async fn wait_for_new_leader(&self, old: usize, limit: Duration) -> Result<()> {
        wait::until(limit, async || {
            let other = self.current_leader().await.is_some_and(|leader| leader != old);
            other
                .then_some(())
                .with_context(|| format!("member {old} is still the leader, or there is none"))
        })
        .await
    }

    /// Waits until the member is ready, and returns the time that took. Fails at once if it exits.
    pub async fn wait_ready(&mut self, index: usize) -> Result<Duration> {
        let started = Instant::now();
        while self.metrics(index).await.is_none_or(|metrics| !metrics.ready) {
            self.member(index).ensure_running()?;
            ensure!(
                started.elapsed() < TIMEOUT,
                "timed out: member {index} is not ready within {TIMEOUT:?}"
            );
            tokio::time::sleep(wait::POLL_INTERVAL).await;
        }
        Ok(started.elapsed())
    }

    pub async fn wait_all_ready(&mut self) -> Result<()> {
        for index in 0..self.size() {
            self.wait_ready(index).await?;
        }
        Ok(())
    }

    /// Waits until all members have the same records under `prefix`, and returns the time that took. There must be no concurrent writes.
    ///
    /// # Errors
    /// Reports the first difference if they still differ after `limit`.
    pub async fn converge(&self, prefix: &str, limit: Duration) -> Result<Duration> {
        let started = Instant::now();
        let result = wait::until(limit, async || self.compare_records(prefix).await).await;
        result.context("the members did not converge")?;
        Ok(started.elapsed())
    }

    async fn compare_records(&self, prefix: &str) -> Result<()> {
        let first = self.records(0, prefix, Consistency::Any).await?;
        for index in 1..self.size() {
            let other = self.records(index, prefix, Consistency::Any).await?;
            let mut keys = first.keys().chain(other.keys());
            if let Some(key) = keys.find(|key| first.get(*key) != other.get(*key)) {
                let show = |records: &BTreeMap<String, Value>| records.get(key).map_or_else(|| "absent".to_owned(), Value::to_string);
                bail!("{key} is {} at member 0 and {} at member {index}", show(&first), show(&other));
            }
        }
        Ok(())
    }

    /// Reads the value and revision of every record under `prefix` from one member.
    pub async fn values(&self, index: usize, prefix: &str, consistency: Consistency) -> Result<BTreeMap<String, (String, u64)>> {
        let records = self.records(index, prefix, consistency).await?;
        let value = |(key, item): (String, Value)| {
            let value = item.get("value").and_then(Value::as_str).context("an item without a value")?;
            let revision = item.get("revision").and_then(Value::as_u64).context("an item without a revision")?;
            Ok((key, (value.to_owned(), revision)))
        };
        records.into_iter().map(value).collect()
    }

    /// Reads every record under `prefix` from one member, as JSON with value, revisions and timestamps.
    pub async fn records(&self, index: usize, prefix: &str, consistency: Consistency) -> Result<BTreeMap<String, Value>> {
        let mut records = BTreeMap::new();
        let mut cursor = None::<String>;
        loop {
            let mut query = vec![("consistency", consistency.as_str()), ("limit", "1000"), ("prefix", prefix)];
            if let Some(cursor) = &cursor {
                query.push(("cursor", cursor));
            }
            let url = format!("http://{}/api/v1/tenants/{TENANT}/keys", self.address(index, Port::Data));
            let request = self.http.get(url).query(&query).bearer_auth(&self.token).timeout(PAGE_TIMEOUT);
            let page: Value = request.send().await?.error_for_status()?.json().await?;
            for item in page.get("items").and_then(Value::as_array).context("a page without items")? {
                let key = item.get("key").and_then(Value::as_str).context("an item without a key")?;
                records.insert(key.to_owned(), item.clone());
            }
            cursor = page.get("cursor").and_then(Value::as_str).map(str::to_owned);
            if cursor.is_none() {
                return Ok(records);
            }
        }
    }
}
