//! The names in a timeline's `notes` directory: facts about the whole timeline. Times are Unix milliseconds, by the shard's clock.

use std::{fmt, time::Duration};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Note {
    /// From this time on, the agent's clock was `offset_ms` ahead of the shard's.
    Clock { at_ms: u64, offset_ms: i64 },
    /// At this time, the shard lacked changes of the timeline with this directory name.
    Diverged { at_ms: u64, from: String },
    /// A user has requested new full copies. `request` is a hash of the request's value.
    FullRequested { at_ms: u64, request: String },
    /// Later objects are encrypted for the recipients with this [label](super::keys::Recipients::label).
    Recipients { at_ms: u64, label: String },
    /// At this time, by its own clock, a command made this the retention of all timelines of the writer.
    Retention { at_ms: u64, retention: Duration },
    /// From this time on, the cluster has this many shards. Only shard 0 has this note.
    Shards { at_ms: u64, count: u32 },
}

impl Note {
    pub(super) fn parse(name: &str) -> Option<Self> {
        let [kind, at_ms, value] = name.split('_').collect::<Vec<_>>().try_into().ok()?;
        let at_ms = at_ms.parse().ok()?;
        let text = value.to_owned();
        match kind {
            "clock" => value.parse().ok().map(|offset_ms| Note::Clock { at_ms, offset_ms }),
            "diverged" => Some(Note::Diverged { at_ms, from: text }),
            "full" => Some(Note::FullRequested { at_ms, request: text }),
            "recipients" => Some(Note::Recipients { at_ms, label: text }),
            "retention" => {
                let retention = Duration::from_millis(value.parse().ok()?);
                Some(Note::Retention { at_ms, retention })
            }
            "shards" => value.parse().ok().map(|count| Note::Shards { at_ms, count }),
            _ => None,
        }
    }

    /// Returns the time and the count of the last [`Note::Shards`] among sorted notes.
    pub fn last_shards(notes: &[Note]) -> Option<(u64, u32)> {
        notes.iter().rev().find_map(|note| match *note {
            Note::Shards { at_ms, count } => Some((at_ms, count)),
            _ => None,
        })
    }

    pub fn at_ms(&self) -> u64 {
        let (Note::Clock { at_ms, .. }
        | Note::Diverged { at_ms, .. }
        | Note::FullRequested { at_ms, .. }
        | Note::Recipients { at_ms, .. }
        | Note::Retention { at_ms, .. }
        | Note::Shards { at_ms, .. }) = self;
        *at_ms
    }
}

impl fmt::Display for Note {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Note::Clock { at_ms, offset_ms } => write!(out, "clock_{at_ms:013}_{offset_ms}"),
            Note::Diverged { at_ms, from } => write!(out, "diverged_{at_ms:013}_{from}"),
            Note::FullRequested { at_ms, request } => write!(out, "full_{at_ms:013}_{request}"),
            Note::Recipients { at_ms, label } => write!(out, "recipients_{at_ms:013}_{label}"),
            Note::Retention { at_ms, retention } => write!(out, "retention_{at_ms:013}_{}", retention.as_millis()),
            Note::Shards { at_ms, count } => write!(out, "shards_{at_ms:013}_{count}"),
        }
    }
}
