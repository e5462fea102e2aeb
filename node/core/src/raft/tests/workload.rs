//! Background clients that repeat an operation until they are stopped.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use tokio::{sync::watch, task::JoinHandle, time::Instant};

use super::{
    commands::put,
    test_cluster::{TestCluster, deadline, is_put, is_unknown},
};
use crate::{raft::ProposeError, state::Response};

pub(super) struct Workload<T> {
    stop: watch::Sender<bool>,
    clients: Vec<JoinHandle<Vec<T>>>,
    /// Completed iterations per client.
    counts: Vec<Arc<AtomicUsize>>,
}

impl<T: Send + 'static> Workload<T> {
    /// Starts one client per target. Each calls `operation` with its target and the iteration number, at least once.
    pub(super) fn start<C, F>(targets: impl IntoIterator<Item = C>, operation: impl Fn(C, usize) -> F + Clone + Send + 'static) -> Self
    where
        C: Clone + Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (stop, stopped) = watch::channel(false);
        let mut clients = Vec::new();
        let mut counts = Vec::new();
        for targets in targets {
            let operation = operation.clone();
            let stopped = stopped.clone();
            let count = Arc::new(AtomicUsize::new(0));
            counts.push(Arc::clone(&count));
            clients.push(tokio::spawn(async move {
                let mut results = Vec::new();
                let mut is_stopped = false;
                while !is_stopped {
                    let next = operation(targets.clone(), results.len()).await;
                    results.push(next);
                    count.store(results.len(), Ordering::Relaxed);
                    is_stopped = *stopped.borrow();
                }
                results
            }));
        }
        Workload { stop, clients, counts }
    }

    /// Waits until each client has completed `times` more iterations. Fails only if one iteration exceeds the timeout.
    pub(super) async fn wait_for_more(&self, times: usize) {
        let starts: Vec<_> = self.counts.iter().map(|count| count.load(Ordering::Relaxed)).collect();
        for (client, (count, start)) in self.counts.iter().zip(starts).enumerate() {
            for done in 0..times {
                let limit = deadline();
                while count.load(Ordering::Relaxed) <= start + done {
                    assert!(
                        Instant::now() < limit,
                        "timed out: client {client} stopped after {done} of {times} iterations"
                    );
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            }
        }
    }

    /// Stops the clients, and returns the results of each in order.
    pub(super) async fn finish(self) -> Vec<Vec<T>> {
        self.stop.send_replace(true);
        join_all(self.clients).await.into_iter().map(Result::unwrap).collect()
    }
}

pub(super) struct WriteAttempt {
    key: String,
    value: String,
    pub(super) started: Instant,
    pub(super) finished: Instant,
    pub(super) result: Result<Response, ProposeError>,
}

impl WriteAttempt {
    /// The write's revision, if it was acknowledged.
    pub(super) fn revision(&self) -> Option<u64> {
        self.result.as_ref().ok()?.single_result()?.revision()
    }
}

impl TestCluster {
    /// Starts one sequential writer per entry of `members`. Every write uses a new key.
    pub(super) fn spawn_writers(&self, members: &[usize], name: &str) -> Workload<WriteAttempt> {
        let writers = members.iter().enumerate();
        let writers = writers.map(|(number, idx)| (format!("{name}{number}"), self.group(*idx).clone()));
        Workload::start(writers, |(name, group), number| async move {
            let key = format!("{name}/{number}");
            let value = format!("v{number}");
            let started = Instant::now();
            let result = group.propose(put(&key, &value), deadline()).await;
            WriteAttempt {
                key,
                value,
                started,
                finished: Instant::now(),
                result,
            }
        })
    }
}

/// Returns the acknowledged writes. Asserts that every other write has an unknown outcome, and that each writer made progress.
pub(super) fn acknowledged(writers: Vec<Vec<WriteAttempt>>) -> BTreeMap<String, String> {
    let mut written = BTreeMap::new();
    for writes in writers {
        let before = written.len();
        for WriteAttempt { key, value, result, .. } in writes {
            if is_put(&result) {
                written.insert(key, value);
            } else {
                assert!(result.as_ref().is_err_and(is_unknown), "{key}: {result:?}");
            }
        }
        assert!(written.len() > before);
    }
    written
}

/// Like `acknowledged`, but asserts that no write failed.
pub(super) fn all_acknowledged(writers: Vec<Vec<WriteAttempt>>) -> BTreeMap<String, String> {
    for WriteAttempt { key, result, .. } in writers.iter().flatten() {
        assert!(is_put(result), "{key}: {result:?}");
    }
    acknowledged(writers)
}
