//! The locks and mirrors that a scenario keeps between its steps.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::Result;
use kvfleet_client::data::{Client, LockGuard, LockOptions, Mirror, Snapshot};
use kvfleet_sync::locked::Locked;
use tokio::time::timeout;

use crate::{arguments::StepArgs, runner::TIMEOUT};

#[derive(Default)]
pub struct Held {
    locks: Locked<BTreeMap<String, Arc<LockGuard>>>,
    mirrors: Locked<BTreeMap<String, Mirror>>,
}

impl Held {
    pub async fn lock(&self, client: &Client, args: &mut StepArgs) -> Result<Arc<LockGuard>> {
        let key = args.key();
        let options = LockOptions::default().with_ttl(args.duration("ttl").expect("a ttl"));
        let guard = Arc::new(timeout(TIMEOUT, client.lock(&key, &options)).await??);
        self.locks.lock().insert(key, Arc::clone(&guard));
        Ok(guard)
    }

    pub fn guard(&self, key: &str) -> Arc<LockGuard> {
        Arc::clone(&self.locks.lock()[key])
    }

    /// Returns the first state of a new mirror, or the next state of an open one.
    pub async fn next_state(&self, client: &Client, prefix: String) -> Result<Snapshot> {
        let open = self.mirrors.lock().remove(&prefix);
        let mirror = match open {
            Some(mut mirror) => timeout(TIMEOUT, mirror.next()).await?.map(|_| mirror)?,
            None => client.mirror(&prefix).await?,
        };
        let state = mirror.latest();
        self.mirrors.lock().insert(prefix, mirror);
        Ok(state)
    }
}
