//! Builders of transfer commands for tests.

use bytes::Bytes;
use kvfleet_api::backup::{Seal, TransferSummary};

use super::types::{Commit, LoadEntry, LoadedRow, NewTenant, StageSeal, Target, TransferCommand, TransferName};
use crate::state::{
    entries::command::Command,
    rows::record::{Header, Kind, ValueLocation},
    tenants::TenantId,
};

pub const SUMMARY: TransferSummary = TransferSummary {
    point_ms: 3,
    records: 2,
    expired: 1,
};

pub fn name(id: &str, tenant: &str) -> TransferName {
    let id = id.to_owned();
    let tenant = tenant.to_owned();
    TransferName { id, tenant }
}

pub fn stage(id: &str, tenant: &str) -> Command {
    let name = name(id, tenant);
    Command::Transfer(TransferCommand::Stage { name, bytes: 9 })
}

pub fn load(storage_id: TenantId, entries: impl IntoIterator<Item = LoadEntry>) -> Command {
    let entries = entries.into_iter().collect();
    Command::Transfer(TransferCommand::Load { storage_id, entries })
}

pub fn commit(name: TransferName, storage_id: TenantId, newest_revision: u64, target: Target) -> Command {
    Command::Transfer(TransferCommand::Commit(Box::new(Commit {
        name,
        storage_id,
        newest_revision,
        target,
        summary: SUMMARY,
        notifications: Default::default(),
    })))
}

/// Builds a seal of `acme`, from a source whose newest revision is 100.
pub fn stage_seal(storage_id: TenantId, continues: Option<u64>, round: u64, settings: Option<NewTenant>) -> StageSeal {
    StageSeal {
        tenant: "acme".to_owned(),
        storage_id,
        continues,
        entries: 0,
        seal: Seal {
            round,
            point_ms: round,
            newest_revision: 100,
            ..Seal::default()
        },
        settings: settings.map(Box::new),
    }
}

pub fn seal_stage(seal: StageSeal) -> Command {
    let id = "t".to_owned();
    let seals = vec![seal];
    Command::Transfer(TransferCommand::Seal { id, seals })
}

pub fn load_changes(storage_id: TenantId, round: u64, entries: impl IntoIterator<Item = LoadEntry>) -> Command {
    let tenant = "acme".to_owned();
    let entries = entries.into_iter().collect();
    let number = None;
    Command::Transfer(TransferCommand::Replace {
        storage_id,
        round,
        entries,
        tenant,
        number,
    })
}

pub fn commit_sealed(storage_id: TenantId, round: u64, warning: &str) -> Command {
    let name = name("t", "acme");
    let warning = warning.to_owned();
    Command::Transfer(TransferCommand::CommitSealed {
        name,
        storage_id,
        round,
        warning,
    })
}

pub fn drop_sealed(tenant: &str, storage_id: TenantId) -> Command {
    let tenant = tenant.to_owned();
    Command::Transfer(TransferCommand::DropSealed { tenant, storage_id })
}

pub fn drop_transfers(id: &str, tenant: Option<&str>) -> Command {
    let id = id.to_owned();
    let tenant = tenant.map(str::to_owned);
    Command::Transfer(TransferCommand::Drop { id, tenant })
}

pub fn existing(uid: &str, replace: bool) -> Target {
    let uid = uid.to_owned();
    Target::Existing { uid, replace }
}

fn header(kind: Kind, value: &Bytes, revision: u64) -> Header {
    Header {
        kind,
        content_type: None,
        metadata: Vec::new(),
        revision,
        create_revision: 1,
        created_at_ms: 1_000,
        updated_at_ms: 2_000,
        expires_at_ms: None,
        value: ValueLocation::new(value),
        timestamp_ms: None,
    }
}

pub fn record(key: &str, value: &str, revision: u64) -> LoadEntry {
    record_with(key, value, |header| header.revision = revision)
}

pub fn record_with(key: &str, value: &str, change: impl FnOnce(&mut Header)) -> LoadEntry {
    let value = Bytes::copy_from_slice(value.as_bytes());
    let mut header = header(Kind::String, &value, 1);
    change(&mut header);
    let separate = if header.is_separate() { value } else { Bytes::new() };
    LoadEntry {
        key: key.to_owned(),
        row: LoadedRow::Record { header, separate },
    }
}

pub fn list(key: &str, elements: Vec<String>, revision: u64) -> LoadEntry {
    let header = header(Kind::List, &Bytes::new(), revision);
    LoadEntry {
        key: key.to_owned(),
        row: LoadedRow::List { header, elements },
    }
}

pub fn tombstone(key: &str, timestamp_ms: u64, since_ms: u64) -> LoadEntry {
    LoadEntry {
        key: key.to_owned(),
        row: LoadedRow::Tombstone { timestamp_ms, since_ms },
    }
}
