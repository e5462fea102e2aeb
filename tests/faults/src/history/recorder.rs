//! Records the operations of concurrent clients.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use kvfleet_sync::locked::Locked;

use super::{
    record::{OpRecord, OpResult},
    verify::History,
};

/// Collects the operations of many clients, timed by one clock.
#[derive(Clone, Debug)]
pub struct Recorder {
    origin: Instant,
    records: Arc<Locked<Vec<OpRecord>>>,
    clients: Arc<AtomicU64>,
}

impl Default for Recorder {
    /// Starts the clock.
    fn default() -> Self {
        Recorder {
            origin: Instant::now(),
            records: Arc::default(),
            clients: Arc::default(),
        }
    }
}

impl Recorder {
    /// Returns the nanoseconds since the recorder was created.
    pub fn now(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Reserves `count` consecutive client ids and returns the first.
    pub(super) fn allocate_client_ids(&self, count: u64) -> u64 {
        self.clients.fetch_add(count, Ordering::Relaxed)
    }

    pub fn add(&self, record: OpRecord) {
        self.records.lock().push(record);
    }

    /// Counts the acknowledged puts that were sent to these members at or after `since`.
    pub fn written_since(&self, since: u64, members: &[usize]) -> usize {
        let records = self.records.lock();
        let recent = records
            .iter()
            .filter(|record| record.invoked >= since && members.contains(&record.member));
        recent.filter(|record| matches!(record.result, OpResult::Written { .. })).count()
    }

    /// Returns a copy of all operations so far.
    pub fn history(&self) -> History {
        History {
            records: self.records.lock().clone(),
        }
    }
}
