//! Kills the operator at its writes, to the API server and to members alike.
//!
//! At a write's first attempt the operator dies and nothing is written. At the next it is written, and the operator dies without the
//! answer. The same write again passes: an operator may repeat one at every start. So one run visits both sides of every write.

use std::{collections::HashSet, sync::Arc};

use anyhow::{Result, bail, ensure};
use serde_json::Value;
use tokio::sync::Mutex;

use super::operator::Operator;

pub struct CrashPoints {
    pub operator: Arc<Operator>,
    armed: Mutex<Option<Armed>>,
}

struct Armed {
    random: fastrand::Rng,
    one_in: u64,
    /// By method and path alone: the next attempt may have another body, such as a new key.
    died_before: HashSet<String>,
    died_after: HashSet<String>,
    deaths: u64,
}

impl CrashPoints {
    pub fn new(operator: Arc<Operator>) -> Self {
        CrashPoints {
            operator,
            armed: Mutex::default(),
        }
    }

    /// From now on it dies at one in so many writes.
    pub async fn arm(&self, random: fastrand::Rng, one_in: u64) {
        *self.armed.lock().await = Some(Armed {
            random,
            one_in,
            died_before: HashSet::new(),
            died_after: HashSet::new(),
            deaths: 0,
        });
    }

    /// Returns how often it died.
    pub async fn disarm(&self) -> u64 {
        self.armed.lock().await.take().map_or(0, |armed| armed.deaths)
    }

    /// Carries out a write of the process `sender`, or does not. An error says that the sender is dead.
    pub async fn pass<T>(&self, sender: Option<u32>, target: String, body: &[u8], write: impl Future<Output = T>) -> Result<T> {
        let mut guard = self.armed.lock().await;
        let Some(armed) = guard.as_mut() else {
            drop(guard);
            return Ok(write.await);
        };
        ensure!(sender == self.operator.pid(), "the sender died at another write");
        let mut content = serde_json::from_slice(body).unwrap_or_default();
        drop_what_varies(&mut content);
        let whole = format!("{target} {content}");
        if armed.died_after.contains(&whole) {
            return Ok(write.await);
        }
        if armed.died_before.remove(&target) {
            write.await;
            armed.died_after.insert(whole);
        } else if armed.random.u64(..armed.one_in) == 0 {
            armed.died_before.insert(target);
        } else {
            return Ok(write.await);
        }
        armed.deaths += 1;
        self.operator.kill();
        self.operator.start();
        bail!("the sender died at this write")
    }
}

fn drop_what_varies(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|key, _| !key.ends_with("Time") && !["resourceVersion", "name", "epoch"].contains(&key.as_str()));
            fields.values_mut().for_each(drop_what_varies);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_what_varies),
        _ => {}
    }
}
