//! Holds a view for a client that may stall. A view keeps all later writes in memory, so it is released when it has become too old.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use arc_swap::ArcSwapOption;
use tokio::time::sleep;

use crate::{
    runtime::memory::MemoryBudget,
    state::{View, Views},
};

const RELEASE_INTERVAL: Duration = Duration::from_millis(100);
/// A view also keeps old rows on disk.
const MAX_VIEW_AGE_MS: u64 = 600_000;

/// The default holds no view.
#[derive(Default)]
pub(super) struct HeldView(Arc<ArcSwapOption<View>>);

impl HeldView {
    pub(super) fn new(view: Arc<View>, views: &Views) -> Self {
        let held = Arc::new(ArcSwapOption::new(Some(view)));
        tokio::spawn(release_when_old(Arc::downgrade(&held), views.clone()));
        HeldView(held)
    }

    /// Returns the view, unless it has been released.
    pub(super) fn get(&self) -> Option<Arc<View>> {
        self.0.load_full()
    }
}

/// Runs as a task, because nothing polls the holder while its client is stalled. Ends with the holder.
async fn release_when_old(held: Weak<ArcSwapOption<View>>, views: Views) {
    let is_old = |view: &Arc<View>| {
        let latest = views.latest();
        latest.written_bytes().saturating_sub(view.written_bytes()) > MemoryBudget::current().memtables
            || latest.clock_ms().saturating_sub(view.clock_ms()) > MAX_VIEW_AGE_MS
    };
    loop {
        sleep(RELEASE_INTERVAL).await;
        let Some(held) = held.upgrade() else { return };
        held.rcu(|view| view.clone().filter(|view| !is_old(view)));
    }
}
