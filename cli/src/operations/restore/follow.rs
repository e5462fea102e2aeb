//! Follows a KvRestore until it completes or stalls, and prints its result.

use std::time::Duration;

use kube::ResourceExt;
use kvfleet_crds::{
    KvRestore,
    conditions::{ConditionType, Reason, find},
    restore::RestoreFailure,
};

use crate::{
    connect::Kubernetes,
    error::{Error, ErrorKind, Result},
    operations::wait::{Progress, poll},
    output::{Output, count, escape},
};

/// Returns the completed KvRestore.
pub async fn follow(kubernetes: &Kubernetes, created: &KvRestore, limit: Duration, output: Output) -> Result<KvRestore> {
    let namespace = created.namespace().unwrap_or_default();
    let name = created.name_any();
    let followed = poll(output, limit, async || match kubernetes.get::<KvRestore>(&namespace, &name).await {
        Ok(restore) if restore.uid() != created.uid() => Err(cancelled(&name)),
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
    let outlook = match created.spec.standby {
        Some(_) => "the promotion stays requested: repeat this command to follow it. To cancel one that is still waiting, delete the \
                    KvRestore and create it again with standby: Follow"
            .to_owned(),
        None => format!("the restore continues: to cancel it, run `kubectl delete -n {namespace} kvrestore {name}`"),
    };
    Err(Error::new(ErrorKind::OutcomeUnknown, format!("{cause}; {outlook}")))
}

/// Prints the warnings, and then `headline` with the totals.
pub fn print_result(completed: &KvRestore, headline: &str, output: Output) -> Result<()> {
    let status = completed.status.clone().unwrap_or_default();
    for warning in &status.warnings {
        output.note(format_args!("warning: {}", escape(warning)));
    }
    let parts = [
        Some(headline.to_owned()),
        status.restored.map(|tenants| count(tenants, "tenant")),
        status.records.map(|records| count(records, "record")),
        status
            .expired
            .filter(|expired| *expired > 0)
            .map(|expired| format!("{} not loaded", count(expired, "expired record"))),
        status.oldest_point.map(|point| format!("oldest recovery point {}", point.0)),
    ];
    output.result(completed, parts.into_iter().flatten().collect::<Vec<_>>().join("; "))
}

fn cancelled(name: &str) -> Error {
    let message = format!("KvRestore {name} was deleted, which cancels it; tenants that had already switched stay restored");
    Error::new(ErrorKind::OutcomeUnknown, message)
}

fn describe_failure(failure: &RestoreFailure) -> String {
    format!("{}: {}", failure.tenant.as_deref().unwrap_or("all tenants"), failure.message)
}

fn assess(restore: KvRestore) -> Result<Progress<KvRestore>> {
    if restore.is_completed() {
        return Ok(Progress::Done(restore));
    }
    let namespace = restore.namespace().unwrap_or_default();
    let name = restore.name_any();
    if restore.metadata.deletion_timestamp.is_some() {
        return Err(cancelled(&name));
    }
    let status = restore.status.clone().unwrap_or_default();
    // Only the spec of a standby can change. A failure in its earlier mode is not the result of this one.
    let is_standby = restore.spec.standby.is_some();
    let is_outdated = is_standby && status.observed_generation != restore.metadata.generation;
    let ready = match find(&status.conditions, ConditionType::READY) {
        Some(ready) if !is_outdated => ready,
        _ => return Ok(Progress::Pending("waiting for the operator".to_owned())),
    };
    let verb = if is_standby { "promoted" } else { "restored" };
    let tally = status
        .total
        .map(|total| format!("{} of {} {verb}; ", status.restored.unwrap_or(0), count(total, "tenant")));
    let state = format!("{}{}: {}", tally.unwrap_or_default(), ready.reason, ready.message);
    if restore.is_pending() {
        let problem = status
            .failures
            .first()
            .filter(|first| is_standby && !state.contains(first.message.trim_end_matches('.')));
        let problem = problem.map(|first| format!("; {}", describe_failure(first)));
        return Ok(Progress::Pending(state + &problem.unwrap_or_default()));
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
    let others = if status.failures.len() > 1 {
        status.failures.as_slice()
    } else {
        &[]
    };
    let others = others.iter().map(|failure| format!("  {}", describe_failure(failure)));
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
