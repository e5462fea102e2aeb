//! Tests of writes that take many entries.

use kvfleet_api::tenant::Access;

use super::*;
use crate::fixtures::assert_golden_file;

const SEAL: LongWriteStep = LongWriteStep::Seal { notifications: None };

fn step(step: LongWriteStep) -> Command {
    Command::LongWrite { tenant: ACME, id: 7, step }
}

/// Returns the commands up to the seal, with one row per slice.
fn commands(write: &Write) -> Vec<Command> {
    let slices = (0..).zip(Slice::cut(&write.operations, WorkLimit::rows(1)));
    let stages = slices.map(|(number, slice)| LongWriteStep::Stage {
        number,
        slice,
        may_grow: true,
    });
    [LongWriteStep::Begin].into_iter().chain(stages).chain([SEAL]).map(step).collect()
}

/// The write renames `q`, creates a paged list, and removes the expiry of `lease`.
fn shard_and_write() -> (TestShard, Write) {
    let mut shard = TestShard::with_queue();
    shard.run(put_with("lease", "v", Ttl::For(1_000), Condition::None));
    let mut write = rename(&shard.view(), ACME, "q", "renamed").unwrap();
    let persist = Update {
        key: "lease".to_owned(),
        value: None,
        metadata: Vec::new(),
        ttl: Ttl::Never,
        condition: Condition::Present,
    };
    write
        .operations
        .extend([operation(new_list("new", &queue())), Operation::Update(persist)]);
    (shard, write)
}

/// Between the slices, the lease expires, and everything else that changes records is tried.
fn finish(shard: &mut TestShard) {
    while shard.view().is_locked(ACME) {
        shard.advance(1_000);
        let keys = vec!["lease".to_owned()];
        shard.run(Command::SweepTenant {
            tenant: ACME,
            keys,
            bytes: 99,
        });
        shard.sweep(9);
        shard.reap_pages();
        for command in [put("new", "v"), delete_range(""), step(LongWriteStep::Begin)] {
            assert_eq!(shard.run(command), refused(Refusal::TenantLocked));
        }
        shard.run(step(LongWriteStep::Finish));
        assert_eq!(shard.run(step(SEAL)), refused(Refusal::TenantLocked));
    }
}

#[test]
fn interrupted_write_is_applied_whole_after_its_seal_and_otherwise_discarded() {
    for missing in [0, 1, 4] {
        let (mut shard, write) = shard_and_write();
        let pages = shard.page_count();
        let commands = commands(&write);
        shard.run_all(commands[..commands.len() - missing].to_vec());
        shard.run(put_tenant(
            "acme",
            limits(|limits| {
                limits.quota_keys = 1;
                limits.max_key_length = 1;
                limits.ttl_max_ms = Some(9_000_000);
            }),
        ));
        let mut shard = shard.reopen();
        finish(&mut shard);
        shard.reap_pages();
        let expected = match missing {
            0 => ([None, queue_json(), queue_json(), Some("v".to_owned())], 2 * pages),
            _ => ([queue_json(), None, None, None], pages),
        };
        assert_eq!(
            (["q", "renamed", "new", "lease"].map(|key| shard.value(key)), shard.page_count()),
            expected
        );
        assert_consistent(&shard.view(), ACME);
    }
}

#[test]
fn read_only_tenant_refuses_the_seal() {
    let (mut shard, write) = shard_and_write();
    let mut commands = commands(&write);
    commands.insert(2, put_tenant("acme", limits(|limits| limits.access = Access::ReadOnly)));
    assert_eq!(shard.run_all(commands).pop(), Some(refused(Refusal::TenantReadOnly)));
}

#[test]
fn deleted_tenant_gets_no_further_slice() {
    let (mut shard, write) = shard_and_write();
    shard.run_all(commands(&write));
    shard.run(delete_tenant("acme", "uid-1"));
    shard.reap(999);
    finish(&mut shard);
    assert_eq!(shard.view().rows(Keyspace::Records).count(), 0);
}

#[test]
fn view_at_the_lock_has_the_records_that_expire_later() {
    let (mut shard, _) = shard_and_write();
    assert!(shard.view().at_lock(ACME).is_none());

    shard.run(step(LongWriteStep::Begin));
    shard.advance(1_000);
    shard.run(put_tenant("acme", limits(|limits| limits.quota_keys = 9)));
    assert_eq!(shard.view().header(ACME, "lease").unwrap(), None);

    let view = shard.view().at_lock(ACME).unwrap();
    assert!(view.header(ACME, "lease").unwrap().is_some() && !view.is_locked(ACME));
}

#[test]
fn leader_checks_the_conditions_and_the_quotas() {
    let (mut shard, mut write) = shard_and_write();
    shard.run(step(LongWriteStep::Begin));
    shard.advance(1_000);
    let mut check_with = |write: &Write, quotas| {
        shard.run(put_tenant(
            "acme",
            limits(|limits| (limits.quota_storage, limits.quota_keys) = quotas),
        ));
        format!("{:?}", shard.view().check_long_write(write, || ()))
    };
    assert_eq!(check_with(&write, (1 << 20, 9)), "Ok(())");
    assert!(check_with(&write, (1, 9)).contains("StorageQuotaExceeded"));
    assert!(check_with(&write, (1 << 20, 1)).contains("KeyCountExceeded"));
    write.operations.truncate(1);
    assert_eq!(check_with(&write, (1, 1)), "Ok(())");
    write.checks.push(check("lease", Condition::Absent));
    assert!(check_with(&write, (1, 1)).contains("PreconditionFailed"));
}

#[test]
fn row_has_the_size_of_the_journal_from_level_10() {
    let (mut shard, write) = shard_and_write();
    shard.run_all([9, 10].map(|level| Command::RaiseLevel { level: Level(level) }));
    shard.run_all(commands(&write));
    let mut shard = shard.reopen();
    let row = shard.view().reader.get(Keyspace::Meta, keys::LONG_WRITE).unwrap().unwrap();
    assert_golden_file("src/state/tests/golden/journal-size.txt", [("row", row)].into_iter());

    let mut pending: u64 = write.operations.iter().map(Operation::disk_bytes).sum();
    for slice in Slice::cut(&write.operations, WorkLimit::rows(1)) {
        assert_eq!(shard.view().long_write().unwrap().pending_bytes(), pending);
        shard.run(step(LongWriteStep::Finish));
        pending -= slice.disk_bytes();
    }
    assert_eq!((pending, shard.view().long_write()), (0, None));
}

#[test]
fn golden_steps_and_row_are_stable() {
    let mut commands = commands(&Write::single(ACME, operation(new_list("k", &numbered(0..1)))));
    commands.push(step(LongWriteStep::Finish));
    let mut shard = TestShard::with_queue();
    shard.run_all(commands.clone());
    let row = shard.view().reader.get(Keyspace::Meta, keys::LONG_WRITE).unwrap().unwrap();
    commands.push(Command::Write(Write {
        exemption: Exemption::Records,
        ..Write::new(ACME, Vec::new())
    }));
    let encoded = commands.into_iter().map(|command| {
        let proposal = Proposal { time_ms: 1, command };
        assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
        ("command", proposal.encode())
    });
    let others = [("row", row), ("refused", refused(Refusal::TenantLocked).encode())];
    assert_golden_file("src/state/tests/golden/long_write.txt", encoded.chain(others));
}
