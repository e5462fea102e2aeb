//! A lock with a fencing number, which also serves as a leader election. It is one JSON record with a TTL, and excludes the locks of the
//! other clients. `docs/internals/adr/0075-the-client-lock.md` defines the protocol.

mod acquire;
mod guard;
mod record;

use std::{env, fs, time::Duration};

use kvfleet_api::Code;
use tokio::time::sleep;

pub use self::guard::{LockGuard, LockLoss};
use self::{
    acquire::{Acquisition, Attempt},
    record::{LockRecord, is_retryable},
};
use super::{client::Client, error::Error, outage::Outage};

const DEFAULT_TTL: Duration = Duration::from_secs(15);
const QUOTA_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Options of a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockOptions {
    holder: Option<String>,
    ttl: Duration,
}

impl Default for LockOptions {
    fn default() -> Self {
        LockOptions {
            holder: None,
            ttl: DEFAULT_TTL,
        }
    }
}

impl LockOptions {
    /// Sets the name that readers of the record see in `holder`. The default is the host name.
    #[must_use]
    pub fn with_holder(mut self, holder: impl Into<String>) -> Self {
        self.holder = Some(holder.into());
        self
    }

    /// Sets how long the lock outlives its last renewal: at least one second, and at most the tenant's `ttl.max`. The default is 15 s.
    #[must_use]
    pub fn with_ttl(mut self, ttl: Duration) -> Self {
        // A record with a TTL of zero would never expire. The server rejects 1 ms instead.
        self.ttl = ttl.max(Duration::from_millis(1));
        self
    }
}

impl Client {
    /// Waits until the lock at `key` is free, and acquires it. The guard renews it in a background task.
    ///
    /// Callers of this client and its clones wait in one queue per key. If the tenant's quota has no room for the record, the call logs a
    /// warning and keeps trying.
    ///
    /// To limit the wait, drop the future, for example with `tokio::time::timeout`. A record that it may have written is then removed in the
    /// background, or expires.
    ///
    /// # Errors
    /// The last error after 30 s of failed requests, or [`Error::Refused`] if a retry cannot help, such as `invalid-ttl`.
    pub async fn lock(&self, key: &str, options: &LockOptions) -> Result<LockGuard, Error> {
        let mut outage = self.lock_queues.enter(key).await;
        let result = self.wait_for_lock(key, options, &mut outage).await;
        if result.as_ref().is_err_and(is_retryable) {
            outage.expire();
        }
        result
    }

    async fn wait_for_lock(&self, key: &str, options: &LockOptions, outage: &mut Outage) -> Result<LockGuard, Error> {
        let mut acquisition = self.acquisition(key, options);
        loop {
            let attempt = acquisition.attempt(outage).await;
            outage.end();
            match attempt {
                Ok(Attempt::Acquired(guard)) => return Ok(guard),
                Ok(Attempt::Taken(other)) => Box::pin(acquisition.wait_until_free(other)).await?,
                Err(error) if error.has_code(Code::KeyCountExceeded) || error.has_code(Code::StorageQuotaExceeded) => {
                    tracing::warn!(?key, %error, "cannot acquire the lock until the tenant's quota has room for its record");
                    sleep(QUOTA_RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Acquires the lock at `key` if it is free. Returns `None` if it has another holder. Fails like [`Client::lock`], and also if
    /// the tenant's quota has no room for the record.
    pub async fn try_lock(&self, key: &str, options: &LockOptions) -> Result<Option<LockGuard>, Error> {
        Ok(match self.acquisition(key, options).attempt(&mut Outage::default()).await? {
            Attempt::Acquired(guard) => Some(guard),
            Attempt::Taken(_) => None,
        })
    }

    fn acquisition(&self, key: &str, options: &LockOptions) -> Acquisition {
        let holder = options.holder.clone().unwrap_or_else(host_name);
        Acquisition::new(LockRecord::new(self, key, &holder, options.ttl))
    }
}

fn host_name() -> String {
    let name = fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let name = name.or_else(|| env::var("HOSTNAME").or_else(|_| env::var("COMPUTERNAME")).ok());
    name.map_or_else(|| "unknown".to_owned(), |name| name.trim().to_owned())
}
