//! The settings that the agents of a cluster have recorded in the notes of their timelines.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::TryStreamExt;

use super::clusters::timelines;
use crate::{
    clock,
    error::Result,
    repository::{
        Note, Repository,
        keys::UNENCRYPTED_LABEL,
        names::{FullFile, Object, Timeline},
    },
};

/// The sorted notes of each timeline of one cluster.
pub struct RecordedSettings(BTreeMap<Timeline, Vec<Note>>);

impl RecordedSettings {
    pub async fn read(repository: &Repository, cluster: &str) -> Result<Self> {
        let mut settings = BTreeMap::new();
        for timeline in timelines(repository, cluster).await? {
            let mut notes = Vec::new();
            let mut objects = repository.list(&format!("{timeline}/notes"));
            while let Some(object) = objects.try_next().await? {
                if let Some(Object::Note(note)) = timeline.object(&object.name) {
                    notes.push(note);
                }
            }
            notes.sort();
            settings.insert(timeline, notes);
        }
        Ok(RecordedSettings(settings))
    }

    pub fn writers(&self) -> BTreeSet<&str> {
        self.0.keys().map(|timeline| timeline.writer.as_str()).collect()
    }

    /// Returns the writer's newest timeline of each shard.
    pub fn newest_timelines(&self, writer: &str) -> BTreeMap<u32, &Timeline> {
        let own = self.0.keys().filter(|timeline| timeline.writer == writer);
        own.map(|timeline| (timeline.shard, timeline)).collect()
    }

    /// Returns `None` if only releases up to 0.7.0 have written the backup.
    pub fn retention(&self, writer: &str) -> Option<Duration> {
        self.last_retention(writer).map(|(_, retention)| retention)
    }

    /// Returns the note that makes `retention` the writer's current one. That is its last note if the retention is unchanged.
    pub fn retention_note(&self, writer: &str, retention: Duration) -> Note {
        let at_ms = match self.last_retention(writer) {
            Some((at_ms, recorded)) if recorded == retention => at_ms,
            Some((at_ms, _)) => clock::now_ms().max(at_ms + 1),
            None => clock::now_ms(),
        };
        Note::Retention { at_ms, retention }
    }

    /// Returns the number of shards that the writer has last recorded.
    pub fn shards(&self, writer: &str) -> Option<u32> {
        let notes = self.0.get(*self.newest_timelines(writer).get(&0)?)?;
        Note::last_shards(notes).map(|(_, count)| count)
    }

    /// Whether the writer's newest timeline of any shard is encrypted.
    pub async fn is_encrypted(&self, repository: &Repository, writer: &str) -> Result<bool> {
        for timeline in self.newest_timelines(writer).into_values() {
            let notes = self.0.get(timeline).map_or(&[][..], Vec::as_slice);
            let is_encrypted = match notes.iter().rfind(|note| matches!(note, Note::Recipients { .. })) {
                Some(Note::Recipients { label, .. }) => label != UNENCRYPTED_LABEL,
                // Releases up to 0.4.0 record no recipients. Later ones record them before they record a retention.
                _ => self.retention(writer).is_none() && is_first_copy_encrypted(repository, timeline).await?,
            };
            if is_encrypted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn last_retention(&self, writer: &str) -> Option<(u64, Duration)> {
        let own = self.0.iter().filter(|(timeline, _)| timeline.writer == writer);
        let retentions = own.flat_map(|(_, notes)| notes).filter_map(|note| match *note {
            Note::Retention { at_ms, retention } => Some((at_ms, retention)),
            _ => None,
        });
        retentions.max()
    }
}

async fn is_first_copy_encrypted(repository: &Repository, timeline: &Timeline) -> Result<bool> {
    let mut objects = repository.list(&format!("{timeline}/tenants"));
    while let Some(object) = objects.try_next().await? {
        if let Some(Object::Full(_, _, FullFile::Part { encrypted, .. })) = timeline.object(&object.name) {
            return Ok(encrypted);
        }
    }
    Ok(false)
}
