//! Follows a KvRestore until it completes or stalls.

use std::time::Duration;

use kube::ResourceExt;
use kvfleet_crds::{
    KvRestore,
    conditions::{ConditionType, Reason, find},
};

use crate::{
    connect::Kubernetes,
    error::{Error, ErrorKind, Result},
    operations::wait::{Progress, poll},
    output::{Output, count},
};

/// Returns the completed KvRestore.
pub(super) async fn follow(kubernetes: &Kubernetes, created: &KvRestore, limit: Duration, output: Output) -> Result<KvRestore> {
    let (namespace, name) = (created.namespace().unwrap_or_default(), created.name_any());
    let followed = poll(output, limit, async || match kubernetes.get(&namespace, &name).await {
        Ok(restore) => assess(restore),
        Err(error) if error.kind == ErrorKind::NotFound => Err(cancelled(&name)),
        Err(error) => Err(error),
    });
    let cause = match followed.await {
        Ok(Progress::Done(restore)) => return Ok(restore),
        Ok(Progress::Pending(state)) => format!("timed out ({state})"),
        Err(error) if error.kind == ErrorKind::Denied => error.message,
        Err(error) => return Err(error),
    };
    let message = format!("{cause}; the restore continues: to cancel it, run `kubectl delete -n {namespace} kvrestore {name}`");
    Err(Error::new(ErrorKind::OutcomeUnknown, message))
}

fn cancelled(name: &str) -> Error {
    let message = format!("KvRestore {name} was deleted, which cancels it; tenants that had already switched stay restored");
    Error::new(ErrorKind::OutcomeUnknown, message)
}

fn assess(restore: KvRestore) -> Result<Progress<KvRestore>> {
    if restore.is_completed() {
        return Ok(Progress::Done(restore));
    }
    let (namespace, name) = (restore.namespace().unwrap_or_default(), restore.name_any());
    if restore.metadata.deletion_timestamp.is_some() {
        return Err(cancelled(&name));
    }
    let status = restore.status.clone().unwrap_or_default();
    let Some(ready) = find(&status.conditions, ConditionType::READY) else {
        return Ok(Progress::Pending("waiting for the operator".to_owned()));
    };
    let tally = status
        .total
        .map(|total| format!("{} of {} restored; ", status.restored.unwrap_or(0), count(total, "tenant")));
    let state = format!("{}{}: {}", tally.unwrap_or_default(), ready.reason, ready.message);
    if restore.is_pending() {
        return Ok(Progress::Pending(state));
    }
    let is_one_of = |reasons: &[Reason]| reasons.iter().any(|reason| reason.as_str() == ready.reason);
    let kind = if status.restored.is_some_and(|restored| restored > 0) {
        ErrorKind::Other
    } else if is_one_of(&[Reason::NO_BACKUP, Reason::TARGET_NOT_FOUND]) {
        ErrorKind::NotFound
    } else if is_one_of(&[
        Reason::POINT_NOT_COVERED,
        Reason::TENANT_NOT_EMPTY,
        Reason::OTHER_OWNER,
        Reason::WRONG_CLUSTER,
    ]) {
        ErrorKind::ConditionFailed
    } else {
        ErrorKind::Other
    };
    // The condition quotes only one of the failures.
    let others = status.failures.iter().filter(|_| status.failures.len() > 1);
    let others = others.map(|failure| format!("  {}: {}", failure.tenant.as_deref().unwrap_or("all tenants"), failure.message));
    let removal = format!(
        "A stalled restore may continue once its cause is fixed. To prevent that, run `kubectl delete -n {namespace} kvrestore {name}`"
    );
    let lines: Vec<_> = [format!("KvRestore {name} has stalled: {state}")]
        .into_iter()
        .chain(others)
        .chain(status.warnings.iter().map(|warning| format!("  warning: {warning}")))
        .chain([removal])
        .collect();
    Err(Error::new(kind, lines.join("\n")))
}
