//! Tests of the steps of a move between two state machines.

use kvfleet_api::moves::{LOAD_WINDOW, Left, MoveState, MoveStep};

use super::*;
use crate::state::{
    accounts::{Proof, samples as account},
    transfers::{CarriedRows, LoadedRow, MoveRefusal},
};

fn step(id: &str, step: MoveStep) -> Command {
    let name = name(id, "acme");
    Command::Transfer(TransferCommand::Move { name, step })
}

fn conflict(refusal: MoveRefusal) -> Response {
    denied(TransferRefusal::Move(refusal))
}

#[track_caller]
fn state(response: Response) -> MoveState {
    match response {
        Response::Move(state) => *state,
        other => panic!("{other:?}"),
    }
}

fn request(key: u128) -> RequestId {
    RequestId {
        key,
        content: 1,
        returns_record: false,
        sequence: 0,
    }
}

fn idempotent(tenant: TenantId, key: u128) -> Command {
    let request = Some(Box::new(request(key)));
    Command::Write(Write {
        request,
        ..Write::single(tenant, Operation::Put(new_put("k", "v")))
    })
}

fn token(id: u128, expires_at_ms: u64) -> Command {
    account::command(ACME, Proof::None, account::create_token(id, expires_at_ms))
}

struct Move {
    id: &'static str,
    source: TestShard,
    target: TestShard,
    stage: TenantId,
    cursor: RowsCursor,
    round: u64,
}

impl Move {
    /// On the target, another tenant has the id that `acme` has on the source.
    fn new() -> Move {
        let [source, target] = ["acme", "other"].map(|tenant| {
            let mut shard = TestShard::new();
            shard.run_all((2..=7).map(|level| Command::RaiseLevel { level: Level(level) }));
            shard.run(put_tenant(tenant, TenantLimits::default()));
            shard
        });
        Move::begin("m", source, target)
    }

    fn begin(id: &'static str, mut source: TestShard, mut target: TestShard) -> Move {
        state(source.run(step(id, MoveStep::Begin { to: 1 })));
        let stage = TenantId(state(target.run(step(id, MoveStep::Stage { from: 0, bytes: 0 }))).storage_id);
        Move {
            id,
            source,
            target,
            stage,
            cursor: RowsCursor::default(),
            round: 0,
        }
    }

    fn on_source(&mut self, next: MoveStep) -> Response {
        self.source.run(step(self.id, next))
    }

    fn try_freeze(&mut self, TenantId(storage_id): TenantId) -> Response {
        let duration_ms = 3_000;
        self.on_source(MoveStep::Freeze { storage_id, duration_ms })
    }

    fn freeze(&mut self) -> u64 {
        let storage_id = self.source.view().tenant("acme").unwrap().id;
        state(self.try_freeze(storage_id)).departure.unwrap().freeze.unwrap().id
    }

    fn read_page(&mut self, freeze: Option<u64>) -> Box<CarriedRows> {
        let (rows, cursor) = self
            .source
            .view()
            .carried_rows(name(self.id, "acme"), 0, freeze, self.cursor.clone())
            .unwrap();
        assert!(rows.is_valid());
        self.cursor = cursor;
        Box::new(rows)
    }

    /// Returns the number of idempotency records in the page.
    fn copy_page(&mut self, freeze: Option<u64>) -> usize {
        self.round += 1;
        let storage_id = self.stage;
        let round = self.round;
        let rows = self.read_page(freeze);
        let count = rows.requests.len();
        state(self.target.run(Command::Transfer(TransferCommand::LoadRows {
            storage_id,
            round,
            rows,
            number: None,
        })));
        count
    }

    fn copy_pass(&mut self, freeze: Option<u64>) -> usize {
        self.copy_page(freeze) + if self.cursor.has_more() { self.copy_pass(freeze) } else { 0 }
    }

    fn replace(&mut self, round: u64, entries: Vec<LoadEntry>) -> Response {
        let storage_id = self.stage;
        self.round = self.round.max(round);
        self.target.run(Command::Transfer(TransferCommand::Replace {
            storage_id,
            round,
            entries,
            tenant: "acme".into(),
            number: None,
        }))
    }

    fn seal(&mut self) -> u64 {
        let freeze = self.freeze();
        self.copy_pass(Some(freeze));
        freeze
    }

    fn leave(&mut self, freeze: u64) -> Left {
        state(self.on_source(MoveStep::Leave { freeze })).departure.unwrap().left.unwrap()
    }

    fn commit(&mut self, left: Left) -> Response {
        self.target.run(step(self.id, MoveStep::Commit(left)))
    }

    fn complete(&mut self) {
        let freeze = self.seal();
        let left = self.leave(freeze);
        self.target.now_ms = self.source.now_ms;
        assert!(state(self.commit(left)).committed);
        self.target.view().scrub().unwrap();
    }

    fn assert_source_refuses_changes(&mut self) {
        let name = || "acme".to_owned();
        let uid = || "uid-1".to_owned();
        for command in [
            idempotent(ACME, 1),
            token(1, START + 9_000_000),
            put_tenant("acme", TenantLimits::default()),
            Command::delete_range(ACME, name()),
            Command::ReleaseTenant { name: name(), uid: uid() },
            Command::DeleteTenant { name: name(), uid: uid() },
        ] {
            assert_eq!(self.source.run(command), refused(Refusal::TenantMoving));
        }
        let staged = self.source.stage_with("r", []);
        let restore = commit(super::name("r", "acme"), staged, 1, existing("uid-1", true));
        assert_eq!(self.source.run(restore), denied(TransferRefusal::TargetChanged));
    }
}

#[test]
fn freeze_refuses_changes_until_it_times_out() {
    let mut moving = Move::new();
    let freeze = moving.seal();
    moving.source.advance(2_999);
    moving.assert_source_refuses_changes();
    moving.source.advance(1);
    assert!(moving.source.put("k", "v").single_result().is_some());
    assert_eq!(moving.on_source(MoveStep::Leave { freeze }), conflict(MoveRefusal::Thawed));
    moving.freeze();
    assert_eq!(moving.on_source(MoveStep::Leave { freeze }), conflict(MoveRefusal::Thawed));
}

#[test]
fn freeze_needs_the_copied_records_and_no_range_delete() {
    let mut moving = Move::new();
    let tenant = moving.source.restore("r", []);
    let prefix = String::new();
    assert_eq!(moving.try_freeze(ACME), conflict(MoveRefusal::Restored));
    moving.source.run(Command::delete_range(tenant, prefix));
    assert_eq!(moving.try_freeze(tenant), conflict(MoveRefusal::RangeDelete));
}

#[test]
fn cancelled_move_cannot_continue_and_leaves_no_rows() {
    let mut moving = Move::new();
    moving.source.run_all([idempotent(ACME, 1), token(1, START + 1_000)]);
    moving.replace(0, mixed_entries());
    let freeze = moving.seal();
    assert_eq!(moving.on_source(MoveStep::Finish), conflict(MoveRefusal::WrongPhase));
    assert_eq!(
        moving.source.run(step("n", MoveStep::Begin { to: 1 })),
        conflict(MoveRefusal::TenantBusy)
    );
    assert_eq!(state(moving.on_source(MoveStep::Cancel)).departure, None);
    assert_eq!(moving.on_source(MoveStep::Leave { freeze }), conflict(MoveRefusal::NotMoving));
    moving.on_source(MoveStep::Finish);
    assert_eq!(moving.source.value("k").unwrap(), "v");

    moving.target.run(step("m", MoveStep::Drop));
    moving.target.reap_all();
    let others = [Keyspace::Accounts, Keyspace::Requests].map(|keyspace| moving.target.view().rows(keyspace).count());
    assert_eq!((moving.target.data_rows(), others), (0, [0, 0]));
}

#[test]
fn move_only_goes_forward_after_the_tenant_has_left() {
    let mut moving = Move::new();
    let freeze = moving.seal();
    let left = moving.leave(freeze);
    moving.source = moving.source.reopen();
    moving.target = moving.target.reopen();
    moving.source.advance(2 * IDLE_TIMEOUT_MS);
    moving.target.advance(2 * IDLE_TIMEOUT_MS);
    assert_eq!(moving.on_source(MoveStep::Cancel), conflict(MoveRefusal::WrongPhase));
    moving.on_source(MoveStep::Thaw);
    moving.assert_source_refuses_changes();
    assert_eq!(moving.leave(freeze), left);

    moving.target.run_all([DROP_IDLE, drop_transfers("m", None)]);
    assert_eq!(
        moving.target.run(put_tenant("acme", TenantLimits::default())),
        refused(Refusal::TenantMoving)
    );
    assert!(state(moving.commit(left)).committed && state(moving.commit(left)).committed);
    assert!(moving.target.view().revision() > left.revision);
    moving.on_source(MoveStep::Finish);
    assert_eq!(moving.source.view().tenant("acme"), None);
}

#[test]
fn commit_needs_the_last_freeze_and_the_time_of_the_source() {
    let mut moving = Move::new();
    moving.seal();
    moving.source.advance(400);
    let freeze = moving.freeze();
    let left = moving.leave(freeze);
    assert_eq!(moving.commit(left), conflict(MoveRefusal::NotSealed));
    moving.copy_pass(Some(freeze));
    assert_eq!(moving.commit(left), conflict(MoveRefusal::TooEarly));
    moving.target.advance(400);
    moving.replace(9, Vec::new());
    assert_eq!(moving.commit(left), conflict(MoveRefusal::NotSealed));
    moving.copy_pass(Some(freeze));
    assert!(state(moving.commit(left)).committed);
}

#[test]
fn stage_that_lacks_a_load_is_not_sealed() {
    let mut moving = Move::new();
    let freeze = moving.freeze();
    let storage_id = moving.stage;
    let rows = moving.read_page(Some(freeze));
    let records = |number| {
        Command::Transfer(TransferCommand::Replace {
            storage_id,
            round: 1,
            entries: Vec::new(),
            tenant: "acme".into(),
            number: Some(number),
        })
    };
    let seal = |number| {
        Command::Transfer(TransferCommand::LoadRows {
            storage_id,
            round: 2,
            rows: rows.clone(),
            number: Some(number),
        })
    };
    let target = &mut moving.target;
    let missing = conflict(MoveRefusal::MissingLoad);
    assert_eq!(target.run(seal(2)), missing);
    // A repeated load does not make up for a missing one.
    for number in [1, 1, 3].into_iter().chain(3..=LOAD_WINDOW + 1) {
        assert_ne!(target.run(records(number)), missing);
    }
    for command in [records(LOAD_WINDOW + 2), records(u64::MAX), seal(LOAD_WINDOW + 2)] {
        assert_eq!(target.run(command), missing);
    }
    let commands = [records(3), seal(4)].map(|command| ("command", Proposal { time_ms: 1, command }.encode()));
    let stored: Vec<_> = target.view().rows(Keyspace::Tenants).map(|row| ("row", row.unwrap().1)).collect();
    let encoded = commands.into_iter().chain(stored).chain([("response", missing.encode())]);
    crate::fixtures::assert_golden_file("src/state/tests/golden/numbered-loads.txt", encoded);
    target.run(records(2));
    assert_eq!(state(target.run(seal(LOAD_WINDOW + 2))).arrival.unwrap().sealed, Some(freeze));
}

#[test]
fn finished_move_is_remembered_from_its_level_on() {
    for (level, count) in [(Level(7), 0), (Level::FINISHED_MOVES, 1)] {
        let mut moving = Move::new();
        moving.source.run(Command::RaiseLevel { level });
        moving.complete();
        moving.on_source(MoveStep::Finish);
        assert_eq!(moving.source.view().past_moves().finished.len(), count);
        assert_eq!(moving.target.view().past_moves().committed.len(), 1);
    }
}

#[test]
fn later_round_replaces_keys_and_a_delayed_one_is_refused() {
    let mut moving = Move::new();
    moving.replace(1, mixed_entries());
    let absent = |LoadEntry { key, .. }| LoadEntry {
        key,
        row: LoadedRow::Absent,
    };
    moving.replace(
        2,
        mixed_entries()
            .into_iter()
            .skip(1)
            .map(absent)
            .chain([record("small", "new", 20)])
            .collect(),
    );
    assert_eq!(moving.replace(1, mixed_entries()), conflict(MoveRefusal::StaleRound));
    assert_eq!(
        moving.target.run(load(moving.stage, mixed_entries())),
        denied(TransferRefusal::NotStaged)
    );
    moving.complete();
    moving.target.reap_all();
    assert_eq!(moving.target.current("small").unwrap().value, "new");
    assert_eq!(
        (moving.target.data_rows(), moving.target.view().stored_size(moving.stage)),
        (1, (8, 1))
    );
}

#[test]
fn passes_carry_exactly_the_idempotency_records_of_the_tenant() {
    for lowers_retention in [false, true] {
        let mut moving = Move::new();
        moving.source.run_all((5_000..6_500).map(|key| idempotent(ACME, key)));
        moving.source.advance(1);
        moving.source.run(put_tenant("neighbour", TenantLimits::default()));
        assert_eq!((moving.copy_pass(None), moving.copy_pass(None)), (1_500, 0));
        if lowers_retention {
            let mut settings = moving.source.view().settings().clone();
            settings.idempotency_retention_ms /= 2;
            moving.source.run(Command::PutSettings(settings));
        }
        moving.source.run_all((3_000..5_000).map(|key| idempotent(ACME, key)));
        moving.copy_page(None);
        // These precede the cursor of the unfinished pass.
        moving.source.run_all([idempotent(ACME, 1), idempotent(TenantId(2), 2)]);
        moving.complete();
        let source = moving.source.view();
        let target = moving.target.view();
        for key in [1, 2].into_iter().chain(3_000..6_500) {
            let moved = target.cached_response(moving.stage, &request(key)).unwrap();
            assert_eq!(moved, source.cached_response(ACME, &request(key)).unwrap(), "{key}");
        }
    }
}

#[test]
fn slot_moves_with_its_latest_request_and_needs_its_level() {
    let numbered = |sequence: u64| RequestId {
        sequence,
        ..request(100 + u128::from(sequence))
    };
    let write = |sequence| Command::Write(Write::single(ACME, Operation::Put(new_put("k", "v"))).with_request(Some(numbered(sequence))));
    let mut moving = Move::new();
    for shard in [&mut moving.source, &mut moving.target] {
        shard.run_all((8..=Level::SEQUENCES.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    }
    moving.source.run(write(1));
    let load = Command::Transfer(TransferCommand::LoadRows {
        storage_id: moving.stage,
        round: 1,
        rows: moving.read_page(None),
        number: None,
    });
    assert_eq!(load.level(), Level::SEQUENCES);
    moving.target.run(load);

    moving.source.run(write(2));
    moving.complete();
    let moved = |sequence| moving.target.view().cached_response(moving.stage, &numbered(sequence)).unwrap();
    assert_eq!(moved(1), Some(Err(Refusal::SequenceOutdated { latest: 2 })));
    assert!(matches!((moved(2), moved(3)), (Some(Ok(_)), None)));
}

#[test]
fn accounts_are_those_of_the_last_freeze() {
    let mut moving = Move::new();
    let change = |change| account::command(ACME, Proof::None, change);
    moving.source.run_all((1..=700).map(|id| token(id, START + 1)));
    moving
        .source
        .run_all([account::create_user("ada", 1), account::create_user("bob", 2)].map(change));
    moving.seal();
    moving.on_source(MoveStep::Thaw);
    moving.source.run(change(account::delete_user("bob")));

    let freeze = Some(moving.freeze());
    moving.source.advance(10);
    assert_eq!(moving.source.run(Command::SweepAccounts { tenant: ACME }), swept(0, false));
    moving.copy_page(freeze);
    moving.read_page(freeze);
    moving.copy_pass(freeze);
    assert_eq!(moving.target.view().arrival("acme").unwrap().sealed, None, "a page is missing");

    moving.complete();
    let rows = |shard: &TestShard| Vec::from_iter(shard.view().rows(Keyspace::Accounts).map(|row| row.unwrap().1));
    assert_eq!(rows(&moving.target), rows(&moving.source));
    let users = |tenant| moving.target.view().users(tenant, None, 9).unwrap().len();
    assert_eq!((users(moving.stage), users(ACME)), (1, 0));
}

#[test]
fn tenant_keeps_its_identity_and_may_return_before_the_finish() {
    let mut moving = Move::new();
    let before = moving.source.view().tenant_status("acme");
    moving.complete();
    assert_eq!(moving.target.view().tenant_status("acme"), before);
    let mut back = Move::begin("back", moving.target, moving.source);
    back.complete();
    back.target.run(step("m", MoveStep::Finish));
    let tenant = back.target.view().tenant("acme").unwrap();
    assert_eq!((tenant.token_identity(5), tenant.moves(), tenant.left_for()), ((0, ACME), 2, None));
    let stage = step("again", MoveStep::Stage { from: 1, bytes: 0 });
    assert_eq!(back.target.run(stage), conflict(MoveRefusal::TenantBusy));
}

#[test]
fn encoding_of_moves_is_stable() {
    let mut moving = Move::new();
    moving.source.run_all([idempotent(ACME, 1), token(1, START + 1_000)]);
    let freeze = moving.seal();
    let left = moving.leave(freeze);
    let storage_id = moving.stage;
    let round = 3;
    let rows = moving.read_page(Some(freeze));
    let entries = vec![LoadEntry {
        key: "k".into(),
        row: LoadedRow::Absent,
    }];
    let loads = [
        TransferCommand::Replace {
            storage_id,
            round,
            entries,
            tenant: "acme".into(),
            number: None,
        },
        TransferCommand::LoadRows {
            storage_id,
            round,
            rows,
            number: None,
        },
    ];
    let steps = [
        MoveStep::Begin { to: 1 },
        MoveStep::Stage { from: 2, bytes: 3 },
        MoveStep::Freeze {
            storage_id: 4,
            duration_ms: 5,
        },
        MoveStep::Thaw,
        MoveStep::Leave { freeze },
        MoveStep::Commit(left),
        MoveStep::Finish,
        MoveStep::Cancel,
        MoveStep::Drop,
    ];
    let mut encoded = vec![("response", moving.on_source(MoveStep::Read).encode())];
    for command in loads.map(Command::Transfer).into_iter().chain(steps.map(|next| step("m", next))) {
        let proposal = Proposal { time_ms: 1, command };
        encoded.push(("command", proposal.encode()));
        assert_eq!(Proposal::decode(&proposal.encode()), Ok(proposal));
    }
    let rows = moving
        .source
        .view()
        .rows(Keyspace::Tenants)
        .chain(moving.target.view().rows(Keyspace::Tenants));
    encoded.extend(rows.map(|row| ("row", row.unwrap().1)));
    crate::fixtures::assert_golden_file("src/state/tests/golden/moves.txt", encoded.into_iter());
}
