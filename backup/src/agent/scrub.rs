//! Verifies a random sample of the chains that an agent resumes, which is all of a small backup. The agent has no key, so an encrypted
//! increment, whose checksum is inside it, is left to the drills.

use super::session::Session;
use crate::{
    error::{Error, Result},
    repository::{PartRef, manifest, names::Object},
};

const MAX_BYTES: usize = 64 << 20;
const MAX_OBJECTS: usize = 256;

/// Marks the damaged objects among the manifests and parts in `sample`. Returns whether there are any.
pub(super) async fn run(session: &Session, mut sample: Vec<PartRef>) -> bool {
    let (mut bytes, mut has_damage) = (0, false);
    let _slot = session.context.limits.scrubs.acquire().await;
    for _ in 0..MAX_OBJECTS {
        let Some(part) = sample.pop().filter(|_| bytes < MAX_BYTES) else {
            break;
        };
        let marked = match verify(session, part, &mut sample).await {
            Ok(size) => {
                bytes += size;
                continue;
            }
            Err(error) => mark(session, error).await,
        };
        // The other tasks report an unreachable repository.
        if let Err(error) = marked {
            tracing::warn!("cannot verify the chains of shard {}: {error}", session.timeline.shard);
            break;
        }
        has_damage = true;
    }
    has_damage
}

async fn mark(session: &Session, error: Error) -> Result<()> {
    let object = error
        .object
        .as_deref()
        .and_then(|name| session.timeline.object(name))
        .ok_or(error)?;
    session
        .repository
        .mark(&session.timeline.name(&Object::Damaged(Box::new(object))))
        .await
}

/// Returns the size of the object. The parts of a manifest are added to `sample`.
async fn verify(session: &Session, part: PartRef, sample: &mut Vec<PartRef>) -> Result<usize> {
    if part.name.ends_with(".json") {
        let mut parts = manifest::parts(&session.repository, &part.name).await?;
        fastrand::shuffle(&mut parts);
        sample.extend(parts);
        return Ok(0);
    }
    let content = session.repository.get(&part.name).await?;
    let size = content.len();
    let verified = tokio::task::spawn_blocking(move || part.verify(content)).await;
    verified.map_err(|error| Error::internal(error.to_string()))?.map(|()| size)
}
