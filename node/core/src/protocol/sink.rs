//! The output of the JSON encoders. Unlike `io::Write`, a sink has no errors and no short writes, so an encoder cannot overlook either.

use std::io;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Serialize;

/// Input bytes that are encoded as base64 at a time. A multiple of 3, so that only the last block is padded.
const BASE64_BLOCK_BYTES: usize = 3 << 10;

pub(crate) trait Sink {
    /// Appends all of `bytes`.
    fn put(&mut self, bytes: &[u8]);

    /// Appends `bytes` as padded base64.
    fn put_base64(&mut self, bytes: &[u8]) {
        let mut text = String::new();
        for block in bytes.chunks(BASE64_BLOCK_BYTES) {
            text.clear();
            STANDARD.encode_string(block, &mut text);
            self.put(text.as_bytes());
        }
    }

    /// Appends a value as JSON.
    ///
    /// # Panics
    /// If the type has no JSON form, such as a map whose keys are not strings.
    fn put_json(&mut self, value: &(impl Serialize + ?Sized))
    where
        Self: Sized,
    {
        serde_json::to_writer(SinkWriter(self), value).expect("the type has a JSON form, and a sink cannot fail");
    }
}

impl Sink for Vec<u8> {
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

impl<S: Sink + ?Sized> Sink for &mut S {
    fn put(&mut self, bytes: &[u8]) {
        (**self).put(bytes);
    }

    fn put_base64(&mut self, bytes: &[u8]) {
        (**self).put_base64(bytes);
    }
}

/// A sink that only counts bytes.
pub(crate) struct ByteCounter(u64);

impl ByteCounter {
    /// The number of bytes that `write` produces.
    pub(crate) fn count(write: impl FnOnce(&mut ByteCounter)) -> u64 {
        let mut length = ByteCounter(0);
        write(&mut length);
        length.0
    }
}

impl Sink for ByteCounter {
    fn put(&mut self, bytes: &[u8]) {
        self.0 += bytes.len() as u64;
    }

    fn put_base64(&mut self, bytes: &[u8]) {
        self.0 += bytes.len().div_ceil(3) as u64 * 4;
    }
}

struct SinkWriter<'s, S>(&'s mut S);

impl<S: Sink> io::Write for SinkWriter<'_, S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.put(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_is_complete_and_counted_across_blocks() {
        for length in (0..3).flat_map(|blocks| (blocks * BASE64_BLOCK_BYTES).saturating_sub(3)..blocks * BASE64_BLOCK_BYTES + 4) {
            let bytes: Vec<u8> = (0..length).map(|index| (index % 251) as u8).collect();
            let mut text = Vec::new();
            text.put_base64(&bytes);
            assert_eq!(STANDARD.decode(&text).unwrap(), bytes);
            assert_eq!(ByteCounter::count(|counter| counter.put_base64(&bytes)), text.len() as u64);
        }
    }
}
