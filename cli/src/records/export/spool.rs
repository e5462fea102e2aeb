//! Holds the parts of a large collection in a temporary file until its last line arrives. A resumed export starts the collection again,
//! or no longer has it, and a pipe cannot take lines back.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Seek, Write},
};

use super::destination::Destination;
use crate::{
    atomic_file::directory_of,
    error::{Error, Result},
};

#[derive(Default)]
pub struct PartSpool(Option<File>);

fn failed(error: impl std::fmt::Display) -> Error {
    Error::other(format!(
        "cannot keep a large collection in a temporary file: {error}; check the directory of -f, or else TMPDIR"
    ))
}

fn create(destination: &Destination) -> io::Result<File> {
    match destination {
        Destination::File { path, .. } => tempfile::tempfile_in(directory_of(path)),
        Destination::Stdout(_) | Destination::Stream(..) => tempfile::tempfile(),
    }
}

impl PartSpool {
    pub fn push(&mut self, line: &[u8], destination: &Destination) -> Result<()> {
        let file = self.0.take().map_or_else(|| create(destination), Ok).map_err(failed)?;
        self.0.insert(file).write_all(line).map_err(failed)
    }

    /// Removes all lines, and passes each to `write`.
    pub fn drain(&mut self, mut write: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let Some(mut file) = self.0.take() else { return Ok(()) };
        file.rewind().map_err(failed)?;
        let mut lines = BufReader::with_capacity(64 << 10, file);
        let mut line = Vec::new();
        while lines.read_until(b'\n', &mut line).map_err(failed)? > 0 {
            write(&line)?;
            line.clear();
        }
        Ok(())
    }
}
