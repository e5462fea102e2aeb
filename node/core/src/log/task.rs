//! Single-threaded mode of the log, for the simulation. The writer is an async task that spends simulated time on each group, and spares
//! are prepared synchronously. All other code is the production log.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use super::{
    Disk, LogId, OpenError, Vote, Wal, WalOptions,
    writer::{StopReason, Writer, WriterAction},
};
use crate::runtime;

/// State that the log has acknowledged as durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AckedState {
    pub(crate) last: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    pub(crate) vote: Option<Vote>,
}

impl Wal {
    /// Like [`Wal::open_on`], but without threads. `latency` returns the duration of the next flush, and `acked` is updated after each.
    pub(crate) fn open_as_task(
        disk: Arc<dyn Disk>,
        options: WalOptions,
        latency: impl FnMut() -> Duration + Send + 'static,
        acked: Arc<Mutex<AckedState>>,
    ) -> Result<Self, OpenError> {
        let (wal, writer) = Self::recover_on(disk, options)?;
        runtime::spawn(writer.run_as_task(latency, acked));
        Ok(wal)
    }
}

impl Writer {
    async fn run_as_task(mut self, mut latency: impl FnMut() -> Duration + Send, acked: Arc<Mutex<AckedState>>) {
        let stop = loop {
            let shared = Arc::clone(&self.shared);
            let work = self.ready_action(&mut shared.lock());
            let delay = self.begin_wait(&mut shared.lock());
            let outcome = match work {
                Some(WriterAction::Write(requests)) => {
                    tokio::time::sleep(latency()).await;
                    self.write_all(requests)
                }
                Some(WriterAction::Flush) => self.flush(),
                Some(WriterAction::Close) => break self.flush(),
                Some(WriterAction::Abort) => break Ok(()),
                None => {
                    let Some(delay) = delay else {
                        shared.notify.notified().await;
                        continue;
                    };
                    match tokio::time::timeout(delay, shared.notify.notified()).await {
                        Ok(()) => continue,
                        Err(_) => self.flush(),
                    }
                }
            };
            if let Err(stop) = outcome {
                break Err::<(), StopReason>(stop);
            }
            *acked.lock().unwrap() = AckedState {
                last: self.meta.last,
                purged: self.meta.purged,
                vote: self.meta.vote,
            };
        };
        self.shut_down(stop);
    }
}
