//! Records every client request and its result, for the invariant checks.

use std::{collections::BTreeMap, fmt};

use kvfleet_api::error::Outcome;

use crate::{
    raft::ProposeError,
    state::{Command, Response},
};

#[derive(Clone, Debug)]
pub(super) struct Operation {
    /// The member that received the request.
    pub(super) member: usize,
    pub(super) request: Request,
    /// Simulated millisecond of the invocation.
    pub(super) invoked: u64,
    /// Simulated millisecond of completion, and the result. `None` while pending, or if the member crashed first.
    pub(super) completed: Option<(u64, OpResult)>,
    /// The member crashed while the request was pending.
    lost: bool,
}

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "the history of one simulated run is small")]
pub(super) enum Request {
    /// Any command that goes through the log.
    Write(Command),
    /// A linearizable read.
    Read { key: String },
    /// A read of the member's local state.
    LocalRead { key: String },
}

#[derive(Clone, Debug)]
pub(super) enum OpResult {
    Written(Response),
    Rejected(ProposeError),
    Found(ReadResult),
    ReadFailed,
}

#[derive(Clone, Debug)]
pub(super) struct ReadResult {
    /// The last revision in the view.
    pub(super) revision: u64,
    /// The last entry in the view.
    pub(super) applied: u64,
    /// The shard time at which the read was evaluated.
    pub(super) now_ms: u64,
    /// The record's value, revision and expiry.
    pub(super) record: Option<(String, u64, Option<u64>)>,
}

impl OpResult {
    /// Whether the write may have taken effect, or may still, without the client knowing.
    pub(super) fn is_unknown(&self) -> bool {
        match self {
            OpResult::Rejected(ProposeError::NoLeader { outcome } | ProposeError::Deadline { outcome }) => *outcome == Outcome::Unknown,
            OpResult::Rejected(ProposeError::Failed(_)) => true,
            OpResult::Rejected(ProposeError::Draining | ProposeError::TooLarge) => false,
            #[allow(unreachable_patterns)]
            OpResult::Rejected(_) => true,
            OpResult::Written(_) | OpResult::Found(_) | OpResult::ReadFailed => false,
        }
    }
}

#[derive(Default)]
pub(super) struct History {
    operations: BTreeMap<usize, Operation>,
}

impl History {
    pub(super) fn invoke(&mut self, member: usize, request: Request, invoked: u64) -> usize {
        let number = self.operations.len();
        self.operations.insert(
            number,
            Operation {
                member,
                request,
                invoked,
                completed: None,
                lost: false,
            },
        );
        number
    }

    /// Marks the pending requests of a crashed member as lost.
    pub(super) fn mark_lost(&mut self, member: usize) {
        for operation in self.operations.values_mut().filter(|operation| operation.member == member) {
            operation.lost |= operation.completed.is_none();
        }
    }

    pub(super) fn has_pending(&self) -> bool {
        self.iter().any(|operation| operation.completed.is_none() && !operation.lost)
    }

    pub(super) fn complete(&mut self, number: usize, tick: u64, result: OpResult) {
        if let Some(operation) = self.operations.get_mut(&number) {
            operation.completed = Some((tick, result));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Operation> {
        self.operations.values()
    }

    pub(super) fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for operation in self.iter() {
            let count = match &operation.completed {
                None => &mut totals.unknown,
                Some((_, result)) if result.is_unknown() => &mut totals.unknown,
                Some((_, OpResult::Written(_))) => &mut totals.written,
                Some((_, OpResult::Rejected(_) | OpResult::ReadFailed)) => &mut totals.refused,
                Some((_, OpResult::Found(_))) => match operation.request {
                    Request::LocalRead { .. } => &mut totals.local_reads,
                    _ => &mut totals.reads,
                },
            };
            *count += 1;
        }
        totals
    }
}

/// Event counts, used to check that a run exercised enough to be meaningful.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct Totals {
    pub(super) written: u64,
    pub(super) reads: u64,
    pub(super) local_reads: u64,
    pub(super) refused: u64,
    pub(super) unknown: u64,
    pub(super) faults: u64,
    pub(super) crashes: u64,
    pub(super) leaders: u64,
    pub(super) damaged: u64,
    pub(super) refused_logs: u64,
}

impl Totals {
    pub(super) fn add(&mut self, other: &Totals) {
        let Totals {
            written,
            reads,
            local_reads,
            refused,
            unknown,
            faults,
            crashes,
            leaders,
            damaged,
            refused_logs,
        } = other;
        self.written += written;
        self.reads += reads;
        self.local_reads += local_reads;
        self.refused += refused;
        self.unknown += unknown;
        self.faults += faults;
        self.crashes += crashes;
        self.leaders += leaders;
        self.damaged += damaged;
        self.refused_logs += refused_logs;
    }

    /// Parses the totals from the output of a subprocess.
    pub(super) fn parse(printed: &str) -> Self {
        let line = printed.lines().find_map(|line| line.strip_prefix(Self::PREFIX)).unwrap();
        serde_json::from_str(line).unwrap()
    }

    pub(super) fn print(&self) {
        println!("{}{}", Self::PREFIX, serde_json::to_string(self).unwrap());
    }

    const PREFIX: &str = "totals:";

    /// Asserts that there were enough events of each kind for the invariants to be meaningful.
    pub(super) fn assert_plausible(&self, seeds: u64) {
        assert!(self.written > 100 * seeds, "hardly anything was written: {self}");
        assert!(self.reads > 50 * seeds, "hardly anything was read: {self}");
        assert!(self.crashes > seeds, "hardly any member crashed: {self}");
        assert!(self.leaders > 2 * seeds, "hardly any leader was replaced: {self}");
        assert!(seeds < 30 || self.unknown > 0, "no outcome was ever unknown: {self}");
        assert!(seeds < 30 || self.refused_logs > 0, "no damaged log was ever refused: {self}");
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} writes acknowledged, {} linearizable and {} local reads, {} refused, {} of unknown outcome; {} faults, among them {} crashes \
             and {} damaged logs ({} refused at start); {} terms with a leader",
            self.written,
            self.reads,
            self.local_reads,
            self.refused,
            self.unknown,
            self.faults,
            self.crashes,
            self.damaged,
            self.refused_logs,
            self.leaders
        )
    }
}
