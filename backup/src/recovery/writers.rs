//! Reduces a catalog to one history. Several writers may back up the same cluster, or each a different copy of it.

use std::collections::BTreeSet;

use super::backup::Backup;
use crate::{
    catalog::{MAX_POINT_AGE_MS, Scope, TimelineIndex},
    clock,
    error::{Error, Reason, Result},
    repository::names::Timeline,
};

/// Keeps the named writers. The name of a timeline applies only to its shard, and may start with that shard's number and `-`.
pub(super) fn choose(backup: &mut Backup, chosen: &[String]) -> Result<()> {
    let catalog = &mut backup.catalog;
    let all: Vec<Timeline> = catalog.timelines.iter().map(|index| index.timeline.clone()).collect();
    let mut writers = Vec::new();
    let mut timelines = Vec::new();
    for name in chosen.iter().map(|name| name.trim()) {
        let named = timelines.len();
        timelines.extend(
            all.iter()
                .filter(|timeline| timeline.directory() == name || format!("{}-{}", timeline.shard, timeline.directory()) == name),
        );
        if all.iter().any(|timeline| timeline.writer == name) {
            writers.push(name);
        } else if named == timelines.len() {
            let known: BTreeSet<_> = all.iter().map(|timeline| timeline.writer.as_str()).collect();
            let message = format!("the backup has no writer {name:?}; it has {}", Vec::from_iter(known).join(", "));
            return Err(Error::new(Reason::NoBackup, message));
        }
    }
    catalog.retain(|timeline| {
        if timelines.iter().any(|named| named.shard == timeline.shard) {
            timelines.contains(&timeline)
        } else {
            writers.is_empty() || writers.contains(&timeline.writer.as_str())
        }
    });
    catalog.chosen = timelines.into_iter().cloned().collect();
    for Timeline { shard, writer, .. } in &all {
        if !catalog.timelines.iter().any(|kept| kept.timeline.shard == *shard) {
            let message = format!("shard {shard} is left out, because the chosen writer has no backup of it; the writer {writer} has one");
            backup.source.findings.warn(message);
        }
    }
    Ok(())
}

/// Keeps a writer and the earlier ones whose history it continues, because a KvBackup that is created again is a new writer.
pub(super) fn prefer(backup: &mut Backup, writer: Option<&str>, time_ms: Option<u64>) {
    let all = &backup.catalog.timelines;
    let is_own = |index: &&TimelineIndex| Some(index.timeline.writer.as_str()) == writer;
    let serves = |own: &&TimelineIndex| {
        own.first_copy_ms()
            .is_some_and(|first_ms| time_ms.is_none_or(|time_ms| first_ms <= time_ms))
    };
    let mut dropped = Vec::new();
    for other in all.iter().filter(|index| !is_own(index)) {
        let of_shard = |own: &&TimelineIndex| own.timeline.shard == other.timeline.shard;
        let Some(own) = all.iter().filter(is_own).filter(serves).rfind(of_shard) else {
            continue;
        };
        let is_ahead = other.last_point_ms(time_ms) > own.last_point_ms(time_ms).map(|own_ms| own_ms + MAX_POINT_AGE_MS);
        if other.timeline < own.timeline && !own.has_diverged_from(other) {
            continue;
        }
        if is_ahead || own.has_diverged_from(other) {
            warn(backup, own, other);
        }
        dropped.push(other.timeline.clone());
    }
    backup.catalog.retain(|timeline| !dropped.contains(timeline));
}

/// Fails if two histories of a shard serve the time. Otherwise keeps the one that does.
pub(super) fn resolve(backup: &mut Backup, scope: &Scope) -> Result<()> {
    let time_ms = scope.time_ms;
    let is_needed = |index: &TimelineIndex| scope.tenants.is_empty() || index.tenants.keys().any(|key| scope.tenants.contains(&key.name));
    let current = backup.catalog.current_timelines(time_ms);
    let current: Vec<_> = current.filter_map(|index| Some((index.last_point_ms(time_ms)?, index))).collect();
    let mut dropped = Vec::new();
    let mut ambiguity = None;
    for (other_ms, other) in &current {
        let of_shard = current.iter().filter(|(_, index)| index.timeline.shard == other.timeline.shard);
        let Some((newest_ms, newest)) = of_shard.max_by_key(|(point_ms, _)| *point_ms) else {
            continue;
        };
        if other.first_copy_ms().is_none() || !(is_needed(other) || is_needed(newest)) {
            continue;
        }
        // A shard that was removed and added again has a new log.
        if other.is_drained(newest.timeline.started_ms) {
            continue;
        }
        if !newest.has_diverged_from(other) {
            // A copy that was made after the other writer's last point looks like the same cluster.
            if time_ms.is_none() && other.timeline.writer != newest.timeline.writer && *other_ms <= newest.timeline.started_ms {
                warn(backup, newest, other);
            }
            continue;
        }
        let shard = other.timeline.shard;
        let choices = [describe(other, newest), describe(newest, other)].join(" or ");
        let message = format!(
            "the backup has two histories of shard {shard}, for example of a cluster and of a copy of its volumes; choose one with --writer \
             (from.writer in a KvRestore): {choices}"
        );
        if other_ms + MAX_POINT_AGE_MS >= time_ms.unwrap_or(*newest_ms) {
            return Err(Error::new(Reason::AmbiguousSource, message));
        }
        // The copy may have outlived the original.
        if time_ms.is_none() && other.timeline < newest.timeline {
            ambiguity = Some(Error::new(Reason::AmbiguousSource, message));
        }
        warn(backup, newest, other);
        dropped.push(other.timeline.clone());
    }
    backup.ambiguity = ambiguity;
    backup.catalog.retain(|timeline| !dropped.contains(timeline));
    Ok(())
}

fn warn(backup: &Backup, used: &TimelineIndex, other: &TimelineIndex) {
    let shard = used.timeline.shard;
    let chosen = describe(used, other);
    let ignored = describe(other, used);
    let message = format!("the backup of shard {shard} is read from the writer {chosen}, and not from {ignored}");
    backup.source.findings.warn(message);
}

/// Returns the value of `--writer` that distinguishes a timeline from `other`, and its period.
fn describe(index: &TimelineIndex, other: &TimelineIndex) -> String {
    let timeline = &index.timeline;
    let name = if timeline.writer == other.timeline.writer {
        timeline.directory()
    } else {
        timeline.writer.clone()
    };
    let [from, to] = [timeline.started_ms, index.last_point_ms(None).unwrap_or(timeline.started_ms)].map(clock::format);
    format!("{name} ({from} to {to})")
}
