//! The encoding of a part: lines between a header and a trailer, compressed with zstd and optionally encrypted with age.

use std::io::{self, BufRead, BufReader, Cursor, Read, Write};

use bytes::Bytes;
use kvfleet_api::backup::MAX_LINE_BYTES;
use serde::{Deserialize, Serialize};

use super::{
    keys::{Identities, Recipients},
    names,
};
use crate::error::{Error, Reason, Result};

/// The format of parts and manifests. A reader rejects a higher one, and ignores fields that it does not know.
pub(super) const FORMAT: u32 = 1;
/// The fastest regular level, because the agent may share its cores with the members.
const COMPRESSION_LEVEL: i32 = 1;
const TRAILER_PREFIX: &[u8] = b"{\"lines\":";

#[derive(Serialize, Deserialize)]
struct Header {
    format: u32,
    name: String,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Trailer {
    lines: u64,
    last: bool,
}

/// A part to read, and what is known about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartRef {
    pub name: String,
    /// Whether it ends its increment or full copy.
    pub last: bool,
    /// For a full copy, the SHA-256 and the name of the manifest that states it.
    pub checksum: Option<(String, String)>,
}

impl PartRef {
    /// Verifies the content without a key. An encrypted part needs a checksum. Blocks.
    pub fn verify(self, content: Bytes) -> Result<()> {
        if self.checksum.is_some() {
            return self.verify_checksum(&content);
        }
        let mut decoder = PartDecoder::new(self, content, &Identities::default())?;
        let mut line = Vec::new();
        while decoder.next_line(&mut line)? {}
        Ok(())
    }

    fn verify_checksum(&self, content: &[u8]) -> Result<()> {
        match &self.checksum {
            Some((expected, manifest)) if *expected != sha256(content) => Err(Error::damaged(
                &self.name,
                format_args!("does not match the checksum in its manifest {manifest}"),
            )),
            _ => Ok(()),
        }
    }
}

pub fn sha256(content: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, content);
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn check_format(name: &str, format: u32) -> Result<()> {
    if format == FORMAT {
        return Ok(());
    }
    let message = format!("the object {name} has format {format}, and this version reads format {FORMAT}; use a newer kvbackup");
    Err(Error::new(Reason::Damaged, message).about(name))
}

pub(super) struct PartEncoder {
    compressor: zstd::Encoder<'static, Vec<u8>>,
    lines: u64,
}

impl PartEncoder {
    pub(super) fn new(name: &str) -> io::Result<Self> {
        let mut compressor = zstd::Encoder::new(Vec::new(), COMPRESSION_LEVEL)?;
        compressor.include_checksum(true)?;
        let name = names::stem(name).to_owned();
        write_line(&mut compressor, &Header { format: FORMAT, name })?;
        Ok(PartEncoder { compressor, lines: 0 })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.lines += memchr::memchr_iter(b'\n', bytes).count() as u64;
        self.compressor.write_all(bytes)
    }

    /// Returns the compressed size so far.
    pub(super) fn len(&self) -> usize {
        self.compressor.get_ref().len()
    }

    pub(super) fn finish(mut self, last: bool, recipients: &Recipients) -> io::Result<Vec<u8>> {
        write_line(&mut self.compressor, &Trailer { lines: self.lines, last })?;
        let compressed = self.compressor.finish()?;
        if recipients.is_empty() {
            return Ok(compressed);
        }
        let encryptor = recipients.encryptor().map_err(io::Error::other)?;
        let mut output = encryptor.wrap_output(Vec::with_capacity(compressed.len() + compressed.len() / 1_000 + 1_024))?;
        output.write_all(&compressed)?;
        output.finish()
    }
}

fn write_line(output: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    output.write_all(&serde_json::to_vec(value)?)?;
    output.write_all(b"\n")
}

pub(super) struct PartDecoder {
    pub(super) part: PartRef,
    input: Box<dyn BufRead + Send>,
    lines: u64,
}

impl PartDecoder {
    pub(super) fn new(part: PartRef, content: Bytes, identities: &Identities) -> Result<Self> {
        let name = part.name.as_str();
        part.verify_checksum(&content)?;
        let compressed = if names::is_encrypted(name) {
            decrypt(name, &content, identities)?
        } else {
            content
        };
        let decompressor = zstd::Decoder::with_buffer(Cursor::new(compressed)).map_err(|error| unreadable(name, &error))?;
        let input = Box::new(BufReader::with_capacity(64 << 10, decompressor));
        let mut decoder = PartDecoder { part, input, lines: 0 };
        let mut line = Vec::new();
        decoder.read_line(&mut line)?;
        let name = decoder.part.name.as_str();
        let header: Header = serde_json::from_slice(&line).map_err(|_| Error::damaged(name, "has no header"))?;
        check_format(name, header.format)?;
        if header.name != names::stem(name) {
            return Err(Error::damaged(name, format_args!("was written as {:?}", header.name)));
        }
        Ok(decoder)
    }

    /// Reads the next line, without its line break. Returns `false` after the trailer, once the whole part is verified.
    pub(super) fn next_line(&mut self, line: &mut Vec<u8>) -> Result<bool> {
        self.read_line(line)?;
        if !line.starts_with(TRAILER_PREFIX) {
            self.lines += 1;
            return Ok(true);
        }
        let name = &self.part.name;
        let lines = self.lines;
        let last = self.part.last;
        // Reading to the end verifies the zstd checksum.
        let has_more = !self.input.fill_buf().map_err(|error| unreadable(name, &error))?.is_empty();
        if has_more || serde_json::from_slice(line).ok() != Some(Trailer { lines, last }) {
            return Err(Error::damaged(name, "does not match its last line"));
        }
        Ok(false)
    }

    fn read_line(&mut self, line: &mut Vec<u8>) -> Result<()> {
        line.clear();
        let mut bounded = (&mut self.input).take(MAX_LINE_BYTES as u64 + 1);
        bounded
            .read_until(b'\n', line)
            .map_err(|error| unreadable(&self.part.name, &error))?;
        match line.pop() {
            Some(b'\n') => Ok(()),
            _ => Err(Error::damaged(&self.part.name, "is truncated")),
        }
    }
}

fn unreadable(name: &str, error: &dyn std::fmt::Display) -> Error {
    Error::damaged(name, format_args!("is corrupt ({error})"))
}

fn decrypt(name: &str, content: &[u8], identities: &Identities) -> Result<Bytes> {
    let wrong_key = |problem: &str| {
        let remedy = "give the age identity of one of its recipients (--identity, or identitySecret)";
        Error::new(Reason::WrongKey, format!("the object {name} {problem}; {remedy}")).about(name)
    };
    if identities.is_empty() {
        return Err(wrong_key("is encrypted"));
    }
    let decryptor = age::Decryptor::new_buffered(content).map_err(|error| unreadable(name, &error))?;
    let mut reader = decryptor.decrypt(identities.iter()).map_err(|error| match error {
        // A corrupt recipient stanza cannot be told from another key's.
        age::DecryptError::NoMatchingKeys => wrong_key("is encrypted for other keys"),
        other => unreadable(name, &other),
    })?;
    let mut plain = Vec::with_capacity(content.len());
    reader.read_to_end(&mut plain).map_err(|error| unreadable(name, &error))?;
    Ok(plain.into())
}
