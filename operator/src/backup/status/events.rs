//! The events of a KvBackup.

use kube::runtime::events::EventType;
use kvfleet_crds::{
    KvBackupStatus,
    conditions::{ConditionType, Reason, find},
};

pub struct BackupEvent {
    pub type_: EventType,
    pub reason: String,
    pub action: &'static str,
    pub note: String,
}

/// Reasons that need no attention.
const NORMAL: [Reason; 4] = [Reason::UP_TO_DATE, Reason::FIRST_FULL, Reason::SUSPENDED, Reason::DRILL_PASSED];

/// Returns an event for a new reason of Current, for a task that keeps failing, for a drill that has ended, and for an overdue one.
pub fn changes(old: &KvBackupStatus, new: &KvBackupStatus) -> Vec<BackupEvent> {
    let changed =
        |type_| find(&new.conditions, type_).filter(|now| find(&old.conditions, type_).is_none_or(|was| was.reason != now.reason));
    let mut events = Vec::new();
    // Every new agent is silent until its pod has started.
    let is_first = find(&old.conditions, ConditionType::CURRENT).is_none();
    let current = changed(ConditionType::CURRENT).filter(|current| !is_first || current.reason != Reason::AGENT_SILENT.as_str());
    events.extend(current.map(|current| event(&current.reason, "Backup", current.message.clone())));
    let failing = changed(ConditionType::HEALTHY).filter(|healthy| healthy.reason == Reason::TASK_FAILING.as_str());
    events.extend(failing.map(|failing| event(&failing.reason, "Backup", failing.message.clone())));
    let overdue = changed(ConditionType::VERIFIED).filter(|verified| verified.reason == Reason::DRILL_OVERDUE.as_str());
    events.extend(overdue.map(|overdue| event(&overdue.reason, "Drill", overdue.message.clone())));
    if new.drills.finished > old.drills.finished {
        let (reason, note) = match (&new.drills.failure, new.last_drill.as_ref().and_then(|drill| drill.records)) {
            (Some(failure), _) => (Reason::DRILL_FAILED, failure.message.clone()),
            (None, Some(records)) => (Reason::DRILL_PASSED, format!("the drill restored {records} records")),
            (None, None) => (Reason::DRILL_PASSED, "the drill passed".to_owned()),
        };
        events.push(event(reason.as_str(), "Drill", note));
    }
    events
}

pub fn chain_restarted(message: String) -> BackupEvent {
    event("ChainRestarted", "Backup", message)
}

fn event(reason: &str, action: &'static str, note: String) -> BackupEvent {
    let is_normal = NORMAL.iter().any(|normal| normal.as_str() == reason);
    BackupEvent {
        type_: if is_normal { EventType::Normal } else { EventType::Warning },
        reason: reason.to_owned(),
        action,
        note,
    }
}
