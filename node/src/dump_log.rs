//! `kvnode dump-log`: prints the log of a stopped member as NDJSON, without modifying it.
//!
//! Accepts a data directory, or one that a member has moved aside (`damaged-…`). Prints one line per entry in index order, then a line with
//! the vote and the committed and purged log ids. A damaged log is printed as far as it is readable: entries after the damage are marked,
//! and the damage is returned as the error.
//!
//! A directory in use is rejected, because a running member recycles segments while they are read, which would look like damage.

mod command;

use std::{
    fs::{File, TryLockError},
    io::{self, BufWriter, Write},
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use kvfleet_api::admin::MemberAddress;
use kvfleet_node_core::{
    log::{InspectedEntry, LogId, LogInspection, OpenError},
    protocol::json::to_line,
    raft::LoggedEntry,
};
use kvfleet_node_state::state::Proposal;
use serde::Serialize;

use self::command::ReadableCommand;

#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    #[error("{}: holds no log (no `raft` in it); give the --data-dir of a member", path.display())]
    NoLog { path: PathBuf },
    #[error("{}: a running process uses it; stop that process, or read a copy of the directory", path.display())]
    InUse { path: PathBuf },
    #[error("cannot read {}", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("cannot write the output")]
    Output(#[source] io::Error),
    /// The log is not safe to start a member with. Its readable part has been printed.
    #[error("printed as far as it can be read: {0}")]
    Log(#[source] OpenError),
}

/// One line of output.
#[derive(Serialize)]
#[serde(tag = "record", rename_all = "camelCase")]
enum Line {
    Command {
        #[serde(flatten)]
        location: EntryLocation,
        #[serde(flatten)]
        command: TimedCommand,
    },
    /// An entry that holds several writes.
    Writes {
        #[serde(flatten)]
        location: EntryLocation,
        writes: Vec<TimedCommand>,
    },
    Membership {
        #[serde(flatten)]
        location: EntryLocation,
        /// Voter ids as strings, because JSON numbers are exact only up to 2^53.
        voters: Vec<Vec<String>>,
        members: Vec<MemberAddress>,
    },
    Blank {
        #[serde(flatten)]
        location: EntryLocation,
    },
    Unreadable {
        #[serde(flatten)]
        location: EntryLocation,
        bytes: usize,
        problem: String,
    },
    End {
        vote: Option<VoteLine>,
        committed: Option<IdLine>,
        purged: Option<IdLine>,
    },
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TimedCommand {
    stamp_ms: u64,
    command: ReadableCommand,
}

impl TimedCommand {
    fn new(Proposal { time_ms, command }: Proposal, show_values: bool) -> TimedCommand {
        TimedCommand {
            stamp_ms: time_ms,
            command: ReadableCommand::new(&command, show_values),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EntryLocation {
    index: u64,
    term: u64,
    segment: String,
    offset: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    behind_damage: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct VoteLine {
    term: u64,
    voted_for: Option<String>,
    committed: bool,
}

#[derive(Serialize)]
struct IdLine {
    term: u64,
    index: u64,
}

/// Writes the entries in `range`, then the final line. `convert` upgrades an entry from an earlier format. Blocks.
///
/// # Errors
/// Returns [`DumpError::Log`] only after everything readable has been written.
pub fn write(
    data_dir: &Path,
    range: RangeInclusive<u64>,
    show_values: bool,
    convert: fn(Bytes) -> Bytes,
    out: &mut dyn Write,
) -> Result<(), DumpError> {
    let directory = data_dir.join("raft");
    if !directory.is_dir() {
        return Err(DumpError::NoLog { path: data_dir.to_owned() });
    }
    let _lock = lock_shared(data_dir)?;
    let inspection = LogInspection::open(&directory).map_err(DumpError::Log)?;
    let mut out = BufWriter::new(out);
    for inspected in inspection.entries(range) {
        let mut inspected = inspected.map_err(|source| DumpError::Io {
            path: directory.clone(),
            source,
        })?;
        inspected.entry.payload = convert(inspected.entry.payload);
        write_line(&mut out, &entry_line(inspected, show_values))?;
    }
    let id = |id: LogId| IdLine {
        term: id.term,
        index: id.index,
    };
    let end = Line::End {
        vote: inspection.vote.map(|vote| VoteLine {
            term: vote.term,
            voted_for: vote.voted_for.map(|member| member.to_string()),
            committed: vote.committed,
        }),
        committed: inspection.committed.map(id),
        purged: inspection.purged.map(id),
    };
    write_line(&mut out, &end)?;
    out.flush().map_err(DumpError::Output)?;
    inspection.problem.map_or(Ok(()), |problem| Err(DumpError::Log(problem)))
}

fn write_line(out: &mut impl Write, line: &Line) -> Result<(), DumpError> {
    out.write_all(&to_line(line)).map_err(DumpError::Output)
}

fn entry_line(inspected: InspectedEntry, show_values: bool) -> Line {
    let entry = inspected.entry;
    let location = EntryLocation {
        index: entry.id.index,
        term: entry.id.term,
        segment: inspected.segment,
        offset: inspected.offset,
        behind_damage: inspected.after_damage,
    };
    let bytes = entry.payload.len();
    match LoggedEntry::decode(entry.payload) {
        LoggedEntry::Proposal(proposal) => Line::Command {
            location,
            command: TimedCommand::new(proposal, show_values),
        },
        LoggedEntry::Writes(writes) => Line::Writes {
            location,
            writes: writes.into_iter().map(|write| TimedCommand::new(write, show_values)).collect(),
        },
        LoggedEntry::Membership { configurations, members } => Line::Membership {
            location,
            voters: configurations
                .iter()
                .map(|voters| voters.iter().map(u64::to_string).collect())
                .collect(),
            members,
        },
        LoggedEntry::Blank => Line::Blank { location },
        LoggedEntry::Unreadable(problem) => Line::Unreadable { location, bytes, problem },
    }
}

/// Keeps members from starting while the log is read. Returns `None` if there is no lock file, which means that no member has run there.
fn lock_shared(data_dir: &Path) -> Result<Option<File>, DumpError> {
    let path = data_dir.join("lock");
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(DumpError::Io { path, source }),
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(DumpError::InUse { path: data_dir.to_owned() }),
        Err(TryLockError::Error(source)) => Err(DumpError::Io { path, source }),
    }
}
