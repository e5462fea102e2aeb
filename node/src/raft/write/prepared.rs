//! A command as it goes to the leader and into the log. In: a command, or the bytes that a follower has sent. Out: bytes that are made once,
//! however often the command is tried. Absent: the stamp, which the leader adds when it proposes (`state::codec::entry`).

use bytes::Bytes;

use crate::state::{Command, DecodeError, Operation, Proposal, codec::entry};

/// An encoded command, without a stamp. A cheap handle.
#[derive(Clone, Debug)]
pub(crate) struct PreparedCommand {
    /// A proposal whose stamp says nothing.
    bytes: Bytes,
    kind: Kind,
}

/// What the queue needs to know of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A write that reads or changes this many records at most: others may share its entry, whose work is bounded by their sum.
    Bounded { records: usize },
    /// A write that reads much, or a range delete: only its own bound bounds its work, so it has an entry of its own.
    Exclusive,
    /// Background work, bounded by the rows that it touches; and what configures the shard, which is rare.
    Other,
}

impl PreparedCommand {
    /// Encodes it.
    pub(crate) fn new(command: Command) -> (Self, Command) {
        let kind = kind(&command);
        let proposal = Proposal { time_ms: 0, command };
        let bytes = proposal.encode();
        (PreparedCommand { bytes, kind }, proposal.command)
    }

    /// What a follower has encoded, and what it says: read here, because nothing unreadable may come into the log.
    ///
    /// # Errors
    /// Those of the proposal.
    pub(crate) fn decode(bytes: Bytes) -> Result<(Self, Command), DecodeError> {
        let Proposal { command, .. } = Proposal::decode(&bytes)?;
        let kind = kind(&command);
        Ok((PreparedCommand { bytes, kind }, command))
    }

    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Whether it is a tenant's.
    pub(crate) fn is_write(&self) -> bool {
        self.kind != Kind::Other
    }

    /// How many records it reads or changes at most, if others may be in its entry.
    pub(crate) fn shared_records(&self) -> Option<usize> {
        match self.kind {
            Kind::Bounded { records } => Some(records),
            Kind::Exclusive | Kind::Other => None,
        }
    }

    /// As an entry of its own.
    ///
    /// # Errors
    /// None: the bytes were made or read here.
    pub(super) fn encode_single(&self, time_ms: u64) -> Result<Bytes, DecodeError> {
        let Proposal { command, .. } = Proposal::decode(&self.bytes)?;
        Ok(Proposal { time_ms, command }.encode())
    }
}

/// An entry of these writes.
pub(super) fn encode_batch<'p>(stamp_ms: u64, writes: impl ExactSizeIterator<Item = &'p PreparedCommand> + Clone) -> Bytes {
    entry::encode(writes.map(|write| (stamp_ms, &write.bytes)))
}

fn kind(command: &Command) -> Kind {
    match command {
        Command::Write(write) if write.all_operations().any(Operation::needs_own_entry) => Kind::Exclusive,
        Command::Write(write) => Kind::Bounded {
            records: (write.checks.len() + write.all_operations().count() + write.victims.len()).max(1),
        },
        Command::DeleteRange { .. } => Kind::Exclusive,
        _ => Kind::Other,
    }
}
