//! Writes the archive. Everything in it passes through `redact`, and it gets its name only when it is whole.

use std::{
    io,
    path::{Path, PathBuf},
};

use flate2::{Compression, write::GzEncoder};
use k8s_openapi::jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;
use tempfile::NamedTempFile;

use super::redact;
use crate::error::{Error, Result};

/// Before compression.
const MAX_BYTES: usize = 256 << 20;

/// A file of the bundle, or the reason why it is missing.
pub struct Entry {
    path: String,
    content: Result<String>,
    /// What the content lacks.
    gap: Option<String>,
}

impl Entry {
    pub fn text(path: impl Into<String>, text: Result<String>) -> Self {
        Entry {
            path: path.into(),
            content: text.map(|text| redact::text(&text)),
            gap: None,
        }
    }

    /// Encodes a document as JSON or YAML, according to the path.
    pub fn document(path: impl Into<String>, document: Result<Value>) -> Self {
        let path = path.into();
        let encode = |mut document| {
            redact::document(&mut document);
            if path.ends_with(".json") {
                Ok(format!("{document:#}\n"))
            } else {
                serde_yaml::to_string(&document).map_err(Error::other)
            }
        };
        let content = document.and_then(encode);
        Entry { path, content, gap: None }
    }

    #[must_use]
    pub fn with_gap(self, gap: Option<String>) -> Self {
        Entry { gap, ..self }
    }
}

/// The content of `summary.json`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    created: Timestamp,
    client_version: &'static str,
    pub complete: bool,
    /// Files that are absent or incomplete.
    pub missing: Vec<Gap>,
    pub files: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Gap {
    pub path: String,
    pub reason: String,
}

/// Dropping it removes the unfinished file.
pub struct Archive {
    file: PathBuf,
    /// The folder that holds all entries.
    folder: String,
    builder: tar::Builder<GzEncoder<NamedTempFile>>,
    bytes: usize,
    summary: Summary,
}

fn unwritable(file: &Path, error: &io::Error) -> Error {
    Error::other(format!("cannot write {}: {error}", file.display()))
}

impl Archive {
    /// Fails if `file` exists. Only its owner can read the new file.
    pub fn create(file: &Path, folder: &str) -> Result<Self> {
        let invalid = |problem: &str| Error::usage(format!("--file {}: {problem}", file.display()));
        if file.symlink_metadata().is_ok() {
            return Err(invalid("it exists; name a new file, such as bundle.tar.gz"));
        }
        if file == Path::new("-") || file.to_string_lossy().ends_with(std::path::is_separator) {
            return Err(invalid("name a file, such as bundle.tar.gz"));
        }
        let directory = file
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        let temporary = tempfile::Builder::new().prefix(".kvfleet-bundle-").tempfile_in(directory);
        let temporary = temporary.map_err(|error| invalid(&format!("cannot create a file in its directory: {}", error.kind())))?;
        Ok(Archive {
            file: file.to_owned(),
            folder: folder.to_owned(),
            builder: tar::Builder::new(GzEncoder::new(temporary, Compression::fast())),
            bytes: 0,
            summary: Summary {
                created: Timestamp::now(),
                client_version: env!("CARGO_PKG_VERSION"),
                complete: false,
                missing: Vec::new(),
                files: Vec::new(),
            },
        })
    }

    /// Fails only if the file cannot be written.
    pub fn add(&mut self, Entry { path, content, gap }: Entry) -> Result<()> {
        let gap = match content {
            Ok(content) if self.bytes + content.len() > MAX_BYTES => Some("the bundle has reached its limit of 256 MiB".to_owned()),
            Ok(content) => {
                self.append(&path, &content)?;
                self.summary.files.push(path.clone());
                gap
            }
            Err(error) => Some(error.message),
        };
        let reason = gap.map(|reason| redact::text(&reason));
        self.summary.missing.extend(reason.map(|reason| Gap { path, reason }));
        Ok(())
    }

    fn append(&mut self, path: &str, content: &str) -> Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.summary.created.as_second().unsigned_abs());
        self.bytes += content.len();
        let appended = self
            .builder
            .append_data(&mut header, format!("{}/{path}", self.folder), content.as_bytes());
        appended.map_err(|error| unwritable(&self.file, &error))
    }

    /// Adds the summary, and gives the file its name.
    pub fn finish(mut self) -> Result<Summary> {
        self.summary.complete = self.summary.missing.is_empty();
        self.summary.files.sort();
        self.summary.missing.sort_by(|a, b| a.path.cmp(&b.path));
        let summary = serde_json::to_string_pretty(&self.summary).map_err(Error::other)?;
        self.append("summary.json", &(summary + "\n"))?;
        let persist = |temporary: NamedTempFile| {
            temporary.as_file().sync_all()?;
            temporary.persist_noclobber(&self.file)?;
            crate::atomic_file::flush_rename(&self.file)
        };
        let persisted = self.builder.into_inner().and_then(GzEncoder::finish).and_then(persist);
        persisted.map_err(|error| unwritable(&self.file, &error))?;
        Ok(self.summary)
    }
}
