//! Writes a member's stream into parts. Nothing counts until the last object is stored, so a writer may be dropped at any time. After an
//! error it must be dropped.

use futures::{StreamExt, TryStreamExt, stream};
use kvfleet_api::backup::Begin;
use ring::rand::{SecureRandom, SystemRandom};

use super::{
    keys::Recipients,
    manifest::{Manifest, ManifestPart},
    names::{Ending, FullFile, FullId, IncrementFile, IncrementId, Moment, Object, TenantKey, Timeline},
    part::{PartEncoder, sha256},
    store::{MAX_OBJECT_BYTES, Repository},
};
use crate::error::{Error, Result};

/// A part ends with the first line that reaches this compressed size. The largest record adds about 9 MiB.
const PART_BYTES: usize = 4 << 20;
/// The amount of input between two checks of the size. Other tasks can run in between.
const SLICE_BYTES: usize = 128 << 10;
const CONCURRENT_MARKERS: usize = 8;

fn internal(error: impl std::fmt::Display) -> Error {
    Error::internal(format!("cannot encode an object: {error}"))
}

fn nonce() -> Result<u32> {
    let mut bytes = [0; 4];
    SystemRandom::new().fill(&mut bytes).map_err(internal)?;
    Ok(u32::from_be_bytes(bytes))
}

enum Target {
    Increment(Option<TenantKey>, IncrementId),
    Full(TenantKey, FullId),
}

struct Parts {
    repository: Repository,
    timeline: Timeline,
    recipients: Recipients,
    target: Target,
    /// `None` between two parts.
    encoder: Option<PartEncoder>,
    at_line_start: bool,
    stored: Vec<ManifestPart>,
}

impl Parts {
    fn new(repository: &Repository, timeline: &Timeline, recipients: &Recipients, target: Target) -> Self {
        Parts {
            repository: repository.clone(),
            timeline: timeline.clone(),
            recipients: recipients.clone(),
            target,
            encoder: None,
            at_line_start: true,
            stored: Vec::new(),
        }
    }

    fn name(&self, last: Option<Ending>) -> String {
        let number = u32::try_from(self.stored.len()).unwrap_or(u32::MAX);
        let encrypted = !self.recipients.is_empty();
        self.timeline.name(&match &self.target {
            Target::Increment(tenant, id) => Object::Increment(tenant.clone(), *id, IncrementFile::Part { number, last, encrypted }),
            Target::Full(tenant, id) => Object::Full(tenant.clone(), *id, FullFile::Part { number, encrypted }),
        })
    }

    fn take_encoder(&mut self) -> Result<PartEncoder> {
        self.encoder
            .take()
            .map_or_else(|| PartEncoder::new(&self.name(None)).map_err(internal), Ok)
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        for mut slice in bytes.chunks(SLICE_BYTES) {
            let mut encoder = self.take_encoder()?;
            let line_end = |slice: &[u8]| {
                if self.at_line_start {
                    Some(0)
                } else {
                    memchr::memchr(b'\n', slice).map(|line_break| line_break + 1)
                }
            };
            if encoder.len() >= PART_BYTES
                && let Some(end) = line_end(slice)
            {
                let (line, rest) = slice.split_at(end);
                encoder.write(line).map_err(internal)?;
                self.store(encoder, None).await?;
                encoder = self.take_encoder()?;
                slice = rest;
                self.at_line_start = true;
            }
            encoder.write(slice).map_err(internal)?;
            self.at_line_start = slice.last().map_or(self.at_line_start, |byte| *byte == b'\n');
            self.encoder = Some(encoder);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn finish(&mut self, ending: Ending) -> Result<()> {
        if !self.at_line_start {
            return Err(internal("its last line is incomplete"));
        }
        let encoder = self.take_encoder()?;
        self.store(encoder, Some(ending)).await
    }

    async fn store(&mut self, encoder: PartEncoder, last: Option<Ending>) -> Result<()> {
        let content = encoder.finish(last.is_some(), &self.recipients).map_err(internal)?;
        if content.len() as u64 > MAX_OBJECT_BYTES {
            return Err(internal("it exceeds 16 MiB"));
        }
        let name = self.name(last);
        let sha256 = sha256(&content);
        self.repository.put(&name, content).await?;
        let file = name.rsplit('/').next().unwrap_or_default().to_owned();
        self.stored.push(ManifestPart { file, sha256 });
        Ok(())
    }
}

/// Stores an increment.
pub struct IncrementWriter {
    parts: Parts,
    begin: Begin,
}

impl IncrementWriter {
    /// `tenant` is `None` for an increment of the whole shard.
    pub fn new(
        repository: &Repository,
        timeline: &Timeline,
        recipients: &Recipients,
        tenant: Option<&TenantKey>,
        begin: &Begin,
    ) -> Result<Self> {
        let target = Target::Increment(tenant.cloned(), IncrementId::new(begin, nonce()?));
        Ok(IncrementWriter {
            parts: Parts::new(repository, timeline, recipients, target),
            begin: begin.clone(),
        })
    }

    /// Appends any piece of the stream, which includes its `begin` and `end` lines.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.parts.write(bytes).await
    }

    /// Stores a marker for each omitted tenant, and then the last part.
    pub async fn finish(mut self, has_fingerprints: bool) -> Result<()> {
        if let Target::Increment(tenant, id) = &self.parts.target {
            let marker = |omitted: u32| Object::Increment(tenant.clone(), *id, IncrementFile::Without(omitted));
            let omitted = self.begin.omitted.iter();
            let names: Vec<String> = omitted.map(|omitted| self.parts.timeline.name(&marker(omitted.id))).collect();
            let repository = &self.parts.repository;
            let markers = stream::iter(names).map(|name| async move { repository.mark(&name).await });
            markers.buffer_unordered(CONCURRENT_MARKERS).try_collect::<()>().await?;
        }
        let ending = match (self.begin.is_point(), has_fingerprints) {
            (false, _) => Ending::Cut(self.begin.view),
            (true, false) => Ending::Point,
            (true, true) => Ending::Checked,
        };
        self.parts.finish(ending).await
    }
}

/// Stores a full copy.
pub struct FullWriter {
    parts: Parts,
    tenant: TenantKey,
    id: FullId,
}

impl FullWriter {
    /// `first` is the `begin` line of the first page.
    pub fn new(repository: &Repository, timeline: &Timeline, recipients: &Recipients, tenant: &TenantKey, first: &Begin) -> Result<Self> {
        let from = first.view;
        let nonce = nonce()?;
        let id = FullId { from, nonce };
        Ok(FullWriter {
            parts: Parts::new(repository, timeline, recipients, Target::Full(tenant.clone(), id)),
            tenant: tenant.clone(),
            id,
        })
    }

    /// Appends any piece of the pages, each of which includes its `begin` and `end` lines.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.parts.write(bytes).await
    }

    /// Stores the last part, and then the manifest. `last` is the `begin` line of the last page.
    pub async fn finish(&mut self, last: &Begin) -> Result<()> {
        self.parts.finish(Ending::Point).await?;
        // `prune --now` deletes the parts of a copy that seems abandoned.
        let count = self.parts.stored.len();
        if count > 1 && self.parts.repository.list(&self.directory()).try_collect::<Vec<_>>().await?.len() < count {
            return Err(Error::internal("parts of the full copy were deleted before it was complete"));
        }
        let position = last.view;
        let time_ms = last.read_at_ms;
        let manifest = Object::Full(self.tenant.clone(), self.id, FullFile::Manifest(Moment { position, time_ms }));
        let name = self.parts.timeline.name(&manifest);
        // A failed request may still store the manifest, so the parts are no longer discarded.
        let content = serde_json::to_vec(&Manifest::new(&name, std::mem::take(&mut self.parts.stored))).map_err(internal)?;
        self.parts.repository.put(&name, content).await
    }

    /// Deletes the parts of a copy that has failed, so that repeated attempts do not fill the repository.
    pub async fn discard(self) -> Result<()> {
        for part in &self.parts.stored {
            self.parts.repository.delete(&format!("{}/{}", self.directory(), part.file)).await?;
        }
        Ok(())
    }

    fn directory(&self) -> String {
        self.parts
            .name(None)
            .rsplit_once('/')
            .map_or("", |(directory, _)| directory)
            .to_owned()
    }
}
