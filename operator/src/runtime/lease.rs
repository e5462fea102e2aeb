//! Leader election among operator replicas, using a `coordination.k8s.io` Lease. Each term has a [`LeaseGuard`], which every write checks.
//!
//! Clocks of different machines are never compared: a standby takes over once the Lease has been unchanged for its full duration on the
//! standby's own monotonic clock. A standby polls, because the chart grants no permission to watch Leases.

pub mod epoch;
pub mod guard;

use std::time::{Duration, Instant};

use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::MicroTime,
    jiff::Timestamp,
};
use kube::{Api, Client, api::PostParams};

use self::guard::{ClockReading, LeaseGuard};
use crate::{
    config::{Config, LEASE_SECONDS},
    error::chain,
};

/// Number of renewals per Lease duration.
const RENEWALS_PER_LEASE: u32 = 6;
/// Number of standby polls, or of retries after a failed renewal, per Lease duration. A failover takes the duration plus two poll
/// intervals.
const POLLS_PER_LEASE: u32 = 24;
/// Time after expiry during which the holder keeps trying to renew the Lease before it drops its caches.
const RENEW_GRACE: Duration = Duration::from_secs(20);

/// The reason why the Lease was lost.
#[derive(Debug, thiserror::Error)]
pub enum LeaseError {
    #[error("the lease was taken by {holder}")]
    Taken { holder: String },
    #[error("the lease could not be renewed in time")]
    Expired,
}

/// Acquires, renews and releases the Lease for this replica.
pub struct LeaderElector {
    api: Api<Lease>,
    name: String,
    identity: String,
    duration: Duration,
    other: Option<OtherHolder>,
}

/// Another replica that holds the Lease.
#[derive(Debug)]
struct OtherHolder {
    identity: String,
    /// `None` if the Lease was deleted.
    version: Option<String>,
    /// The time at which this version was first observed.
    since: Instant,
    duration: Duration,
}

enum Attempt {
    /// Acquired or renewed by a request that was sent at this time.
    Held(ClockReading),
    HeldBy(String),
}

impl LeaderElector {
    /// `client` must not be guarded by the Lease.
    pub fn new(client: Client, config: &Config) -> Self {
        LeaderElector {
            api: Api::namespaced(client, &config.namespace),
            name: config.lease_name.clone(),
            identity: config.pod_name.clone(),
            duration: config.lease_duration,
            other: None,
        }
    }

    /// Waits until this replica holds the Lease, which is immediate if it is free. Calls `on_response` after each attempt that the API
    /// server responded to.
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

    /// Renews the Lease until it is lost. While renewals fail, the guard blocks writes, but the term continues for a grace period unless
    /// another replica takes the Lease. This avoids relisting everything from an overloaded API server.
    pub async fn renew_loop(&mut self, guard: &LeaseGuard) -> LeaseError {
        let mut delay = self.duration / RENEWALS_PER_LEASE;
        let mut renewed = Instant::now();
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

    /// Releases the Lease, so that a standby acquires it on its next poll.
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
            tracing::warn!(lease = self.name, error = %chain(&error), "cannot release the lease: a standby must wait until it expires");
        }
    }

    /// Acquires or renews the Lease, or returns its current holder.
    async fn try_acquire(&mut self, term: Option<&LeaseGuard>) -> Result<Attempt, kube::Error> {
        let stored = self.api.get_opt(&self.name).await?;
        // Take the time after the response: the other holder may have renewed while the request was in flight.
        self.other = other_holder(self.other.take(), stored.as_ref(), &self.identity, Instant::now());
        if let Some(other) = self.other.as_ref().filter(|other| other.since.elapsed() < other.duration) {
            return Ok(Attempt::HeldBy(other.identity.clone()));
        }
        let exists = stored.is_some();
        let mut lease = stored.unwrap_or_default();
        let old = lease.spec.take().unwrap_or_default();
        let is_mine = old.holder_identity.as_ref() == Some(&self.identity);
        if !is_mine && term.is_some_and(|guard| guard.check().is_err()) {
            // Another replica may have held the Lease in between, so this term's state may be stale.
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
        // Take the time before the request: the API server may store the renewal long before its response arrives.
        let sent_at = ClockReading::now();
        // The write includes the resource version, so one of two concurrent replicas gets a conflict.
        let written = if exists {
            self.api.replace(&self.name, &PostParams::default(), &lease).await
        } else {
            self.api.create(&PostParams::default(), &lease).await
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

/// Returns the other replica that may be writing, based on the current Lease and the previous observation.
fn other_holder(before: Option<OtherHolder>, lease: Option<&Lease>, own_identity: &str, now: Instant) -> Option<OtherHolder> {
    let version = lease.and_then(|lease| lease.metadata.resource_version.clone());
    let unchanged = before.as_ref().filter(|before| before.version == version);
    let since = unchanged.map_or(now, |before| before.since);
    let Some(lease) = lease else {
        // The holder of a deleted Lease keeps writing, and recreates it.
        return before.map(|before| OtherHolder { version, since, ..before });
    };
    let spec = lease.spec.as_ref()?;
    let identity = spec
        .holder_identity
        .clone()
        .filter(|holder| !holder.is_empty() && holder != own_identity)?;
    // The holder uses its own Lease duration, which may be longer than this replica's.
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
