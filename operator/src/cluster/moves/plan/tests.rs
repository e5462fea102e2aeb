use MovePhase::{Cancelling, Copying, Finishing, Pending, Switching};
use kvfleet_api::moves::{BlockedMove, Departure};
use kvfleet_crds::{KvClusterSpec, cluster::Pin};

use super::*;
use crate::cluster::{
    fixtures::cluster,
    moves::input::{Failures, LINGER_MS, Reports, ShardView},
};

const ID: &str = "log-1";
const LEFT: Left = Left {
    freeze: 7,
    revision: 9,
    at_ms: 0,
};

/// Two shards, of which the spec keeps one. The other has the tenant `acme`.
struct Case {
    spec: KvClusterSpec,
    recorded: Vec<MoveStatus>,
    reports: Reports,
    failures: Failures,
    hold: Option<Blocker>,
    is_claimed: bool,
}

fn size(name: &str) -> TenantSize {
    TenantSize {
        name: name.to_owned(),
        bytes: 10,
    }
}

fn state(tenant: &str) -> MoveState {
    MoveState {
        id: ID.to_owned(),
        tenant: tenant.to_owned(),
        ..MoveState::default()
    }
}

fn departure(tenant: &str, left: Option<Left>) -> MoveState {
    MoveState {
        departure: Some(Departure {
            id: ID.to_owned(),
            to: 0,
            freeze: None,
            left,
        }),
        ..state(tenant)
    }
}

impl Case {
    fn new() -> Self {
        let view = |shard: u32| ShardView {
            id_prefix: "log-".to_owned(),
            report: Ok(ShardMoves {
                shard,
                read_at_ms: 0,
                tenants: shard.into(),
                moves: Vec::new(),
            }),
            voter_down: None,
        };
        let source = ShardTenants {
            shard: 1,
            is_nearly_full: false,
            tenants: vec![size("acme")],
        };
        Case {
            spec: cluster("{storage: {size: 1Gi}}").spec,
            recorded: Vec::new(),
            reports: Reports {
                shards: vec![view(0), view(1)],
                tenants: Some(vec![ShardTenants::default(), source]),
                backups: Some(Vec::new()),
                ..Reports::default()
            },
            failures: Failures::default(),
            hold: None,
            is_claimed: true,
        }
    }

    /// The target has a sealed stage, and status lists the move.
    fn sealed(left: Option<Left>) -> Self {
        let mut case = Case::new();
        case.report(1).moves = vec![departure("acme", left)];
        case.report(0).moves = vec![MoveState {
            arrival: Some(Arrival {
                from: 1,
                sealed: Some(LEFT.freeze),
            }),
            ..state("acme")
        }];
        case.tenants(1).retain(|_| left.is_none());
        case.plan();
        case
    }

    fn report(&mut self, shard: usize) -> &mut ShardMoves {
        self.reports.shards[shard].report.as_mut().unwrap()
    }

    fn tenants(&mut self, shard: usize) -> &mut Vec<TenantSize> {
        &mut self.reports.tenants.as_mut().unwrap()[shard].tenants
    }

    fn plan(&mut self) -> MovePlan {
        let plan = plan(&MoveInput {
            spec: &self.spec,
            recorded: &self.recorded,
            reports: &self.reports,
            failures: &self.failures,
            hold: self.hold.clone(),
            is_claimed: &|_| self.is_claimed,
            nonce: "1".to_owned(),
        });
        self.recorded.clone_from(&plan.listed);
        plan
    }

    #[track_caller]
    fn expect(&mut self, phase: MovePhase, reason: Option<&str>, step: Option<(u32, MoveStep)>) {
        let plan = self.plan();
        let entries: Vec<_> = plan.listed.iter().map(|entry| (entry.phase, entry.reason.as_deref())).collect();
        let steps: Vec<_> = plan.steps.iter().map(|(shard, request)| (*shard, request.step)).collect();
        assert_eq!((entries, steps), (vec![(phase, reason)], Vec::from_iter(step)));
    }
}

type Change = fn(&mut Case);

const HOLD: Change = |case| case.hold = Some(Blocker::new("RestorePending", ""));
const VOTER_DOWN: Change = |case| case.reports.shards[0].voter_down = Some(Blocker::new("VoterDown", ""));
const TARGET_SILENT: Change = |case| case.reports.shards[0].report = Err(Blocker::unavailable(0));
const SECOND_COPY: Change = |case| case.tenants(0).push(size("acme"));
const RAISE: Change = |case| case.spec.shards = 2;

#[test]
fn move_begins_only_without_an_obstacle() {
    Case::new().expect(Pending, None, Some((1, MoveStep::Begin { to: 0 })));
    for (change, reason) in [
        (HOLD, "RestorePending"),
        (VOTER_DOWN, "VoterDown"),
        (TARGET_SILENT, "ClusterUnavailable"),
        (SECOND_COPY, "SecondCopy"),
    ] {
        let mut case = Case::new();
        change(&mut case);
        case.expect(Pending, Some(reason), None);
        let before = case.recorded.clone();
        case.tenants(1)[0].bytes += 1;
        assert_eq!(case.plan().listed, before, "traffic must not change status");
        RAISE(&mut case);
        assert_eq!(case.plan().listed, []);
    }
}

#[test]
fn unlisted_departure_is_adopted_and_shows_the_cause_from_the_job() {
    let mut case = Case::new();
    case.report(1).moves = vec![departure("acme", None)];
    case.expect(Copying, None, None);
    let id = ID.to_owned();
    let tenant = "acme".to_owned();
    let reason = "WritesTooFast".to_owned();
    case.failures.copies = vec![BlockedMove {
        id,
        tenant,
        reason,
        message: String::new(),
    }];
    case.expect(Copying, Some("WritesTooFast"), None);
}

#[test]
fn voter_that_is_down_stops_only_queued_moves() {
    let mut case = Case::sealed(None);
    VOTER_DOWN(&mut case);
    case.expect(Copying, None, None);
    case.report(0).moves.clear();
    case.expect(Cancelling, None, Some((1, MoveStep::Cancel)));
}

#[test]
fn unwanted_move_is_cancelled_before_leave_and_committed_after() {
    let pin_to_source: Change = |case| {
        case.spec.shards = 2;
        case.spec.tenancy.placement = vec![Pin {
            tenant: "acme".to_owned(),
            shard: 1,
        }];
    };
    for change in [HOLD, RAISE, pin_to_source] {
        let mut case = Case::sealed(None);
        change(&mut case);
        case.expect(Cancelling, None, Some((1, MoveStep::Cancel)));
        case.report(1).moves.clear();
        case.expect(Cancelling, None, Some((0, MoveStep::Drop)));
        // The tenant leaves before the cancellation arrives.
        case.report(1).moves = vec![departure("acme", Some(LEFT))];
        case.expect(Switching, None, Some((0, MoveStep::Commit(LEFT))));
    }
}

#[test]
fn source_keeps_its_copy_until_the_target_confirms_the_commit() {
    let mut case = Case::sealed(Some(LEFT));
    case.report(0).moves.clear();
    for (commit, time, phase, step) in [
        (None, LINGER_MS, Switching, None),
        (Some(Commit::Confirmed), LINGER_MS - 1, Finishing, None),
        (Some(Commit::Cached), LINGER_MS, Finishing, None),
        (None, LINGER_MS, Finishing, None),
        (Some(Commit::Missing), LINGER_MS, Switching, None),
        (Some(Commit::Confirmed), LINGER_MS, Finishing, Some((1, MoveStep::Finish))),
    ] {
        case.reports.commits = commit.map(|commit| (key_of(&case.recorded[0]), commit)).into_iter().collect();
        case.report(1).read_at_ms = time;
        case.expect(phase, None, step);
    }
    // Another shard has confirmed the commit.
    TARGET_SILENT(&mut case);
    case.expect(Finishing, None, Some((1, MoveStep::Finish)));
    case.reports.has_stale_member = true;
    case.expect(Finishing, Some("AccessFilesStale"), None);
    case.spec.maintenance.paused = true;
    case.hold = Some(Blocker::new("Paused", ""));
    case.expect(Finishing, Some("Paused"), None);
}

#[test]
fn source_keeps_its_rows_until_every_backup_has_the_tenant() {
    let mut case = Case::sealed(Some(LEFT));
    case.report(0).moves.clear();
    case.tenants(0).push(size("acme"));
    case.report(1).read_at_ms = LINGER_MS;
    case.reports.commits.insert(key_of(&case.recorded[0]), Commit::Confirmed);
    assert!(case.reports.has_lingering_rows());
    let view = |report: &str| BackupView {
        name: "nightly".to_owned(),
        report: serde_json::from_str(report).map_err(|error| error.to_string()),
    };
    let covered = r#"{"backedUpMoves": {"acme": [0]}}"#;
    let finish = Some((1, MoveStep::Finish));
    for (report, reason, step) in [
        (covered, None, finish),
        (r#"{"lagMs": 0, "backedUpMoves": {"acme": [1], "other": [0]}}"#, None, None),
        (r#"{"lagMs": 0}"#, None, None),
        (
            r#"{"problem": {"reason": "AccessDenied", "message": ""}}"#,
            Some(BACKUP_PENDING),
            None,
        ),
        ("no response", Some(BACKUP_PENDING), None),
    ] {
        case.reports.backups = Some(vec![view(covered), view(report)]);
        case.expect(Finishing, reason, step);
    }
    let polled = case.reports.backups.take();
    case.expect(Finishing, Some(BACKUP_PENDING), None);
    // A deleted tenant gets no recovery point.
    case.reports.backups = polled;
    case.tenants(0).clear();
    case.expect(Finishing, None, finish);
}

#[test]
fn sealed_stage_is_kept_unless_the_tenant_was_deleted() {
    let deleted = |left| {
        let mut case = Case::sealed(left);
        case.report(1).moves.clear();
        case.tenants(1).clear();
        case.is_claimed = false;
        case
    };
    let mut case = deleted(None);
    case.expect(Cancelling, None, None);
    case.expect(Cancelling, None, Some((0, MoveStep::Drop)));
    deleted(Some(LEFT)).expect(Switching, Some("SourceLost"), None);
    let losses: [Change; 3] = [
        |case| case.is_claimed = true,
        |case| case.reports.shards[1].id_prefix = "rebuilt-".to_owned(),
        |case| case.tenants(1).push(size("acme")),
    ];
    for loss in losses {
        let mut case = deleted(None);
        loss(&mut case);
        case.expect(Copying, Some("SourceLost"), None);
        case.reports.tenants = None;
        case.expect(Copying, Some("SourceLost"), None);
    }
}

#[test]
fn sealed_stage_is_kept_if_the_source_falls_back_to_before_leave() {
    let mut case = Case::sealed(Some(LEFT));
    case.report(1).moves = vec![departure("acme", None)];
    case.tenants(1).push(size("acme"));
    HOLD(&mut case);
    case.expect(Switching, Some("SourceLost"), Some((1, MoveStep::Cancel)));
    case.report(1).moves.clear();
    case.expect(Switching, Some("SourceLost"), None);
}

#[test]
fn shard_is_empty_only_if_nothing_depends_on_it() {
    let empty_shards = |change: Change| {
        let mut case = Case::new();
        case.report(1).tenants = 0;
        case.reports.tenants = None;
        change(&mut case);
        Vec::from_iter(case.plan().empty.into_keys())
    };
    assert_eq!(empty_shards(|_| {}), [1]);
    let obstacles: [Change; 6] = [
        HOLD,
        RAISE,
        TARGET_SILENT,
        |case| case.reports.shards[1].report = Err(Blocker::unavailable(1)),
        |case| case.report(1).tenants = 1,
        |case| {
            case.report(1).moves = vec![MoveState {
                arrival: Some(Arrival { from: 0, sealed: None }),
                ..state("acme")
            }]
        },
    ];
    for (index, obstacle) in obstacles.into_iter().enumerate() {
        assert!(empty_shards(obstacle).is_empty(), "obstacle {index}");
    }
}

#[test]
fn finishing_moves_delay_no_other_and_are_finished_without_an_entry() {
    let mut case = Case::new();
    *case.tenants(1) = (0..1_000).map(|number| size(&format!("t{number}"))).collect();
    for _ in 0..1_000 / MAX_QUEUED {
        let plan = case.plan();
        assert!(plan.listed.len() <= MAX_LISTED);
        assert_eq!(plan.steps.len(), MAX_QUEUED);
        for (_, MoveRequest { id, tenant, .. }) in plan.steps {
            assert!(plan.listed.iter().any(|entry| entry.tenant == tenant));
            case.tenants(1).retain(|other| other.name != tenant);
            case.report(1).moves.push(departure(&tenant, Some(LEFT)));
            case.reports.commits.insert((tenant, id), Commit::Confirmed);
        }
    }
    case.report(1).read_at_ms = LINGER_MS;
    let steps = case.plan().steps;
    assert!(steps.len() == 1_000 && steps.iter().all(|(_, request)| request.step == MoveStep::Finish));
}
