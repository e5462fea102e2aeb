//! Commands in encoded form. A command is encoded once, however often it is retried; the leader adds the timestamp when it proposes it.

use std::time::Duration;

use bytes::Bytes;

use super::forward_budget::payer;
use crate::state::{Command, DecodeError, Level, Operation, Proposal, TenantId, codec::entry};

/// Estimated time to log, replicate and apply one record, and one byte. A command costs the larger of the two totals.
pub(crate) const RECORD_COST: Duration = Duration::from_micros(10);
const BYTE_NANOS: u64 = 10;
/// A command costs at least as much as this many records, for its request and its response.
const MIN_RECORDS: u32 = 2;
/// The records that a write with an entry of its own is assumed to touch.
const EXCLUSIVE_RECORDS: usize = 32;

/// An encoded command without a timestamp. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct PreparedCommand {
    /// A proposal with a placeholder timestamp.
    bytes: Bytes,
    kind: Kind,
    /// Whether the write may read far more than its own size, as a pop can.
    reads_lists: bool,
    payer: Option<TenantId>,
    /// See [`ForwardCost::admitted_at`](super::forward_budget::ForwardCost::admitted_at).
    pub(super) admitted_at: Option<u64>,
}

/// The batching class of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A write that reads or changes about this many records. It may share an entry, whose work is bounded by the sum.
    Bounded { records: usize },
    /// A write with an entry of its own. A load, a long write or a large pop is bounded only by its own limit. Range deletes alternate with
    /// the entries that finish them, because few may be pending.
    Exclusive,
    /// Background work, which is bounded by rows, and configuration commands, which are rare.
    Other,
}

impl PreparedCommand {
    pub(crate) fn new(command: Command) -> (Self, Command) {
        let proposal = Proposal { time_ms: 0, command };
        let bytes = proposal.encode();
        (Self::of(bytes, &proposal.command), proposal.command)
    }

    /// Decodes a command forwarded by a follower, because nothing undecodable may enter the log.
    pub(crate) fn decode(bytes: Bytes) -> Result<(Self, Command), DecodeError> {
        let Proposal { command, .. } = Proposal::decode(&bytes)?;
        Ok((Self::of(bytes, &command), command))
    }

    fn of(bytes: Bytes, command: &Command) -> Self {
        PreparedCommand {
            bytes,
            kind: kind(command),
            reads_lists: matches!(command, Command::Write(write) if write.all_operations().any(Operation::needs_own_entry)),
            payer: payer(command),
            admitted_at: None,
        }
    }

    /// Makes the command the shard's own, so that the tenant does not become a heavy writer by it.
    pub(super) fn without_payer(self) -> Self {
        PreparedCommand { payer: None, ..self }
    }

    /// Returns the command as the leader queues it at this feature level.
    pub(super) fn at_level(&self, level: Level) -> Self {
        let kind = if self.reads_lists && level < Level::SHARED_POPS {
            Kind::Exclusive
        } else {
            self.kind
        };
        PreparedCommand { kind, ..self.clone() }
    }

    /// Gives a write more room after its entry was full: first an entry with fewer writes, and then its own, which is never full.
    pub(super) fn widen(&mut self) {
        self.kind = match self.kind {
            Kind::Bounded { records } if records < EXCLUSIVE_RECORDS => Kind::Bounded {
                records: EXCLUSIVE_RECORDS,
            },
            _ => Kind::Exclusive,
        };
    }

    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The tenant whose share of the shard the command uses.
    pub(crate) fn payer(&self) -> Option<TenantId> {
        self.payer
    }

    /// The estimated time to log, replicate and apply the command.
    pub(super) fn cost(&self) -> Duration {
        let floor = if self.reads_lists { EXCLUSIVE_RECORDS } else { 0 };
        let records = u32::try_from(self.shared_records().unwrap_or(EXCLUSIVE_RECORDS).max(floor)).unwrap_or(u32::MAX);
        (RECORD_COST * records.max(MIN_RECORDS)).max(Duration::from_nanos(self.bytes.len() as u64 * BYTE_NANOS))
    }

    /// Whether this is a tenant's write.
    pub(crate) fn is_write(&self) -> bool {
        self.kind != Kind::Other
    }

    /// The number of records that the command reads or changes, or `None` if it cannot share an entry.
    pub(crate) fn shared_records(&self) -> Option<usize> {
        match self.kind {
            Kind::Bounded { records } => Some(records),
            Kind::Exclusive | Kind::Other => None,
        }
    }

    /// Encodes an entry with only this command. Never fails in practice: the bytes were encoded or validated on this member.
    pub(super) fn encode_single(&self, time_ms: u64) -> Result<Bytes, DecodeError> {
        entry::encode_single(time_ms, &self.bytes)
    }
}

/// Encodes one entry with all of `writes`.
pub(super) fn encode_batch<'p>(stamp_ms: u64, writes: impl ExactSizeIterator<Item = &'p PreparedCommand> + Clone) -> Bytes {
    entry::encode(writes.map(|write| (stamp_ms, &write.bytes)))
}

fn kind(command: &Command) -> Kind {
    match command {
        Command::Write(write) => Kind::Bounded {
            records: (write.checks.len() + write.all_operations().map(Operation::rows).sum::<usize>() + write.victims.len()).max(1),
        },
        Command::DeleteRange { .. } | Command::LongWrite { .. } => Kind::Exclusive,
        Command::Transfer(command) if command.is_load() => Kind::Exclusive,
        _ => Kind::Other,
    }
}
