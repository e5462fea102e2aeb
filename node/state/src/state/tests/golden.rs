//! Golden tests for the encoding of commands, responses, refusals and rows. These bytes are stored on disk and exchanged between members of
//! different versions, so changing one requires a new format byte and a decoder for the old format.

mod access;
mod pages;
mod tenants;
mod transfers;

use kvfleet_api::{
    admin::{Settings, SettingsStatus},
    tenant::{Access, TenantState},
    usage::Used,
};

use super::*;
use crate::state::TenantStatus;
use crate::{
    fixtures::{assert_golden_file, hex},
    state::rows::{
        meta::{encode_applied, encode_membership, encode_number, encode_settings, encode_tokens},
        usage::Usage,
    },
};

const TIME: u64 = 1_700_000_000_123;

fn full_config() -> TenantConfig {
    TenantConfig {
        uid: "u".to_owned(),
        owner: "n/t".to_owned(),
        generation: 3,
        cluster_generation: 4,
        credential_generation: 5,
        previous_credential_issued_at: None,
        limits: TenantLimits {
            quota_storage: 1 << 30,
            quota_keys: 1_000_000,
            max_key_length: 512,
            max_value_size: 1 << 20,
            max_metadata_size: 1 << 10,
            ttl_default_ms: Some(60_000),
            ttl_max_ms: None,
            access: Access::ReadOnly,
            rate_limit: kvfleet_api::tenant::RateLimit::DEFAULT_0_2,
            ..TenantLimits::default()
        },
    }
}

fn full_settings() -> Settings {
    Settings {
        generation: 2,
        log_level: "info".to_owned(),
        sweep_interval_ms: 1_000,
        scan_items: 100,
        scan_bytes: 1 << 20,
        request_timeout_ms: 5_000,
        max_request_timeout_ms: 60_000,
        hold_level: true,
        ..Settings::default()
    }
}

fn full_status() -> SettingsStatus {
    SettingsStatus {
        revision: 5,
        settings: full_settings(),
    }
}

fn full_put(ttl: Ttl, condition: Condition, kind: Kind) -> Command {
    let put = Put {
        key: "k/é".to_owned(),
        value: Bytes::from_static(b"\x00\xff"),
        kind,
        content_type: Some("a/b".to_owned()),
        metadata: vec![("n".to_owned(), "v".to_owned())],
        ttl,
        condition,
    };
    put_to(TenantId(300), put)
}

fn commands() -> Vec<(&'static str, Command)> {
    let delete = |key: &str, condition| delete_if(key, condition).single_operation().cloned().unwrap();
    let write = Write {
        tenant: TenantId(1),
        request: None,
        checks: vec![check("c", Condition::Absent)],
        operations: vec![delete("a", Condition::Present), delete("b", Condition::None)],
        all_or_nothing: true,
        otherwise: None,
        victims: Vec::new(),
        exemption: Exemption::None,
        notifications: None,
        needs_early_paging: false,
    };
    let limit = WorkLimit {
        rows: 1_000,
        bytes: 1 << 20,
    };
    let token = Command::SpendToken {
        token: 1,
        member: u64::MAX,
        expires_at_ms: TIME,
    };
    let mut commands = vec![
        ("put", full_put(Ttl::Default, Condition::None, Kind::String)),
        ("put", full_put(Ttl::Never, Condition::Present, Kind::Json)),
        ("put", full_put(Ttl::For(1_000), Condition::Absent, Kind::Bytes)),
        ("put", full_put(Ttl::Until(TIME), Condition::Revision(42), Kind::Bytes)),
        ("delete", Command::single(TenantId(1), delete("k", Condition::None))),
        ("write", Command::Write(write)),
        ("sweep", Command::Sweep { limit: WorkLimit::STEP }),
        ("reap", Command::Reap { limit }),
        ("put tenant", put_config("acme", full_config())),
        ("release tenant", release_tenant("acme", "u")),
        ("delete tenant", delete_tenant("acme", "u")),
        ("put settings", Command::PutSettings(full_settings())),
        ("sweep tenant", sweep_tenant(TenantId(1), ["k", "é"], 300)),
        ("spend token", token),
        ("raise level", Command::RaiseLevel { level: Level(300) }),
    ];
    commands.extend(access::commands());
    commands.extend(transfers::commands());
    commands
}

fn responses() -> Vec<(&'static str, Response)> {
    let tenant = TenantStatus {
        name: "acme".to_owned(),
        id: 9,
        state: TenantState::Released,
        revision: 8,
        config: full_config(),
        credential_issued_at: 1_700_000_000,
        usage: Used { storage: 7, keys: 6 },
    };
    let results = vec![
        Ok(OpResponse::Delete(DeleteResult { revision: Some(4) })),
        Err(Refusal::PreconditionFailed { current: 3 }),
    ];
    let stale = Refusal::StaleGeneration {
        field: "generation".to_owned(),
        stored: 38,
    };
    let mut responses = vec![
        ("none", Response::None),
        ("put", written(300, true, Some(TIME))),
        ("put", written(1, false, None)),
        ("deleted", deleted(Some(2))),
        ("deleted", deleted(None)),
        ("written", Response::Written { results }),
        (
            "not written",
            not_written(WritePart::Check(1), Refusal::PreconditionFailed { current: 2 }),
        ),
        ("not written", not_written(WritePart::Operation(0), Refusal::TtlTooShort)),
        ("swept", swept(1_000, true)),
        ("tenant", Response::Tenant(Box::new(tenant.clone()))),
        ("tenant gone", Response::TenantDeleted { existed: true }),
        ("settings", Response::Settings(Box::new(full_status()))),
        ("token spent", Response::TokenSpent { member: u64::MAX }),
        ("level", Response::Level(Level(300))),
        ("refused", refused(Refusal::TenantUnknown)),
        ("refused", refused(Refusal::TenantSuspended)),
        ("refused", refused(Refusal::TenantReadOnly)),
        ("refused", refused(Refusal::KeyTooLong { limit: 32 })),
        ("refused", refused(Refusal::ValueTooLarge { limit: 33 })),
        ("refused", refused(Refusal::MetadataTooLarge { limit: 34 })),
        ("refused", over_storage_quota(1, 2, 3, true)),
        ("refused", over_key_quota(35, true)),
        ("refused", refused(Refusal::TtlAboveMaximum { limit_ms: 36 })),
        ("refused", refused(Refusal::TtlTooShort)),
        ("refused", unmet(37)),
        ("refused", refused(Refusal::TenantNameTaken { owner: "n/t".to_owned() })),
        ("refused", refused(stale)),
        ("refused", refused(Refusal::UidMismatch)),
        ("refused", refused(Refusal::LevelSkipped { level: Level(2) })),
        ("refused", refused(Refusal::TooManyOperations { limit: 39 })),
    ];
    responses.extend(access::responses(Box::new(tenant)));
    responses.extend(transfers::responses());
    responses
}

/// Compares the encodings with a golden file, one per line.
fn assert_golden(file: &str, encoded: impl Iterator<Item = (&'static str, Bytes)>) {
    assert_golden_file(&format!("src/state/tests/golden/{file}"), encoded);
}

#[test]
fn command_encoding_is_stable() {
    let proposals = || {
        commands()
            .into_iter()
            .map(|(name, command)| (name, Proposal { time_ms: TIME, command }))
    };
    assert_golden("commands.txt", proposals().map(|(name, proposal)| (name, proposal.encode())));
    for (_, proposal) in proposals() {
        assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
    }
}

#[test]
fn response_encoding_is_stable() {
    assert_golden(
        "responses.txt",
        responses().into_iter().map(|(name, response)| (name, response.encode())),
    );
    for (_, response) in responses() {
        assert_eq!(Response::decode(&response.encode()).unwrap(), response);
    }
}

#[test]
fn row_encoding_is_stable() {
    let value = Bytes::from_static(b"\x00\xff");
    let header = Header {
        value: ValueLocation::new(&value),
        kind: Kind::Json,
        content_type: Some("a/b".to_owned()),
        metadata: vec![("n".to_owned(), "v".to_owned())],
        revision: 300,
        create_revision: 2,
        created_at_ms: TIME - 1,
        updated_at_ms: TIME,
        timestamp_ms: None,
        expires_at_ms: Some(TIME + 1),
    };
    let record = Record { header, value };
    let tenant = Tenant {
        id: TenantId(9),
        name: "acme".to_owned(),
        state: TenantState::Active,
        config: full_config(),
        revision: 8,
        credential_issued_at: 7,
        access: Default::default(),
        restored: None,
        origin: None,
        departure: None,
        notifications: kvfleet_collections::event::EventFlags::NONE,
        paging: Default::default(),
        options: Default::default(),
        weight: Weight::DEFAULT,
    };
    let usage = Usage {
        bytes: 300,
        rows: 2,
        expired: 1,
        ..Usage::default()
    };
    let applied = EntryId { term: 5, index: 9 };
    let value = Bytes::from(vec![b'v'; MAX_INLINE_BYTES + 1]);
    let header = Header {
        value: ValueLocation::new(&value),
        expires_at_ms: None,
        content_type: None,
        metadata: Vec::new(),
        ..record.header.clone()
    };
    let large = Record { header, value };
    let rows = [
        ("record", record.header.encode()),
        ("large record", large.header.encode()),
        ("tenant", tenant.encode()),
        ("settings", encode_settings(&full_status())),
        ("number", encode_number(300)),
        ("tokens", encode_tokens(&[(1, (2, TIME)), (3, (4, 0))].into())),
        ("applied", encode_applied(applied)),
        ("membership", encode_membership(applied, &Bytes::from_static(b"members"))),
        ("usage", usage.encode()),
        ("digest", Digest::default().encode()),
    ];
    assert_golden("rows.txt", rows.into_iter());
    for record in [record, large] {
        let header = Header::decode(&record.header.encode()).unwrap();
        let separate = header.is_separate().then(|| record.value.clone());
        assert_eq!(header.value_length(), record.value.len() as u64);
        assert_eq!(header.charge("key"), record.charge("key"));
        assert_eq!(header.value_mismatch(separate.as_deref()), None);
        assert_eq!(header.into_record(separate), record);
    }
    assert_eq!(Tenant::decode(TenantId(9), &tenant.encode()).unwrap(), tenant);
}

/// Encodes a length-delimited protobuf field.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, bytes.len() as u8], bytes].concat()
}

#[test]
fn unknown_field_is_skipped() {
    let proposal = Proposal {
        time_ms: TIME,
        command: put("k", "v"),
    };
    let longer = [proposal.encode().as_ref(), &field(15, b"later"), &[14 << 3, 7]].concat();
    assert_eq!(Proposal::decode(&longer.into()).unwrap(), proposal);
}

#[test]
fn unknown_command_is_an_error() {
    let newer = |what| Err(DecodeError::Newer { what });
    let proposal = |command: &[u8]| Proposal::decode(&[&[2], field(2, command).as_slice()].concat().into());
    // Field 99, empty.
    let unknown = [0x9a, 0x06, 0];
    assert_eq!(proposal(&unknown), newer("command"));
    assert_eq!(proposal(b""), newer("command"));
    // An unknown operation or condition fails the whole write: applying the rest would be a different write.
    let write = |operation: &[u8]| field(1, &[&[1 << 3, 1], field(4, operation).as_slice()].concat());
    assert_eq!(proposal(&write(&field(15, b"later"))), newer("operation"));
    let condition = [field(1, b"k"), field(2, &field(15, b""))].concat();
    assert_eq!(proposal(&write(&field(2, &condition))), newer("condition"));
    assert_eq!(
        proposal(&unknown).unwrap_err().to_string(),
        "unknown command from a newer release: upgrade this member"
    );
    assert_eq!(
        Proposal::decode(&Bytes::from_static(&[2, 8, 1])),
        Err(DecodeError::Missing { field: "command" })
    );
}

#[test]
fn format_1_is_refused_with_a_remedy() {
    let error = Proposal::decode(&Bytes::from_static(&[1, 0, 1])).unwrap_err();
    assert_eq!(
        error.to_string(),
        "a command of format 1, and this program reads 2: start the kvnode that wrote it"
    );
}

#[test]
fn value_shares_the_entry_buffer() {
    let bytes = Proposal {
        time_ms: TIME,
        command: put("k", &"v".repeat(1_000)),
    }
    .encode();
    let proposal = Proposal::decode(&bytes).unwrap();
    let Some(Operation::Put(put)) = proposal.command.single_operation() else {
        panic!("{proposal:?}")
    };
    assert!(bytes.as_ptr_range().contains(&put.value.as_ptr()));
}

/// Decoding returns a value or an error for any input.
#[test]
fn truncated_and_corrupt_input_never_panics() {
    let encoded = commands()
        .into_iter()
        .map(|(_, command)| Proposal { time_ms: TIME, command }.encode());
    for bytes in encoded {
        for end in 0..bytes.len() {
            assert!(
                Proposal::decode(&bytes.slice(..end)).is_err(),
                "truncated at {end}: {}",
                hex(&bytes)
            );
        }
        let longer = Bytes::from([bytes.as_ref(), &[0]].concat());
        assert!(Proposal::decode(&longer).is_err(), "no field has number 0");
        for index in 0..bytes.len() {
            for value in [0, 1, 0x7f, 0x80, 0xff] {
                let mut damaged = bytes.to_vec();
                damaged[index] = value;
                if let Ok(proposal) = Proposal::decode(&Bytes::from(damaged)) {
                    assert_eq!(Proposal::decode(&proposal.encode()).as_ref(), Ok(&proposal));
                }
            }
        }
    }
    for (_, response) in responses() {
        let bytes = response.encode();
        for end in 0..bytes.len() {
            assert!(Response::decode(&bytes.slice(..end)).is_err());
        }
    }
}

#[test]
fn early_paging_is_stable() {
    let paging = |event| Command::Paging { tenant: ACME, event };
    let write = Write {
        needs_early_paging: true,
        ..Write::new(ACME, Vec::new())
    };
    let commands = [
        ("rewritten", paging(crate::state::PagingEvent::Rewritten)),
        ("feed read", paging(crate::state::PagingEvent::FeedRead)),
        ("write", Command::Write(write)),
    ];
    let encoded = commands.map(|(name, command)| {
        let proposal = Proposal { time_ms: TIME, command };
        assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
        (name, proposal.encode())
    });
    let row = crate::state::EarlyPaging {
        is_on: true,
        ended_revision: 2,
        feed_read_ms: Some(3),
    };
    let row = ("row", crate::state::codec::fields::encode(&row));
    assert_golden("early-paging.txt", encoded.into_iter().chain([row]));
}

#[test]
fn digest_correction_is_stable() {
    let command = Command::CorrectDigest { drift: 2, previous_ms: 3 };
    let proposal = Proposal { time_ms: TIME, command };
    assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
    assert_golden("digest.txt", [("correct digest", proposal.encode())].into_iter());
}
