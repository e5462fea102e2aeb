//! Bounds the memory of all children together. They share the member's cgroup, in which Kubernetes kills every process or none.

use std::sync::{Arc, LazyLock};

use kvfleet_node_core::limits::fair_share::{Share, SharePool};
use kvfleet_node_state::{
    resources::memory::{self, DEFAULT_LIMIT},
    state::TenantId,
};

use super::process::ChildProcess;

/// A child that takes more needs a slot.
pub(super) const SMALL_BYTES: u64 = 8 << 20;
/// There is one slot, and one more for each multiple of this size in the memory for requests.
const BYTES_PER_SLOT: u64 = 352 << 20;

static SLOTS: LazyLock<Arc<SharePool>> = LazyLock::new(|| SharePool::budgeted(|budget| 1 + budget.requests / BYTES_PER_SLOT));

/// Returns the limit of the memory of all idle children. They use the memory of a large child while there is none.
pub(super) fn max_idle_bytes() -> u64 {
    if SLOTS.held() > 0 {
        return 2 * SMALL_BYTES;
    }
    memory::limit().unwrap_or(DEFAULT_LIMIT) / 5
}

#[derive(Default)]
pub(super) enum ChildMemory {
    #[default]
    Small,
    /// The child is stopped until a slot is free.
    Waiting,
    Large {
        _slot: Share,
    },
}

impl ChildMemory {
    /// Calls `make_room` before the child continues in a slot.
    pub(super) fn check(&mut self, process: &ChildProcess, make_room: impl FnOnce()) {
        if matches!(self, Self::Small) && process.private_bytes() > Some(SMALL_BYTES) {
            process.set_stopped(true);
            *self = Self::Waiting;
        }
        // A tenant has one child, so the process identifies it.
        if matches!(self, Self::Waiting)
            && let Some(_slot) = SLOTS.try_acquire(TenantId(process.pid.as_raw_pid().cast_unsigned()), 1)
        {
            make_room();
            process.set_stopped(false);
            *self = Self::Large { _slot };
        }
    }
}
