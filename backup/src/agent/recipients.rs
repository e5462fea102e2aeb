//! Records the recipients of a timeline, and replaces the chains that were written for others. An age file does not name its recipients.

use super::{context::Context, session::Session, summary::Summary};
use crate::{
    error::{Error, Result},
    repository::{
        Note, Repository,
        keys::UNENCRYPTED_LABEL,
        names::{Object, Timeline},
    },
};

/// Records that the objects after `at_ms` are for the agent's recipients. Must precede storing any of them.
pub(super) async fn record(context: &Context, repository: &Repository, timeline: &Timeline, at_ms: u64) -> Result<()> {
    let label = context.options.recipients.label();
    repository
        .mark(&timeline.name(&Object::Note(Note::Recipients { at_ms, label })))
        .await
}

/// Returns the error for an encrypted repository and no `--recipient`.
pub(super) fn omitted() -> Error {
    Error::invalid(
        "--recipient is required, because the repository is encrypted; give its public keys, or `none` to store readable records",
    )
}

/// Returns the time and the label of each change, oldest first.
fn changes(summary: &Summary) -> Vec<(u64, String)> {
    let change = |note: &Note| match note {
        Note::Recipients { at_ms, label } => Some((*at_ms, label.clone())),
        _ => None,
    };
    summary.notes.iter().filter_map(change).collect()
}

/// Whether the timeline may have other recipients than the agent. Releases up to 0.4.0 record none.
pub(super) fn differ(context: &Context, summary: &Summary) -> bool {
    match changes(summary).last() {
        Some((_, label)) => *label != context.options.recipients.label(),
        None => summary.has_encrypted_increments || !context.options.recipients.is_empty(),
    }
}

/// Records a change, and makes the full copies due that precede the last one.
pub(super) async fn reconcile(session: &Session, summary: &Summary) -> Result<()> {
    let mut changes = changes(summary);
    let own = session.context.options.recipients.label();
    if differ(&session.context, summary) {
        if session.context.options.is_recipient_omitted {
            return Err(omitted());
        }
        let copies = summary.tenants.values().flatten().map(|coverage| coverage.completed.time_ms);
        let times = copies
            .chain(summary.last_point_ms)
            .chain(changes.last().map(|(at_ms, _)| at_ms + 1));
        let at_ms = times.max().unwrap_or(session.timeline.started_ms);
        record(&session.context, &session.repository, &session.timeline, at_ms).await?;
        let cause = if changes.is_empty() { "were not recorded" } else { "have changed" };
        tracing::info!(
            "replacing the full copies of shard {}, because its recipients {cause}",
            session.timeline.shard
        );
        if own == UNENCRYPTED_LABEL {
            tracing::warn!("the backup was encrypted, and its new objects are not");
        }
        changes.push((at_ms, own.clone()));
    }
    let Some((changed_ms, _)) = changes.last() else { return Ok(()) };
    for (key, coverages) in &summary.tenants {
        let with_points = coverages.iter().filter(|coverage| coverage.points.is_some());
        let copy = with_points.max_by_key(|coverage| coverage.completed).or(coverages.last());
        let Some(copy) = copy else { continue };
        // The chain has objects for the recipients of its copy, and for all later ones.
        let first = changes
            .partition_point(|(at_ms, _)| *at_ms < copy.completed.time_ms)
            .saturating_sub(1);
        let labels = changes.iter().skip(first).map(|(_, label)| label.clone());
        session.with_tenant(key.id, |tenant| {
            tenant.earlier_recipients = labels.filter(|label| *label != own && label != UNENCRYPTED_LABEL).collect();
            tenant.request_full(*changed_ms);
        });
    }
    Ok(())
}
