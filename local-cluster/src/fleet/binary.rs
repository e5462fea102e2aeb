//! Which `kvnode` a member runs, and with which flags of its own.

use std::path::PathBuf;

use anyhow::{Context, Result};

/// A `kvnode`, and what it is told beside what every member is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binary {
    /// The file.
    pub path: PathBuf,
    /// More arguments for it.
    pub arguments: Vec<String>,
}

impl Binary {
    /// The `kvnode` under test: `KVNODE_BIN`, or what cargo built beside this test.
    ///
    /// # Errors
    /// When it is not there.
    pub fn under_test() -> Result<Self> {
        if let Some(configured) = std::env::var_os("KVNODE_BIN") {
            return Self::from_path(&PathBuf::from(configured)).context("KVNODE_BIN");
        }
        let exe = std::env::current_exe()?;
        let mut candidates = exe.ancestors().skip(1).take(2).map(|directory| directory.join("kvnode"));
        let path = candidates
            .find(|path| path.is_file())
            .context("kvnode is not built: run `cargo build -p kvfleet-node --bin kvnode`, or name it with KVNODE_BIN")?;
        Self::from_path(&path)
    }

    /// The `kvnode` of this file.
    ///
    /// # Errors
    /// When there is none.
    pub fn from_path(path: &std::path::Path) -> Result<Self> {
        anyhow::ensure!(path.is_file(), "{} is no file", path.display());
        Ok(Binary {
            path: path.canonicalize()?,
            arguments: Vec::new(),
        })
    }

    /// The same with more arguments.
    #[must_use]
    pub fn with_args<S: AsRef<str>>(mut self, arguments: impl IntoIterator<Item = S>) -> Self {
        let extra = arguments.into_iter().map(|argument| argument.as_ref().to_owned());
        self.arguments.extend(extra);
        self
    }
}
