//! Finds the records that a command reads. Errors are ignored here, because apply repeats the read and reports them.

use bytes::Bytes;

use crate::state::{
    Command, LongWriteStep, Operation, Proposal, TenantId, View,
    codec::entry::{self, Proposals},
    rows::keys,
    transfers::TransferCommand,
};

pub(super) enum Target {
    /// The row key of a record.
    Record(Vec<u8>),
    /// The records that a sweep removes.
    Expired { now_ms: u64, rows: usize },
    /// The records that the next queued load of this stage replaces.
    Queued(TenantId),
    /// The records that the next slice of this tenant's long write replaces.
    Slice(TenantId),
    /// The records of an encoded log entry.
    Entry(Bytes),
}

impl Target {
    /// The memory that the target holds.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Target::Record(row) => row.len(),
                Target::Expired { .. } | Target::Queued(_) | Target::Slice(_) => 0,
                Target::Entry(entry) => entry.len(),
            }
    }

    /// Reads a record, or returns the targets that this one stands for. Blocks.
    pub(super) fn read(self, view: &View) -> Vec<Target> {
        let of_proposal = |proposal: &Proposal| of_command(view, &proposal.command, || proposal.time_ms);
        match self {
            Target::Record(row) => {
                view.prefetch(&row);
                Vec::new()
            }
            Target::Expired { now_ms, rows } => uncached(view, view.expired_rows(now_ms).take(rows).map_while(Result::ok)),
            Target::Queued(stage) => missing(view, stage, view.next_queued_load(stage).iter().flatten().map(|entry| &entry.key)),
            Target::Slice(tenant) => missing(view, tenant, view.next_slice_keys().iter().flatten()),
            Target::Entry(entry) => match entry::decode(&entry) {
                Ok(Proposals::One(proposal)) => of_proposal(&proposal),
                Ok(Proposals::Many(proposals)) => proposals.iter().flat_map(of_proposal).collect(),
                Err(_) => Vec::new(),
            },
        }
    }
}

/// Commands that read neighbouring rows have no targets: one block serves many rows, and the kernel reads ahead.
pub(super) fn of_command(view: &View, command: &Command, now_ms: impl FnOnce() -> u64) -> Vec<Target> {
    match command {
        Command::Write(write) => {
            let mut targets = missing(view, write.tenant, write.keys().chain(write.victims.iter().map(String::as_str)));
            targets.extend(missing(
                view,
                write.tenant,
                write.all_operations().flat_map(Operation::replaced_pages),
            ));
            targets
        }
        Command::Transfer(TransferCommand::ApplyQueued { stages, .. }) => stages.iter().copied().map(Target::Queued).collect(),
        Command::Transfer(TransferCommand::Replace { storage_id, .. }) if view.has_queue(*storage_id) => Vec::new(),
        Command::Transfer(TransferCommand::Replace { storage_id, entries, .. }) if !view.is_new_in_stage(*storage_id, entries) => {
            missing(view, *storage_id, entries.iter().map(|entry| &entry.key))
        }
        Command::LongWrite {
            tenant,
            step: LongWriteStep::Finish,
            ..
        } => vec![Target::Slice(*tenant)],
        Command::SweepTenant { tenant, keys, .. } => missing(view, *tenant, keys.iter()),
        Command::Sweep { limit } if limit.rows > 0 => vec![Target::Expired {
            now_ms: now_ms(),
            rows: limit.rows as usize,
        }],
        _ => Vec::new(),
    }
}

pub(super) fn missing(view: &View, tenant: TenantId, keys: impl Iterator<Item = impl AsRef<str>>) -> Vec<Target> {
    uncached(view, keys.map(|key| keys::record(tenant, key.as_ref())))
}

fn uncached(view: &View, rows: impl Iterator<Item = Vec<u8>>) -> Vec<Target> {
    rows.filter(|row| view.needs_prefetch(row)).map(Target::Record).collect()
}
