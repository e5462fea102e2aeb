//! Converts a log entry from format 1 to format 2.

use bytes::Bytes;
use kvfleet_api::admin::MemberAddress;
use kvfleet_node_core::raft;
use kvfleet_node_state::state::{Command, Condition, DecodeError, Delete, Operation, Proposal, Put, TenantId, Ttl, WorkLimit};

use super::decoder::{Decoded, Decoder, FORMAT, unknown};

/// First byte of a membership of format 1.
const MEMBERSHIP: u8 = 0x81;

pub(super) fn is_old(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(&(FORMAT | MEMBERSHIP)))
}

/// Converts an entry of format 1. Blank entries and those of later formats are unchanged, so the conversion is idempotent.
pub(super) fn convert(payload: &Bytes) -> Decoded<Bytes> {
    match payload.first() {
        Some(&FORMAT) => Decoder::read(FORMAT, payload, proposal).map(|proposal| proposal.encode()),
        Some(&MEMBERSHIP) => membership(payload),
        _ => Ok(payload.clone()),
    }
}

/// Converts a membership, which has the same encoding in the log and in the row `membership`.
pub(super) fn membership(bytes: &Bytes) -> Decoded<Bytes> {
    Decoder::read(MEMBERSHIP, bytes, |fields| {
        let mut configurations = Vec::new();
        for _ in 0..fields.byte("configurations")? {
            let voters = (0..fields.fixed("voters", 2)?).map(|_| fields.fixed("voter", 8));
            configurations.push(voters.collect::<Decoded<Vec<u64>>>()?);
        }
        let mut members = Vec::new();
        for _ in 0..fields.fixed("members", 2)? {
            let id = fields.fixed("member", 8)?;
            let mut text = |field| fields.fixed(field, 2).and_then(|length| fields.utf8(field, length));
            members.push(MemberAddress {
                id,
                name: text("name")?,
                peer: text("peer")?,
                voter: configurations.iter().flatten().any(|voter| *voter == id),
            });
        }
        raft::membership_payload(configurations, members).ok_or(DecodeError::Missing {
            field: "address of a voter",
        })
    })
}

fn proposal(fields: &mut Decoder) -> Decoded<Proposal> {
    Ok(Proposal {
        time_ms: fields.varint("stamp")?,
        command: Command::Converted(Box::new(command(fields)?)),
    })
}

fn command(fields: &mut Decoder) -> Decoded<Command> {
    Ok(match fields.byte("command")? {
        1 => Command::single(TenantId(fields.varint_u32("tenant")?), Operation::Put(put(fields)?)),
        2 => {
            let tenant = TenantId(fields.varint_u32("tenant")?);
            let key = fields.text("key")?;
            let condition = condition(fields)?;
            Command::single(tenant, Operation::Delete(Delete { key, condition }))
        }
        3 => Command::Sweep { limit: limit(fields)? },
        4 => Command::Reap { limit: limit(fields)? },
        5 => Command::PutTenant {
            name: fields.text("name")?,
            config: fields.tenant_config()?,
        },
        6 => Command::ReleaseTenant {
            name: fields.text("name")?,
            uid: fields.text("uid")?,
        },
        7 => Command::DeleteTenant {
            name: fields.text("name")?,
            uid: fields.text("uid")?,
        },
        8 => Command::PutSettings(fields.settings()?),
        9 => Command::SpendToken {
            token: fields.varint("token")?,
            member: fields.varint("member")?,
            expires_at_ms: fields.varint("expiry")?,
        },
        other => return unknown("command", other),
    })
}

/// Sweeps and reaps of 0.1.0 are bounded in rows only.
fn limit(fields: &mut Decoder) -> Decoded<WorkLimit> {
    let rows = fields.varint_u32("limit")?;
    Ok(WorkLimit { rows, bytes: u64::MAX })
}

fn put(fields: &mut Decoder) -> Decoded<Put> {
    Ok(Put {
        key: fields.text("key")?,
        kind: fields.kind()?,
        content_type: fields.content_type()?,
        metadata: fields.metadata()?,
        ttl: match fields.byte("ttl")? {
            1 => Ttl::Default,
            2 => Ttl::Never,
            3 => Ttl::For(fields.varint("ttl")?),
            4 => Ttl::Until(fields.varint("ttl")?),
            other => return unknown("ttl", other),
        },
        condition: condition(fields)?,
        // The only mode was 1, create or replace.
        value: match fields.byte("mode")? {
            1 => fields.varint("value").and_then(|length| fields.bytes("value", length))?,
            other => return unknown("mode", other),
        },
    })
}

fn condition(fields: &mut Decoder) -> Decoded<Condition> {
    match fields.byte("condition")? {
        1 => Ok(Condition::None),
        2 => Ok(Condition::Present),
        3 => Ok(Condition::Absent),
        4 => fields.varint("condition").map(Condition::Revision),
        other => unknown("condition", other),
    }
}
