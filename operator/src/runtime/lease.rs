//! Which replica of the operator is active: a Lease of `coordination.k8s.io`, held by one replica at a time.
//!
//! In: a client and the Lease's name. Out: a [`LeaseGuard`] for each term, which every writing request asks. Clocks of different machines
//! are never compared: a standby takes over when it has seen the Lease unchanged for its whole duration by its own monotonic clock.
//! Absent: any watch, for which the chart gives no right; a standby polls.

pub mod epoch;
pub mod guard;

use std::time::{Duration, Instant};

use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::MicroTime,
    jiff::Timestamp,
};
use kube::{Api, Client, api::PostParams};

use self::guard::{LeaseGuard, ClockReading};
use crate::{
    config::{Config, LEASE_SECONDS},
    error::chain,
};

/// How often the holder renews within the Lease's duration.
const RENEWALS_PER_LEASE: u32 = 6;
/// How often within it a standby looks, and the holder tries again after a failure. A handover takes the duration and two of these.
const POLLS_PER_LEASE: u32 = 24;
/// For how long after the Lease has run out its holder still tries to renew it before it drops its caches.
const RENEW_GRACE: Duration = Duration::from_secs(20);

/// Why the Lease is held no longer.
#[derive(Debug, thiserror::Error)]
pub enum LeaseError {
    #[error("the lease was taken by {holder}")]
    Taken { holder: String },
    #[error("the lease could not be renewed in time")]
    Expired,
}

/// The Lease, seen from one replica.
pub struct LeaderElector {
    api: Api<Lease>,
    name: String,
    identity: String,
    duration: Duration,
    other: Option<OtherHolder>,
}

/// Another replica's hold on the Lease.
#[derive(Debug)]
struct OtherHolder {
    identity: String,
    /// None: the Lease was deleted.
    version: Option<String>,
    /// When this version was first seen.
    since: Instant,
    duration: Duration,
}

enum Attempt {
    /// Held, by a request sent at this moment.
    Held(ClockReading),
    HeldBy(String),
}

impl LeaderElector {
    /// `client` must not be guarded.
    pub fn new(client: Client, config: &Config) -> Self {
        LeaderElector {
            api: Api::namespaced(client, &config.namespace),
            name: config.lease_name.clone(),
            identity: config.pod_name.clone(),
            duration: config.lease_duration,
            other: None,
        }
    }

    /// Resolves when the Lease is held: at once when no replica has it. Calls `answered` whenever the API server has answered.
    pub async fn acquire(&mut self, on_response: impl Fn()) -> LeaseGuard {
        let mut logged = None;
        loop {
            let outcome = match self.try_acquire(None).await.inspect(|_| on_response()) {
                Ok(Attempt::Held(sent_at)) => return LeaseGuard::new(self.duration, sent_at),
                Ok(Attempt::HeldBy(holder)) => Ok(holder),
                Err(error) => Err(chain(&error)),
            };
            if logged.as_ref() != Some(&outcome) {
                match &outcome {
                    Ok(holder) => tracing::info!(lease = self.name, holder, "standing by"),
                    Err(error) => tracing::warn!(lease = self.name, error, "cannot acquire the lease"),
                }
            }
            logged = Some(outcome);
            tokio::time::sleep(self.duration / POLLS_PER_LEASE).await;
        }
    }

    /// Renews until the Lease is lost. While renewals fail the guard stops writes, but the term goes on for a while if no other replica
    /// takes the Lease: listing everything again is the last thing that an overloaded API server needs.
    pub async fn renew_loop(&mut self, guard: &LeaseGuard) -> LeaseError {
        let (mut delay, mut renewed) = (self.duration / RENEWALS_PER_LEASE, Instant::now());
        loop {
            tokio::time::sleep(delay).await;
            if renewed.elapsed() > self.duration + RENEW_GRACE {
                return LeaseError::Expired;
            }
            let start = Instant::now();
            delay = match self.try_acquire(Some(guard)).await {
                Ok(Attempt::Held(sent_at)) => {
                    guard.renew(sent_at);
                    renewed = start;
                    (self.duration / RENEWALS_PER_LEASE).saturating_sub(start.elapsed())
                }
                Ok(Attempt::HeldBy(holder)) => return LeaseError::Taken { holder },
                Err(error) => {
                    tracing::warn!(lease = self.name, error = %chain(&error), "cannot renew the lease");
                    self.duration / POLLS_PER_LEASE
                }
            };
        }
    }

    /// Gives the Lease up, so that a standby takes it at its next look.
    pub async fn release(&self) {
        let released = async {
            let mut lease = self.api.get(&self.name).await?;
            let spec = lease.spec.get_or_insert_default();
            if spec.holder_identity.as_deref() == Some(self.identity.as_str()) {
                spec.holder_identity = Some(String::new());
                self.api.replace(&self.name, &PostParams::default(), &lease).await?;
            }
            Ok::<_, kube::Error>(())
        };
        if let Err(error) = released.await {
            tracing::warn!(lease = self.name, error = %chain(&error), "cannot release the lease: a standby waits until it runs out");
        }
    }

    /// Takes or renews the Lease; otherwise says who has it.
    async fn try_acquire(&mut self, term: Option<&LeaseGuard>) -> Result<Attempt, kube::Error> {
        let stored = self.api.get_opt(&self.name).await?;
        // Counted from after the answer: the rival may have renewed while the question was on its way.
        self.other = other_holder(self.other.take(), stored.as_ref(), &self.identity, Instant::now());
        if let Some(other) = self.other.as_ref().filter(|other| other.since.elapsed() < other.duration) {
            return Ok(Attempt::HeldBy(other.identity.clone()));
        }
        let exists = stored.is_some();
        let mut lease = stored.unwrap_or_default();
        let old = lease.spec.take().unwrap_or_default();
        let is_mine = old.holder_identity.as_ref() == Some(&self.identity);
        if !is_mine && term.is_some_and(|guard| guard.check().is_err()) {
            // Another replica may have come and gone, and what this term remembers may be wrong.
            return Ok(Attempt::HeldBy("another replica".to_owned()));
        }
        let now = MicroTime(Timestamp::now());
        lease.metadata.name = Some(self.name.clone());
        lease.spec = Some(LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(self.duration.as_secs()).ok(),
            acquire_time: old.acquire_time.filter(|_| is_mine).or_else(|| Some(now.clone())),
            renew_time: Some(now),
            lease_transitions: Some(old.lease_transitions.map_or(0, |count| count.saturating_add(i32::from(!is_mine)))),
            ..LeaseSpec::default()
        });
        // Counted from before the request: the API server may have stored the renewal long before its answer came.
        let sent_at = ClockReading::now();
        // The version that was read goes along: of two replicas that try at once, one is refused.
        let written = match exists {
            true => self.api.replace(&self.name, &PostParams::default(), &lease).await,
            false => self.api.create(&PostParams::default(), &lease).await,
        };
        match written {
            Ok(_) => {
                self.other = None;
                Ok(Attempt::Held(sent_at))
            }
            Err(kube::Error::Api(status)) if status.code == 409 && !is_mine => Ok(Attempt::HeldBy("another replica".to_owned())),
            Err(error) => Err(error),
        }
    }
}

/// The other replica that may be writing, by the Lease as it is now and by what was seen before.
fn other_holder(before: Option<OtherHolder>, lease: Option<&Lease>, own_identity: &str, now: Instant) -> Option<OtherHolder> {
    let version = lease.and_then(|lease| lease.metadata.resource_version.clone());
    let unchanged = before.as_ref().filter(|before| before.version == version);
    let since = unchanged.map_or(now, |before| before.since);
    let Some(lease) = lease else {
        // The holder of a deleted Lease goes on writing, and makes it again.
        return before.map(|before| OtherHolder { version, since, ..before });
    };
    let spec = lease.spec.as_ref()?;
    let identity = spec.holder_identity.clone().filter(|holder| !holder.is_empty() && holder != own_identity)?;
    // The holder writes by its own duration, which may be longer than this replica's.
    let seconds = u64::from(spec.lease_duration_seconds.unwrap_or_default().unsigned_abs());
    Some(OtherHolder {
        identity,
        version,
        since,
        duration: Duration::from_secs(seconds.clamp(*LEASE_SECONDS.start(), *LEASE_SECONDS.end())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(holder: &str, version: &str) -> Lease {
        let spec = serde_json::json!({ "holderIdentity": holder, "leaseDurationSeconds": 15 });
        serde_json::from_value(serde_json::json!({ "metadata": { "resourceVersion": version }, "spec": spec })).unwrap()
    }

    #[test]
    fn standby_waits_from_the_last_change_or_deletion() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut holder = None;
        for (second, stored, since) in [
            (0, None, None),
            (1, Some(lease("other", "1")), Some(1)),
            (2, Some(lease("other", "1")), Some(1)),
            (3, Some(lease("other", "2")), Some(3)),
            (4, None, Some(4)),
            (5, None, Some(4)),
            (6, Some(lease("", "3")), None),
            (7, Some(lease("me", "4")), None),
        ] {
            holder = other_holder(holder, stored.as_ref(), "me", at(second));
            let free = holder.as_ref().map(|rival| rival.since + rival.duration);
            assert_eq!(free, since.map(|since| at(since + 15)), "at {second} s");
        }
    }
}
