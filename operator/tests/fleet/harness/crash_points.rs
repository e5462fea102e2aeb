//! Kills the operator at its writes, both to the API server and to members.
//!
//! On the first attempt at a write, the operator is killed and nothing is written. On the second, the write is performed and the operator
//! is killed before it gets the response. Later identical writes pass, because the operator may repeat a write at every start. One run
//! therefore covers a crash before and after every write.

use std::{collections::HashSet, sync::Arc};

use anyhow::{Result, bail, ensure};
use serde_json::Value;
use tokio::sync::Mutex;

use super::{operator::OperatorProcess, write_gate::WriteGates};

pub struct CrashPoints {
    pub operator: Arc<OperatorProcess>,
    pub gates: WriteGates,
    armed: Mutex<Option<Armed>>,
}

struct Armed {
    rng: fastrand::Rng,
    one_in: u64,
    /// Keyed by method and path only, because the next attempt may have a different body, such as a new key.
    killed_before: HashSet<String>,
    killed_after: HashSet<String>,
    kills: u64,
}

impl CrashPoints {
    pub fn new(operator: Arc<OperatorProcess>) -> Self {
        CrashPoints {
            operator,
            gates: WriteGates::default(),
            armed: Mutex::default(),
        }
    }

    /// Starts killing the operator at one in `one_in` writes.
    pub async fn arm(&self, rng: fastrand::Rng, one_in: u64) {
        *self.armed.lock().await = Some(Armed {
            rng,
            one_in,
            killed_before: HashSet::new(),
            killed_after: HashSet::new(),
            kills: 0,
        });
    }

    /// Stops killing the operator, and returns the number of kills.
    pub async fn disarm(&self) -> u64 {
        self.armed.lock().await.take().map_or(0, |armed| armed.kills)
    }

    /// Performs or drops a write of the process `sender`. Returns an error if that process has been killed.
    pub async fn intercept<T>(&self, sender: Option<u32>, target: String, body: &[u8], write: impl Future<Output = T>) -> Result<T> {
        let mut guard = self.armed.lock().await;
        let Some(armed) = guard.as_mut() else {
            drop(guard);
            return Ok(write.await);
        };
        ensure!(sender == self.operator.pid(), "the sender was killed at another write");
        let mut content = serde_json::from_slice(body).unwrap_or_default();
        strip_volatile_fields(&mut content);
        let signature = format!("{target} {content}");
        if armed.killed_after.contains(&signature) {
            return Ok(write.await);
        }
        if armed.killed_before.remove(&target) {
            write.await;
            armed.killed_after.insert(signature);
        } else if armed.rng.u64(..armed.one_in) == 0 {
            armed.killed_before.insert(target);
        } else {
            return Ok(write.await);
        }
        armed.kills += 1;
        self.operator.restart();
        bail!("the sender was killed at this write")
    }
}

fn strip_volatile_fields(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|key, _| !key.ends_with("Time") && !["resourceVersion", "name", "epoch"].contains(&key.as_str()));
            fields.values_mut().for_each(strip_volatile_fields);
        }
        Value::Array(items) => items.iter_mut().for_each(strip_volatile_fields),
        _ => {}
    }
}
