//! Fuzz targets for the parsers of log entries, rows and snapshots (see `kvfleet_node_core::fuzzing`).

use std::{fmt::Debug, sync::Arc};

use bytes::Bytes;
use kvfleet_api::admin::SettingsStatus;
use kvfleet_identity::ClusterId;

use super::{
    accounts::{
        self, AuditEntry, Token,
        rows::{AccountSummary, UserRow},
    },
    codec::{
        entry::{self, Proposals},
        fields::{self, Message},
    },
    entries::{command::Proposal, response::Response},
    level::Level,
    rows::{keys, list, meta::EntryId, ranges::RangeDelete, record::Header},
    snapshot::{Origin, SnapshotReceiver},
    tenants::Tenant,
    transfers::table::{CommittedTransfer, StagedTransfer},
};
use crate::storage::{BulkLoader, Keyspace, Row, StoreError};

pub const PARSERS: &[(&str, fn(&[u8]))] = &[("entry", entry), ("row", row), ("row-key", row_key), ("snapshot", snapshot)];

fn entry(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    match entry::decode(&bytes) {
        Ok(Proposals::One(proposal)) => {
            assert_eq!(Proposal::decode(&proposal.encode()).as_ref(), Ok(&*proposal));
        }
        Ok(Proposals::Many(writes)) => {
            assert_eq!(entry::response_count(&bytes), writes.len());
            let encoded: Vec<_> = writes.iter().map(|write| (write.time_ms, write.encode())).collect();
            let reencoded = entry::encode(encoded.iter().map(|(time_ms, bytes)| (*time_ms, bytes)));
            assert_eq!(entry::decode(&reencoded), Ok(Proposals::Many(writes)));
        }
        Err(_) => {}
    }
}

fn row(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    message::<Header>(&bytes);
    message::<Tenant>(&bytes);
    message::<RangeDelete>(&bytes);
    message::<AccountSummary>(&bytes);
    message::<StagedTransfer>(&bytes);
    message::<CommittedTransfer>(&bytes);
    message::<Token>(&bytes);
    message::<UserRow>(&bytes);
    message::<AuditEntry>(&bytes);
    message::<Response>(&bytes);
    message::<SettingsStatus>(&bytes);
    message::<(EntryId, Bytes)>(&bytes);
    message::<(u64, u64)>(&bytes);
    message::<(Vec<(u64, (u64, u64))>,)>(&bytes);
    let mut elements = 0_u64;
    if list::for_each(&bytes, |_| elements += 1).is_ok() {
        assert!(elements <= bytes.len() as u64);
    }
}

/// Checks that a decoded message survives an encoding round trip. The state digest depends on a canonical encoding.
fn message<M: Message + Debug>(bytes: &Bytes) {
    if let Ok(message) = fields::decode::<M>("a row", bytes) {
        let encoded = fields::encode(&message);
        assert_eq!(fields::decode::<M>("a row", &encoded).as_ref(), Ok(&message));
    }
}

fn row_key(bytes: &[u8]) {
    if let Ok((tenant, key)) = keys::parse_record(bytes) {
        assert_eq!(keys::record(tenant, key), bytes);
    }
    if let Ok((expires, tenant, key)) = keys::parse_ttl(bytes) {
        assert_eq!(keys::ttl(expires, tenant, key), bytes);
    }
    if let Ok((clock, tenant, list)) = keys::parse_deleted_list(bytes) {
        assert_eq!(keys::deleted_list(clock, tenant, list), bytes);
    }
    if let Ok((tenant, expires, id)) = accounts::keys::parse_token_expiry(bytes) {
        assert_eq!(accounts::keys::token_expiry(tenant, expires, id), bytes);
    }
    if let Ok(tenant) = accounts::keys::parse_summary(bytes) {
        assert_eq!(accounts::keys::summary(tenant), bytes);
    }
    let _ = (
        keys::parse_tenant(bytes),
        keys::parse_usage(bytes),
        keys::parse_element_index(bytes),
    );
    if let Some(end) = keys::prefix_end(bytes) {
        assert!(end.as_slice() > bytes && !end.starts_with(bytes));
    }
}

/// Splits the input into snapshot frames, each a two-byte length, a kind and a body, and adds a valid length and checksum to each.
fn snapshot(mut bytes: &[u8]) {
    let mut receiver = None;
    while let Some((length, rest)) = bytes.split_first_chunk::<2>() {
        let (frame, rest) = rest.split_at(usize::from(u16::from_be_bytes(*length)).min(rest.len()));
        bytes = rest;
        let Some((kind, body)) = frame.split_first() else { return };
        let mut frame = [&[*kind], &u32::try_from(body.len()).unwrap().to_be_bytes()[..], body].concat();
        frame.extend(crc32c::crc32c(&frame).to_be_bytes());
        let frame = Bytes::from(frame);
        let result = match &mut receiver {
            None => {
                let own = Origin {
                    cluster: ClusterId::from_bytes([7; 16]),
                    shard: 3,
                };
                let started = SnapshotReceiver::begin(&frame, own, Level::NEWEST, || Ok(Box::new(NullStore)), Arc::new(|_| ()));
                started.map(|started| receiver = Some(started))
            }
            Some(receiver) => receiver.push_frame(&frame),
        };
        if result.is_err() {
            return;
        }
    }
}

/// Discards all rows.
struct NullStore;

impl BulkLoader for NullStore {
    fn write(&mut self, _: Keyspace, _: Vec<Row>) -> Result<(), StoreError> {
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<u64, StoreError> {
        Ok(1)
    }
}
