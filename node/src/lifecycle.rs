//! The lifecycle of a member process, as a state machine with one module per state.
//!
//! ```text
//!  ┌──────────────────────┐ removed from its group: restarts as a new member
//!  ▼                      │
//! Starting ──▶ Blank ──▶ Running ──▶ Draining ──▶ exit 0
//!  │  ▲ │        │          │            │
//!  │  │ └────────┴──────────┴────────────┴──────▶ exit 1: storage or Raft failed; the next start recovers
//!  ▼  │
//! Quarantined: its data is untrusted; once released, it restarts as a new member
//! ```
//!
//! The health port is served in every state, even before the data directory is opened. SIGTERM is handled in every state.

mod admin_port;
mod blank;
mod data_port;
mod disk_monitor;
mod draining;
mod early_flush;
mod error;
mod joining;
mod memory_limit;
mod metrics;
mod open_member;
mod ports;
mod previous_lease;
mod process;
mod provisioning;
mod quarantined;
mod rebuild;
mod removed;
mod running;
mod signals;
mod sockets;
mod starting;
mod stores;
mod temp_dir;

use std::time::Duration;

use kvfleet_node_core::{config::Config, logging::LevelHandle};
use tokio::runtime::Handle;

pub use error::{LifecycleError, with_sources};
pub use memory_limit::size_threads;
pub use signals::Signals;

/// Time that startup gets to exit after a signal. If it hangs in a system call, the process is then terminated, and the next start recovers
/// as after a crash.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(2);

enum State<'a> {
    Starting,
    Quarantined(quarantined::Quarantined),
    Blank(Box<open_member::OpenMember<'a>>),
    Running(Box<open_member::OpenMember<'a>>),
    Draining(Box<open_member::OpenMember<'a>>),
    Stopped,
}

/// Runs the member until shutdown. Tenant requests run on `tenant_runtime`.
///
/// # Errors
/// Fails if the member cannot start, or if storage or Raft fails.
pub async fn run(config: Config, level: LevelHandle, signals: Signals, tenant_runtime: Handle) -> Result<(), LifecycleError> {
    signals.set_grace_period(Some(STARTUP_GRACE_PERIOD));
    let process = process::Process::start(config, tenant_runtime).await?;
    let mut state = State::Starting;
    loop {
        signals.set_grace_period(matches!(state, State::Starting).then_some(STARTUP_GRACE_PERIOD));
        state = match state {
            State::Starting => tokio::select! {
                opened = starting::open(&process) => match opened? {
                    starting::StartOutcome::Open(open) => State::Blank(open),
                    starting::StartOutcome::Quarantined(quarantined) => State::Quarantined(quarantined),
                },
                // No request has been acknowledged yet, so there is nothing to drain.
                () = signals.shutdown_requested() => State::Stopped,
            },
            State::Quarantined(quarantined) => match quarantined::wait(quarantined, &process, &signals).await? {
                quarantined::Exit::Released => State::Starting,
                quarantined::Exit::Shutdown => State::Stopped,
            },
            State::Blank(open) => match blank::wait(&open, &signals).await? {
                blank::Exit::Formed => State::Running(open),
                blank::Exit::Shutdown => State::Draining(open),
            },
            State::Running(open) => match running::wait(&open, &level, &signals).await? {
                running::Exit::Shutdown => State::Draining(open),
                running::Exit::Removed => {
                    removed::reset(*open, &signals).await?;
                    State::Starting
                }
            },
            State::Draining(open) => {
                draining::drain(*open, &signals).await?;
                State::Stopped
            }
            State::Stopped => return Ok(()),
        };
    }
}
