//! The script that a tenant is running, for SCRIPT KILL.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use kvfleet_redis::reply::Reply;
use kvfleet_sync::locked::Locked;

use crate::redis::clients::{Connection, Reach};

pub(crate) const NOT_BUSY: &str = "NOTBUSY No scripts in execution right now.";

#[derive(Default)]
pub(crate) struct RunningScript(Locked<Option<Run>>);

struct Run {
    owner: Arc<Connection>,
    has_written: bool,
    is_killed: Arc<AtomicBool>,
}

impl RunningScript {
    /// Returns the flag that SCRIPT KILL sets.
    pub(crate) fn begin(&self, owner: &Arc<Connection>) -> Arc<AtomicBool> {
        let is_killed = Arc::default();
        *self.0.lock() = Some(Run {
            owner: Arc::clone(owner),
            has_written: false,
            is_killed: Arc::clone(&is_killed),
        });
        is_killed
    }

    pub(crate) fn record_write(&self) {
        self.0.lock().iter_mut().for_each(|run| run.has_written = true);
    }

    /// Returns whether the script was killed. It must then fail, even if it has finished.
    pub(crate) fn end(&self) -> bool {
        self.0.lock().take().is_some_and(|run| run.is_killed.load(Relaxed))
    }

    pub(crate) fn kill(&self, reach: &Reach) -> Reply {
        match self.0.lock().as_ref().filter(|run| reach.covers(&run.owner)) {
            None => Reply::error(NOT_BUSY),
            Some(run) if run.has_written => Reply::error("UNKILLABLE the script has already written; wait for its end or its time limit"),
            Some(run) => {
                run.is_killed.store(true, Relaxed);
                Reply::OK
            }
        }
    }
}
