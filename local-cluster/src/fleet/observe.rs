//! What a fleet says of itself: who leads, who is ready, what each member holds.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
pub use kvfleet_api::record::Consistency;
use kvfleet_client::without_trust;
use serde_json::Value;

use super::{Fleet, PATIENCE, TENANT};
use crate::wait;

/// A member that does not answer within this time is treated as one that cannot.
const QUESTION: Duration = Duration::from_millis(500);

/// A page of a thousand records.
const PAGE: Duration = Duration::from_secs(10);

/// What a member's metrics say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Its term.
    pub term: u64,
    /// Whether it holds itself for the leader.
    pub leads: bool,
    /// Whether it is ready.
    pub ready: bool,
    /// Whether it has set itself apart because it cannot vouch for its data.
    pub quarantined: bool,
    /// The last log index on its disk.
    pub last_log_index: u64,
    /// The last applied log index.
    pub applied_index: u64,
    /// The last log index that it has purged.
    pub purged_index: u64,
    /// How often it has sent its whole state to another member.
    pub snapshots_sent: u64,
    /// A log index, and the low 53 bits of the digest of its rows after that entry.
    pub digest: (u64, u64),
}

/// An HTTP client to be completed with timeouts.
pub(super) fn builder() -> Result<reqwest::ClientBuilder> {
    Ok(reqwest::Client::builder()
        .tls_backend_preconfigured(without_trust()?)
        .no_proxy()
        .tcp_nodelay(true)
        .connect_timeout(Duration::from_secs(1)))
}

/// The client of the questions of this file.
pub(super) fn client() -> Result<reqwest::Client> {
    Ok(builder()?.timeout(QUESTION).build()?)
}

impl Fleet {
    /// What a member says of itself; none while it says nothing.
    pub async fn standing(&self, number: usize) -> Option<Standing> {
        let url = format!("http://{}:9090/metrics", self.network.address(number));
        let text = self.http.get(url).send().await.ok()?.text().await.ok()?;
        let figure = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.and_then(|value| value.trim().parse::<u64>().ok()).unwrap_or(0)
        };
        Some(Standing {
            term: figure("kvfleet_raft_term"),
            leads: figure("kvfleet_raft_is_leader") == 1,
            ready: figure("kvfleet_ready") == 1,
            quarantined: figure("kvfleet_quarantined") == 1,
            last_log_index: figure("kvfleet_raft_last_log_index"),
            applied_index: figure("kvfleet_raft_applied_index"),
            purged_index: figure("kvfleet_raft_purged_index"),
            snapshots_sent: figure("kvfleet_snapshots_sent_total"),
            digest: (figure("kvfleet_state_digest_index"), figure("kvfleet_state_digest")),
        })
    }

    /// The number of the leader of the highest term, if one is known now.
    pub async fn leader_now(&self) -> Option<usize> {
        let mut found = None;
        for number in 0..self.size() {
            if let Some(standing) = self.standing(number).await.filter(|standing| standing.leads) {
                found = found.max(Some((standing.term, number)));
            }
        }
        found.map(|(_, number)| number)
    }

    /// The number of the leader, as soon as there is one.
    ///
    /// # Errors
    /// When none comes.
    pub async fn leader(&self) -> Result<usize> {
        wait::until(PATIENCE, async || self.leader_now().await.context("there is no leader")).await
    }

    /// Waits until another member than this leads.
    ///
    /// # Errors
    /// When none does within `limit`.
    pub async fn another_leads(&self, old: usize, limit: Duration) -> Result<()> {
        wait::until(limit, async || {
            let other = self.leader_now().await.is_some_and(|now| now != old);
            other.then_some(()).with_context(|| format!("member {old} still leads, or none"))
        })
        .await
    }

    /// Waits until this member says that it is ready.
    ///
    /// # Errors
    /// When it ends, or is not ready in time.
    pub async fn ready(&mut self, number: usize) -> Result<Duration> {
        let begun = Instant::now();
        while self.standing(number).await.is_none_or(|standing| !standing.ready) {
            let member = self.member(number);
            member.runs()?;
            ensure!(
                begun.elapsed() < PATIENCE,
                "member {} is not ready within {PATIENCE:?}",
                member.name
            );
            tokio::time::sleep(wait::PAUSE).await;
        }
        Ok(begun.elapsed())
    }

    /// Waits until every member is ready.
    ///
    /// # Errors
    /// When one is not, in time.
    pub async fn all_ready(&mut self) -> Result<()> {
        for number in 0..self.size() {
            self.ready(number).await?;
        }
        Ok(())
    }

    /// Waits until all members hold the same records under a prefix, and says how long that took. No one may write meanwhile.
    ///
    /// # Errors
    /// When they do not within `limit`: with the first difference.
    pub async fn converge(&self, prefix: &str, limit: Duration) -> Result<Duration> {
        let begun = Instant::now();
        let agreed = wait::until(limit, async || self.agree(prefix).await).await;
        agreed.context("the members do not agree")?;
        Ok(begun.elapsed())
    }

    async fn agree(&self, prefix: &str) -> Result<()> {
        let first = self.records(0, prefix, Consistency::Any).await?;
        for number in 1..self.size() {
            let other = self.records(number, prefix, Consistency::Any).await?;
            let mut keys = first.keys().chain(other.keys());
            if let Some(key) = keys.find(|key| first.get(*key) != other.get(*key)) {
                let show = |records: &BTreeMap<String, Value>| records.get(key).map_or_else(|| "absent".to_owned(), Value::to_string);
                bail!("{key} is {} at member 0 and {} at member {number}", show(&first), show(&other));
            }
        }
        Ok(())
    }

    /// The values and revisions of the records under a prefix, through one member.
    ///
    /// # Errors
    /// When it does not answer, or refuses.
    pub async fn values(&self, number: usize, prefix: &str, consistency: Consistency) -> Result<BTreeMap<String, (String, u64)>> {
        let records = self.records(number, prefix, consistency).await?;
        let value = |(key, item): (String, Value)| {
            let value = item.get("value").and_then(Value::as_str).context("an item without a value")?;
            let revision = item.get("revision").and_then(Value::as_u64).context("an item without a revision")?;
            Ok((key, (value.to_owned(), revision)))
        };
        records.into_iter().map(value).collect()
    }

    /// Every record under a prefix as a member shows it: value, revisions and times.
    ///
    /// # Errors
    /// When it does not answer, or refuses.
    pub async fn records(&self, number: usize, prefix: &str, consistency: Consistency) -> Result<BTreeMap<String, Value>> {
        let mut records = BTreeMap::new();
        let mut cursor = None::<String>;
        loop {
            let mut query = vec![("consistency", consistency.as_str()), ("limit", "1000"), ("prefix", prefix)];
            if let Some(cursor) = &cursor {
                query.push(("cursor", cursor));
            }
            let url = format!("http://{}/api/v1/tenants/{TENANT}/keys", self.data_port(number));
            let request = self.http.get(url).query(&query).bearer_auth(&self.token).timeout(PAGE);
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
