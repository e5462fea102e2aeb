//! Recognises the writes of a queue's consumers, which may exceed the quota by a margin. Otherwise a backlog that has filled the quota
//! could not be processed: most consumers record an element as in progress before they remove it.

use std::time::{Duration, Instant};

use crate::redis::job::Call;

/// Celery records a task with HSET and ZADD after it has popped it, on another connection. A refusal would lose the task.
const RECORDING_TIME: Duration = Duration::from_secs(10);
/// Parts of the keys that a Celery worker writes before its first pop. It exits if that fails.
const CELERY_WORKER_KEYS: [&[u8]; 2] = [b"_kombu.binding.", b"unacked_mutex"];

/// The purpose of a command's change. That of a unit is the highest among its commands.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    #[default]
    None,
    Recording,
    Producing,
    Consuming,
}

/// The changes of one round.
#[derive(Default)]
pub(crate) struct Draining {
    unit: Purpose,
    has_producer: bool,
    has_recorder: bool,
    pub(crate) has_popped_list: bool,
    pub(crate) has_changed_collection: bool,
}

impl Draining {
    /// Records a command that has written.
    pub(crate) fn add_command(&mut self, call: &Call) {
        let name = call.command.name;
        let is_list_pop = matches!(name, "LPOP" | "RPOP" | "BLPOP" | "BRPOP" | "LMPOP" | "BLMPOP");
        self.has_popped_list |= is_list_pop;
        self.unit = self.unit.max(match name {
            _ if is_list_pop => Purpose::Consuming,
            "LMOVE" | "BLMOVE" | "RPOPLPUSH" | "BRPOPLPUSH" | "LREM" => Purpose::Consuming,
            "ZPOPMIN" | "ZPOPMAX" | "BZPOPMIN" | "BZPOPMAX" | "ZMPOP" | "BZMPOP" | "ZREM" | "SPOP" | "SMOVE" => Purpose::Consuming,
            "XREADGROUP" | "XACK" | "XCLAIM" | "XAUTOCLAIM" | "XGROUP" => Purpose::Consuming,
            "SADD" | "SET" if !self.has_producer && call.arguments().first().is_some_and(|key| is_of_celery_worker(key)) => {
                Purpose::Consuming
            }
            "HSET" | "ZADD" => Purpose::Recording,
            _ => Purpose::Producing,
        });
    }

    pub(crate) fn end_unit(&mut self) {
        let purpose = std::mem::take(&mut self.unit);
        self.has_producer |= purpose == Purpose::Producing;
        self.has_recorder |= purpose == Purpose::Recording;
    }

    /// Whether every unit that has written belongs to a consumer. `last_pop` is the time of the tenant's last pop from a list.
    pub(crate) fn has_only_consumers(&self, last_pop: Option<Instant>) -> bool {
        !self.has_producer && (!self.has_recorder || last_pop.is_some_and(|at| at.elapsed() < RECORDING_TIME))
    }
}

fn is_of_celery_worker(key: &[u8]) -> bool {
    CELERY_WORKER_KEYS
        .iter()
        .any(|part| key.windows(part.len()).any(|window| window == *part))
}
