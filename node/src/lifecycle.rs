//! A member's life, from the first instruction to the exit code.
//!
//! ```text
//!  ┌──────────────────────┐ removed from its group while it was away: it starts as another member
//!  ▼                      │
//! Starting ──▶ Blank ──▶ Running ──▶ Draining ──▶ end, 0
//!  │  ▲ │        │          │            │
//!  │  │ └────────┴──────────┴────────────┴──────▶ failed, 1: storage or Raft cannot go on; the next start recovers
//!  ▼  │
//! Quarantined: its data cannot be vouched for; released, it starts as another member
//! ```
//!
//! In: a [`Config`] and the signals. Out: the end of the process, well or with the reason. The health port answers in every state, from
//! before the data directory is looked at; SIGTERM is obeyed in every state. Absent by design: what the states do inside; each has a file.

mod admin_port;
mod blank;
mod data_port;
mod disk_monitor;
mod disk_usage;
mod draining;
mod error;
mod joining;
mod metrics;
mod open_member;
mod plain_ports;
mod ports;
mod process;
mod provisioning;
mod quarantined;
mod rebuild;
mod removed;
mod running;
mod signals;
mod starting;
mod stores;
mod temp_dir;
mod write_back;

use std::time::Duration;

use tokio::runtime::Handle;

pub use error::{LifecycleError, with_sources};
pub use signals::Signals;

use crate::{config::Config, logging::LevelHandle};

/// How long a start has to obey a signal. One that hangs in a system call is then cut off, and the next recovers as after a crash.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Where the member stands.
enum State<'a> {
    Starting,
    Quarantined(quarantined::Quarantined),
    Blank(Box<open_member::OpenMember<'a>>),
    Running(Box<open_member::OpenMember<'a>>),
    Draining(Box<open_member::OpenMember<'a>>),
    Stopped,
}

/// Lives one life; tenants' requests run on threads of their own.
///
/// # Errors
/// When the member cannot start, or cannot go on.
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
                // Nothing was promised to any caller yet.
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
