//! Kills the operator at its writes, to the API server and to members alike.
//!
//! At a write's first attempt the operator dies and nothing is written. At the next it is written, and the operator dies without the
//! answer. The same write again passes: an operator may repeat one at every start. So one run visits both sides of every write.

use std::{collections::HashSet, sync::Arc};

use anyhow::{Result, bail, ensure};
use serde_json::Value;
use tokio::sync::Mutex;

use super::operator::OperatorProcess;

pub struct CrashPoints {
    pub operator: Arc<OperatorProcess>,
    armed: Mutex<Option<Armed>>,
}

struct Armed {
    rng: fastrand::Rng,
    one_in: u64,
    /// By method and path alone: the next attempt may have another body, such as a new key.
    killed_before: HashSet<String>,
    killed_after: HashSet<String>,
    kills: u64,
}

impl CrashPoints {
    pub fn new(operator: Arc<OperatorProcess>) -> Self {
        CrashPoints {
            operator,
            armed: Mutex::default(),
        }
    }

    /// From now on it dies at one in so many writes.
    pub async fn arm(&self, rng: fastrand::Rng, one_in: u64) {
        *self.armed.lock().await = Some(Armed {
            rng,
            one_in,
            killed_before: HashSet::new(),
            killed_after: HashSet::new(),
            kills: 0,
        });
    }

    /// Returns how often it died.
    pub async fn disarm(&self) -> u64 {
        self.armed.lock().await.take().map_or(0, |armed| armed.kills)
    }

    /// Carries out a write of the process `sender`, or does not. An error says that the sender is dead.
    pub async fn intercept<T>(&self, sender: Option<u32>, target: String, body: &[u8], write: impl Future<Output = T>) -> Result<T> {
        let mut guard = self.armed.lock().await;
        let Some(armed) = guard.as_mut() else {
            drop(guard);
            return Ok(write.await);
        };
        ensure!(sender == self.operator.pid(), "the sender died at another write");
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
        self.operator.kill();
        self.operator.start();
        bail!("the sender died at this write")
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
