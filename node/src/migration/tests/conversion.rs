//! Tests that converted rows and converted log entries agree.

use std::fs;

use bytes::Bytes;
use kvfleet_api::tenant::{Access, RateLimit};
use kvfleet_node_core::{
    log::{Entry, LogId, ReadOnlyLog},
    raft::LoggedEntry,
};
use kvfleet_node_state::{
    state::{
        Command, CommittedEntry, Condition, Digest, EntryBody, EntryId, Kind, Machine, Operation, Proposal, Put, TenantId, Ttl, WorkLimit,
        rows::keys,
    },
    storage::{FjallStore, Keyspace, Row},
};

use super::{TestDir, must_succeed};
use crate::migration::{entry, new_rows::RowScan, old_rows::OldRows, row};

/// The bytes with which fjall ends each batch in its journal.
const BATCH_END: &[u8] = b"FJL\x03";

fn hex(text: &str) -> Bytes {
    let byte = |offset| u8::from_str_radix(&text[offset..offset + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

fn command(old: &str) -> Command {
    let Command::Converted(command) = Proposal::decode(&entry::convert(&hex(old)).unwrap()).unwrap().command else {
        panic!("{old} is not marked as converted");
    };
    *command
}

fn input(Entry { id, payload }: Entry) -> CommittedEntry {
    let payload = entry::convert(&payload).unwrap();
    let body = match LoggedEntry::decode(payload.clone()) {
        LoggedEntry::Blank => EntryBody::Blank,
        LoggedEntry::Proposal(proposal) => EntryBody::Proposal(proposal),
        LoggedEntry::Membership { .. } => EntryBody::Membership(payload),
        other => panic!("{other:?}"),
    };
    let term = id.term;
    let index = id.index;
    let id = EntryId { term, index };
    CommittedEntry { id, body }
}

/// `ttl_cursor` is only a lower bound for the next sweep. It is in no digest, and may differ between members.
fn comparable(rows: impl Iterator<Item = Result<Row, kvfleet_node_state::storage::StoreError>>) -> Vec<Row> {
    rows.map(Result::unwrap).filter(|(key, _)| key != keys::TTL_CURSOR).collect()
}

/// The old journal contains every batch that 0.1.0 wrote, so each prefix of it is a state in which a member can stop. The test covers the
/// states after large batches (sweeps, reaps, large values), the last states (the key quota), and a sample of the others.
#[test]
fn rows_converted_at_any_index_equal_the_replay_of_the_converted_log() {
    let old = TestDir::release_0_1();
    let journal_path = old.path("sm/0/0.jnl");
    drop(OldRows::open(&old.path("sm")).unwrap());
    let journal = fs::read(&journal_path).unwrap();
    let ends = journal
        .windows(BATCH_END.len())
        .enumerate()
        .filter(|(_, bytes)| *bytes == BATCH_END);
    let ends: Vec<usize> = ends.map(|(offset, _)| offset + BATCH_END.len()).collect();
    let is_chosen = |number: usize| number % 200 == 1 || number + 5 > ends.len() || ends[number] - ends[number - 1] > 600;

    let folder = tempfile::tempdir().unwrap();
    let (mut machine, views) = Machine::open(FjallStore::open(folder.path()).unwrap()).unwrap();
    let log = ReadOnlyLog::open(&old.path("raft")).unwrap();
    let mut inputs = log.entries().map(|entry| input(entry.unwrap())).peekable();
    let mut in_reap = false;
    let mut compared = 0;
    for number in (1..ends.len()).filter(|number| is_chosen(*number)) {
        fs::write(&journal_path, &journal[..ends[number]]).unwrap();
        let rows = OldRows::open(&old.path("sm")).unwrap();
        let applied = rows.applied_index().unwrap().unwrap();
        let batch = std::iter::from_fn(|| inputs.next_if(|input| input.id.index <= applied));
        machine.apply(batch.collect()).unwrap();
        let scan = RowScan::of(&rows).unwrap();
        for keyspace in Keyspace::ALL {
            let converted = comparable(scan.rows(&rows, keyspace));
            let replayed = comparable(views.latest().rows(keyspace));
            assert_eq!(converted, replayed, "{keyspace:?} after entry {applied}");
            in_reap |= keyspace == Keyspace::Tenants && converted.iter().any(|(key, next)| key[0] == b'g' && next.len() > 4);
        }
        compared += 1;
    }
    assert!(in_reap, "no state between two reaps was compared");
    assert!(compared >= 15, "only {compared} states were compared");
}

/// Every release must convert to the same bytes, because members may be migrated by different releases.
#[test]
fn converted_bytes_are_stable() {
    let tenant = hex("010461636d650108070175036e2f740304058080808004c0843d80048080408008e1d4030002");
    let converted = row::convert(Keyspace::Tenants, &keys::tenant_config(TenantId(9)), &tenant, Digest::default());
    let limits = "08808080800410c0843d1880042080804028800830e0d4034002620808c0843d10c0843d";
    let expected = format!("020809120461636d65180122340a017512036e2f741803200428053224{limits}28083007");
    assert_eq!(converted.unwrap(), hex(&expected));
    let record = hex("0102ac0202fad095ffbc31fbd095ffbc31fdd095ffbc310103612f6201016e017600ff");
    let header = hex("02080210ac02180220fad095ffbc3128fbd095ffbc3130fcd095ffbc313a03612f6242060a016e1201764a040a0200ff");
    assert_eq!(row::convert(Keyspace::Records, b"", &record, Digest::default()).unwrap(), header);
    let reap = hex("0208fbd095ffbc31121472121a100a0e08e80710ffffffffffffffffff01");
    assert_eq!(entry::convert(&hex("01fbd095ffbc3104e807")).unwrap(), reap);
}

/// The inputs are golden bytes of release 0.1.0.
#[test]
fn commands_keep_their_fields() {
    let put = Put {
        key: "k/é".to_owned(),
        value: Bytes::from_static(b"\x00\xff"),
        kind: Kind::Bytes,
        content_type: Some("a/b".to_owned()),
        metadata: vec![("n".to_owned(), "v".to_owned())],
        ttl: Ttl::Until(1_700_000_000_123),
        condition: Condition::Revision(42),
    };
    let old = "01fbd095ffbc3101ac02046b2fc3a9030103612f6201016e017604fbd095ffbc31042a010200ff";
    assert_eq!(command(old), Command::single(TenantId(300), Operation::Put(put.clone())));
    let never = Put {
        kind: Kind::Json,
        ttl: Ttl::Never,
        condition: Condition::Present,
        ..put
    };
    let old = "01fbd095ffbc3101ac02046b2fc3a9020103612f6201016e01760202010200ff";
    assert_eq!(command(old), Command::single(TenantId(300), Operation::Put(never)));
    let limit = WorkLimit {
        rows: 1_000,
        bytes: u64::MAX,
    };
    assert_eq!(command("01fbd095ffbc3103e807"), Command::Sweep { limit });
    let old = "01fbd095ffbc31050461636d650175036e2f740304058080808004c0843d80048080408008e1d4030002";
    let Command::PutTenant { config, .. } = command(old) else {
        panic!()
    };
    let limits = config.limits;
    assert_eq!((limits.ttl_default_ms, limits.ttl_max_ms), (Some(60_000), None));
    assert_eq!((limits.access, limits.rate_limit), (Access::ReadOnly, RateLimit::HIGHEST));
}

#[test]
fn spent_join_token_converts_identically_from_log_and_rows() {
    let folder = tempfile::tempdir().unwrap();
    let (mut machine, views) = Machine::open(FjallStore::open(folder.path()).unwrap()).unwrap();
    let id = LogId {
        term: 1,
        leader: 0,
        index: 1,
    };
    let payload = hex("01fbd095ffbc310907ffffffffffffffffff01fbd095ffbc31");
    machine.apply(vec![input(Entry { id, payload })]).unwrap();
    let old = hex("010107ffffffffffffffffff01fbd095ffbc31");
    let converted = row::convert(Keyspace::Meta, keys::TOKENS, &old, Digest::default()).unwrap();
    assert!(comparable(views.latest().rows(Keyspace::Meta)).contains(&(Bytes::from_static(keys::TOKENS), converted)));
}

#[test]
fn truncated_or_extended_entries_are_rejected() {
    let old = TestDir::release_0_1();
    let log = ReadOnlyLog::open(&old.path("raft")).unwrap();
    for Entry { payload, .. } in log
        .entries()
        .map(Result::unwrap)
        .filter(|entry| (1..200).contains(&entry.payload.len()))
        .take(40)
    {
        assert!((1..payload.len()).all(|length| entry::convert(&payload.slice(..length)).is_err()));
        assert!(entry::convert(&[&payload[..], &[0]].concat().into()).is_err());
    }
}

#[test]
fn the_log_keeps_its_ids_vote_commit_index_and_purge_point() {
    let directory = TestDir::release_0_1();
    directory.edit_log(|wal| {
        let id = |index| wal.read(index..index + 1, 0).unwrap()[0].id;
        wal.save_committed(Some(id(wal.last().unwrap().index - 3)));
        wal.purge_through(id(100), must_succeed());
    });
    let old = directory.old_contents();
    directory.migrate().unwrap();
    let new = directory.new_contents();
    assert!(matches!(old.log_meta, (Some(_), Some(_), Some(_))));
    assert_eq!(new.log_meta, old.log_meta);
    assert!(
        new.entries
            .iter()
            .map(|entry| entry.id)
            .eq(old.entries.iter().map(|entry| entry.id))
    );
    assert!(!new.entries.iter().any(|entry| entry::is_old(&entry.payload)));
}

#[test]
fn directory_that_never_joined_a_group_stays_blank() {
    let directory = TestDir::release_0_1();
    for part in ["raft", "sm/0"] {
        fs::remove_dir_all(directory.path(part)).unwrap();
    }
    fs::remove_file(directory.path("members.json")).unwrap();
    for keyspace in crate::migration::old_rows::KEYSPACES {
        directory.edit_rows(keyspace, |_| {});
    }
    directory.edit_rows(Keyspace::Meta, |meta| meta.insert(keys::FORMAT, 1_u64.to_be_bytes()).unwrap());
    assert!(!directory.migrate().unwrap().is_empty());
    let new = directory.new_contents();
    assert_eq!((new.rows.len(), new.entries.len(), new.log_meta), (1, 0, (None, None, None)));
}

/// 0.1.0 rebuilds lost rows from a log that was never purged.
#[test]
fn a_complete_log_without_rows_is_converted() {
    let directory = TestDir::release_0_1();
    fs::remove_dir_all(directory.path("sm")).unwrap();
    directory.migrate().unwrap();
    let new = directory.new_contents();
    assert_eq!(new.rows.len(), 1);
    assert!(new.entries.len() > 1_000 && !new.entries.iter().any(|entry| entry::is_old(&entry.payload)));
}
