//! Incremental decompression of request bodies. Output is produced on demand in bounded chunks, so a decompression bomb costs only one
//! chunk at a time. `body` limits the total length.

use bytes::{Buf, Bytes};
use flate2::{Decompress, FlushDecompress, Status};
use kvfleet_api::Code;
use zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, get_error_name};

use super::{coding::Coding, reject};
use crate::protocol::problem::Failure;

/// Maximum size of a decoded chunk.
pub(in crate::http) const CHUNK_BYTES: usize = 64 << 10;

/// Memory of a gzip decoder: its 32 KiB window, tables, and the output chunk.
const GZIP_BYTES: u64 = 128 << 10;

/// Memory of a zstd decoder besides its window: tables, a 128 KiB block each for input and output, and the output chunk.
const ZSTD_BYTES: u64 = 512 << 10;

/// The largest zstd window as a power of two: 8 MiB, the limit that RFC 9659 sets for HTTP.
const ZSTD_WINDOW_LOG: u32 = 23;

/// Limit on concatenated gzip streams, each of which costs a new window. Tools that compress in 64 KiB blocks need 128 for 8 MiB.
const MAX_STREAMS: u32 = 1_000;

pub(in crate::http) struct Decoder {
    engine: Engine,
    /// Number of streams started.
    streams: u32,
    /// The last stream has not ended.
    in_stream: bool,
    /// The last chunk was full, so more output may be available without more input.
    has_more: bool,
}

enum Engine {
    Gzip(Decompress),
    Zstd(DCtx<'static>),
}

impl Decoder {
    pub(in crate::http) fn new(coding: Coding) -> Result<Self, Failure> {
        let engine = match coding {
            Coding::Gzip => Engine::Gzip(gzip()),
            Coding::Zstd => {
                let no_memory = || Failure::new(Code::Overloaded, "the member has no memory to decode the body; try again");
                let mut context = DCtx::try_create().ok_or_else(no_memory)?;
                context
                    .set_parameter(DParameter::WindowLogMax(ZSTD_WINDOW_LOG))
                    .map_err(|code| Failure::new(Code::Internal, get_error_name(code)))?;
                Engine::Zstd(context)
            }
        };
        Ok(Decoder {
            engine,
            streams: 0,
            in_stream: false,
            has_more: false,
        })
    }

    /// Decodes the next chunk from the front of `input`. Returns `None` if it needs more input.
    pub(in crate::http) fn next(&mut self, input: &mut Bytes) -> Result<Option<Bytes>, Failure> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        while chunk.len() < CHUNK_BYTES && (self.has_more || !input.is_empty()) {
            let input_len = input.len();
            let before = chunk.len();
            self.step(input, &mut chunk)?;
            self.has_more = chunk.len() >= CHUNK_BYTES;
            if input.len() == input_len && chunk.len() == before && !input.is_empty() {
                return Err(self.malformed("the decoder makes no progress"));
            }
        }
        if chunk.is_empty() {
            return Ok(None);
        }
        // The chunk may be a whole value, which is kept for a long time.
        chunk.shrink_to_fit();
        Ok(Some(chunk.into()))
    }

    /// Returns the resident part of the zstd window after `decoded` bytes of output, or 0 for gzip.
    pub(super) fn window_bytes(&self, decoded: u64) -> u64 {
        match &self.engine {
            Engine::Gzip(_) => 0,
            Engine::Zstd(context) => decoded.min(context.sizeof() as u64).min(1 << ZSTD_WINDOW_LOG),
        }
    }

    /// Checks at the end of the input that the last stream is complete.
    pub(in crate::http) fn finish(&self) -> Result<(), Failure> {
        if self.in_stream || self.streams == 0 {
            return Err(self.malformed("it is truncated"));
        }
        Ok(())
    }

    fn step(&mut self, input: &mut Bytes, chunk: &mut Vec<u8>) -> Result<(), Failure> {
        let starts_stream = !self.in_stream && !input.is_empty();
        if starts_stream {
            self.streams += 1;
            self.in_stream = true;
        }
        let outcome = match &mut self.engine {
            Engine::Gzip(_) if starts_stream && self.streams > MAX_STREAMS => Err("it has too many streams".to_owned()),
            Engine::Gzip(stream) => {
                if starts_stream && self.streams > 1 {
                    *stream = gzip();
                }
                let consumed = stream.total_in();
                let status = stream.decompress_vec(input, chunk, FlushDecompress::None);
                input.advance(usize::try_from(stream.total_in() - consumed).unwrap_or(usize::MAX).min(input.len()));
                status.map(|status| status == Status::StreamEnd).map_err(|error| error.to_string())
            }
            Engine::Zstd(context) => {
                let filled = chunk.len();
                let mut source = InBuffer::around(input);
                let hint = context.decompress_stream(&mut OutBuffer::around_pos(chunk, filled), &mut source);
                let consumed = source.pos();
                input.advance(consumed);
                hint.map(|hint| hint == 0).map_err(|code| get_error_name(code).to_owned())
            }
        };
        match outcome {
            Ok(ended) => {
                self.in_stream &= !ended;
                Ok(())
            }
            Err(reason) => Err(self.malformed(&reason)),
        }
    }

    fn malformed(&self, reason: &str) -> Failure {
        let coding = match self.engine {
            Engine::Gzip(_) => Coding::Gzip,
            Engine::Zstd(_) => Coding::Zstd,
        };
        coding.malformed(reason)
    }
}

impl Coding {
    /// Memory of a decoder that has produced `decoded` bytes. The sender chooses the size of a zstd window, but only the part that has been
    /// written is resident.
    pub(super) fn decoder_bytes(self, decoded: u64) -> u64 {
        match self {
            Coding::Gzip => GZIP_BYTES,
            Coding::Zstd => ZSTD_BYTES + decoded.min(1 << ZSTD_WINDOW_LOG),
        }
    }

    /// The failure for a body that is not valid in this coding.
    pub(super) fn malformed(self, reason: &str) -> Failure {
        let detail = format!(
            "the body is not valid {}: {reason}; compress it again, or send it uncompressed and without this header",
            self.name()
        );
        reject::field(Code::InvalidBody, "Content-Encoding", detail)
    }
}

fn gzip() -> Decompress {
    Decompress::new_gzip(15)
}
