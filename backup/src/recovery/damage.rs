//! Records the damage that a command has found in the repository, where the agent finds it and starts new full copies.

use super::backup::Backup;
use crate::{
    catalog::TimelineIndex,
    clock,
    error::{Reason, Result},
    repository::names::Object,
};

impl Backup {
    /// Passes on the result of the command. A repository that rejects the markers causes only a warning.
    pub async fn mark_damage<T>(&self, result: Result<T>) -> Result<T> {
        let findings = &self.source.findings;
        let result = result.inspect_err(|error| findings.record(error));
        if let Err(error) = Box::pin(self.write_markers()).await {
            findings.warn(format!(
                "the agent was not told of the damage, so request new full copies (`kvbackup run --once --full`): {error}"
            ));
        }
        result
    }

    async fn write_markers(&self) -> Result<()> {
        for index in &self.catalog.timelines {
            for error in self.source.findings.damage() {
                let marker = match error.object.as_deref().map(|name| index.timeline.object(name)) {
                    Some(Some(object)) if error.reason == Reason::Damaged || self.has_key(index, &object).await => {
                        Object::Damaged(Box::new(object))
                    }
                    Some(_) => continue,
                    None => Object::Gap(clock::now_ms()),
                };
                self.source.repository.mark(&index.timeline.name(&marker)).await?;
            }
        }
        Ok(())
    }

    /// The corrupt header of an increment looks like that of another key. It counts as damage if the identities decrypt the increments
    /// before and after it. A full copy has checksums instead.
    async fn has_key(&self, index: &TimelineIndex, object: &Object) -> bool {
        let Object::Increment(_, id, _) = object else { return false };
        let neighbours = [
            index.increments.iter().rfind(|other| other.id < *id),
            index.increments.iter().find(|other| other.id > *id),
        ];
        for neighbour in neighbours.into_iter().flatten() {
            if !neighbour.encrypted || self.outline(index, neighbour, None).await.is_err() {
                return false;
            }
        }
        neighbours != [None, None]
    }
}
