//! Lets tests choose the commit points of a real store, and pause or fail its commits.

use std::{
    io::ErrorKind,
    sync::{Arc, Weak, mpsc},
    time::Instant,
};

use super::{CommitQueue, Phase, hook::CommitStage};

pub struct CommitControl(Weak<CommitQueue>);

impl CommitControl {
    /// From now on, a layer is committed only on request, for a flush, or when it is urgent.
    pub(crate) fn hold(queue: &Arc<CommitQueue>) -> Self {
        queue.state.lock().is_held = true;
        CommitControl(Arc::downgrade(queue))
    }

    /// Runs `action` once, when a commit reaches `stage`.
    pub fn at(&self, stage: CommitStage, action: impl FnOnce() -> fjall::Result<()> + Send + 'static) {
        *self.0.upgrade().unwrap().hook.0.lock() = Some((stage, Box::new(action)));
    }

    pub fn fill_disk_at(&self, stage: CommitStage) {
        self.at(stage, || Err(fjall::Error::Io(ErrorKind::StorageFull.into())));
    }

    /// Pauses the next commit at `stage`. The receiver reports the pause, and dropping the sender ends it.
    pub fn pause_at(&self, stage: CommitStage) -> (mpsc::Receiver<()>, mpsc::Sender<()>) {
        let (report, paused) = mpsc::channel();
        let (resume, resumed) = mpsc::channel();
        self.at(stage, move || {
            // Both fail if the test no longer waits.
            let _ = (report.send(()), resumed.recv());
            Ok(())
        });
        (paused, resume)
    }

    /// Returns once the commit of all batches has started, or a commit has failed.
    pub fn start_commit(&self) {
        let queue = self.0.upgrade().unwrap();
        loop {
            let mut state = queue.state.lock();
            state.is_held = state.commit_at.is_none() || matches!(state.phase, Phase::Failed(_));
            if state.is_held {
                return;
            }
            state.commit_at = Some(Instant::now());
            queue.notify(state);
            std::thread::sleep(std::time::Duration::from_micros(100));
        }
    }

    /// Returns once all batches are committed, or a commit has failed.
    pub fn commit(&self) {
        self.start_commit();
        let queue = self.0.upgrade().unwrap();
        let mut state = queue.state.lock();
        while matches!(state.phase, Phase::Committing) {
            state = queue.wait(state);
        }
    }
}
