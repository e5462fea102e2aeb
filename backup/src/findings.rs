//! The warnings of a command, and the damage that it has found.

use std::sync::{Arc, MutexGuard};

use kvfleet_api::backup::MAX_LISTED;
use kvfleet_sync::locked::Locked;

use crate::error::{Error, Reason};

const MAX_DAMAGE: usize = 10_000;

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Findings(Arc<Locked<State>>);

#[derive(Default)]
struct State {
    /// The first [`MAX_LISTED`].
    warnings: Vec<String>,
    damage: Vec<Error>,
}

impl Findings {
    /// Logs a warning, and keeps it for the report.
    pub fn warn(&self, message: String) {
        let mut state = self.state();
        if !state.warnings.contains(&message) {
            tracing::warn!("{message}");
            state.warnings.push(message);
            state.warnings.truncate(MAX_LISTED);
        }
    }

    pub fn warnings(&self) -> Vec<String> {
        self.state().warnings.clone()
    }

    /// Keeps the error if an object may have caused it.
    pub fn record(&self, error: &Error) {
        let mut state = self.state();
        let is_new = state.damage.iter().all(|known| known.object != error.object);
        if matches!(error.reason, Reason::Damaged | Reason::WrongKey) && is_new && state.damage.len() < MAX_DAMAGE {
            state.damage.push(error.clone());
        }
    }

    pub fn damage(&self) -> Vec<Error> {
        self.state().damage.clone()
    }

    pub fn clear_damage(&self) {
        self.state().damage.clear();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}
