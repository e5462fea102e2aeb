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
mod disk_watch;
mod draining;
mod duties;
mod error;
mod figures;
mod joining;
mod open;
mod plain_ports;
mod ports;
mod process;
mod quarantined;
mod rebuild;
mod removed;
mod running;
mod signals;
mod starting;
mod stores;
mod temporary;
mod used;
mod write_back;

use std::time::Duration;

use tokio::runtime::Handle;

pub use error::{LifecycleError, with_sources};
pub use signals::Signals;

use crate::{config::Config, logging::Level};

/// How long a start has to obey a signal. One that hangs in a system call is then cut off, and the next recovers as after a crash.
const STUCK: Duration = Duration::from_secs(2);

/// Where the member stands.
enum State<'a> {
    Starting,
    Quarantined(quarantined::Quarantined),
    Blank(Box<open::Open<'a>>),
    Running(Box<open::Open<'a>>),
    Draining(Box<open::Open<'a>>),
    Ended,
}

/// Lives one life; tenants' requests run on threads of their own.
///
/// # Errors
/// When the member cannot start, or cannot go on.
pub async fn run(config: Config, level: Level, signals: Signals, tenants: Handle) -> Result<(), LifecycleError> {
    signals.allow(Some(STUCK));
    let process = process::Process::start(config, tenants).await?;
    let mut state = State::Starting;
    loop {
        signals.allow(matches!(state, State::Starting).then_some(STUCK));
        state = match state {
            State::Starting => tokio::select! {
                opened = starting::open(&process) => match opened? {
                    starting::Opened::Open(open) => State::Blank(open),
                    starting::Opened::Quarantined(quarantined) => State::Quarantined(quarantined),
                },
                // Nothing was promised to any caller yet.
                () = signals.end() => State::Ended,
            },
            State::Quarantined(quarantined) => match quarantined::wait(quarantined, &process, &signals).await? {
                quarantined::Left::Released => State::Starting,
                quarantined::Left::Asked => State::Ended,
            },
            State::Blank(open) => match blank::wait(&open, &signals).await? {
                blank::Left::Formed => State::Running(open),
                blank::Left::Asked => State::Draining(open),
            },
            State::Running(open) => match running::wait(&open, &level, &signals).await? {
                running::Left::Asked => State::Draining(open),
                running::Left::Removed => {
                    removed::put_aside(*open, &signals).await?;
                    State::Starting
                }
            },
            State::Draining(open) => {
                draining::close(*open, &signals).await?;
                State::Ended
            }
            State::Ended => return Ok(()),
        };
    }
}
