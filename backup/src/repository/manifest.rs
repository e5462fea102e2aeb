//! The manifest of a full copy. It is written last and is not encrypted.

use serde::{Deserialize, Serialize};

use super::{
    names::extension,
    part::{FORMAT, PartRef, check_format},
    store::Repository,
};
use crate::error::{Error, Result};

#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    format: u32,
    name: String,
    parts: Vec<ManifestPart>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ManifestPart {
    /// The name within the manifest's directory.
    pub(super) file: String,
    pub(super) sha256: String,
}

impl Manifest {
    pub(super) fn new(name: &str, parts: Vec<ManifestPart>) -> Self {
        let format = FORMAT;
        let name = name.to_owned();
        Manifest { format, name, parts }
    }
}

/// Reads a manifest and returns its parts in order.
pub async fn parts(repository: &Repository, name: &str) -> Result<Vec<PartRef>> {
    let content = repository.get(name).await?;
    let manifest: Manifest = serde_json::from_slice(&content).map_err(|_| Error::damaged(name, "is not a manifest"))?;
    check_format(name, manifest.format)?;
    if manifest.name != name || manifest.parts.is_empty() {
        return Err(Error::damaged(name, "is the manifest of another copy"));
    }
    let directory = name.rsplit_once('/').map_or("", |(directory, _)| directory);
    let count = manifest.parts.len();
    let parts = manifest.parts.into_iter().enumerate().map(|(number, part)| {
        if [false, true]
            .iter()
            .all(|encrypted| part.file != format!("{number:06}{}", extension(*encrypted)))
        {
            return Err(Error::damaged(name, format_args!("does not list part {number}")));
        }
        Ok(PartRef {
            name: format!("{directory}/{}", part.file),
            last: number + 1 == count,
            checksum: Some((part.sha256, name.to_owned())),
        })
    });
    parts.collect()
}
