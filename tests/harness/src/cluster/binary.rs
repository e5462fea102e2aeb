//! Locates the `kvnode` binary that a member runs.

use std::path::PathBuf;

use anyhow::{Context, Result};

/// A `kvnode` binary, with arguments in addition to those that all members get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binary {
    pub path: PathBuf,
    pub arguments: Vec<String>,
}

impl Binary {
    /// Returns the `kvnode` under test: `KVNODE_BIN`, or the one that cargo built with this test.
    pub fn under_test() -> Result<Self> {
        if let Some(configured) = std::env::var_os("KVNODE_BIN") {
            return Self::from_path(&PathBuf::from(configured)).context("KVNODE_BIN");
        }
        let exe = std::env::current_exe()?;
        let mut candidates = exe.ancestors().skip(1).take(2).map(|directory| directory.join("kvnode"));
        let path = candidates
            .find(|path| path.is_file())
            .context("kvnode is not built: run `cargo build -p kvfleet-node --bin kvnode`, or set KVNODE_BIN")?;
        Self::from_path(&path)
    }

    /// Returns the binary at `path`, which must exist.
    pub fn from_path(path: &std::path::Path) -> Result<Self> {
        anyhow::ensure!(path.is_file(), "{} is not a file", path.display());
        Ok(Binary {
            path: path.canonicalize()?,
            arguments: Vec::new(),
        })
    }

    /// Appends arguments.
    #[must_use]
    pub fn with_args<S: AsRef<str>>(mut self, arguments: impl IntoIterator<Item = S>) -> Self {
        let extra = arguments.into_iter().map(|argument| argument.as_ref().to_owned());
        self.arguments.extend(extra);
        self
    }
}
