//! What a compressed body stands for. In: its bytes, as they arrive. Out: the decoded ones, in pieces of a bounded size, made only when they are
//! asked for: so a few bytes that stand for gigabytes cost no more than one piece at a time. Absent: how long a body may be (`body`).

use bytes::{Buf, Bytes};
use flate2::{Decompress, FlushDecompress, Status};
use kvfleet_api::Code;
use zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, get_error_name};

use super::{coding::Coding, reject};
use crate::protocol::problem::Failure;

/// The most bytes that are made at a time.
pub(in crate::http) const CHUNK_BYTES: usize = 64 << 10;

/// What a gzip decoder needs: its window of 32 KiB, tables, and the piece that is being made.
const GZIP_BYTES: u64 = 128 << 10;

/// What a zstd decoder needs beside its window: tables, one block of 128 KiB, coming and going, and the piece that is being made.
const ZSTD_BYTES: u64 = 512 << 10;

/// The largest window of zstd, as a power of two: 8 MiB, which RFC 9659 sets for HTTP.
const ZSTD_WINDOW_LOG: u32 = 23;

/// How many gzip streams a body may consist of, one after the other: tools that compress in blocks of 64 KiB need 128 for 8 MiB. Each costs
/// a new window, however short it is.
const MAX_STREAMS: u32 = 1_000;

/// A body that is being decoded.
pub(in crate::http) struct Decoder {
    engine: Engine,
    /// Streams that have begun.
    streams: u32,
    /// The last of them has not ended.
    in_stream: bool,
    /// The last piece was full, so there may be more without more input.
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

    /// The next piece, from the front of `input`; none when it needs more input.
    pub(in crate::http) fn next(&mut self, input: &mut Bytes) -> Result<Option<Bytes>, Failure> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        while chunk.len() < CHUNK_BYTES && (self.has_more || !input.is_empty()) {
            let (input_len, before) = (input.len(), chunk.len());
            self.step(input, &mut chunk)?;
            self.has_more = chunk.len() >= CHUNK_BYTES;
            if input.len() == input_len && chunk.len() == before && !input.is_empty() {
                return Err(self.malformed("it does not go on"));
            }
        }
        if chunk.is_empty() {
            return Ok(None);
        }
        // It may be all of a value, and be kept for long.
        chunk.shrink_to_fit();
        Ok(Some(chunk.into()))
    }

    /// At the end of the input: whether that was the end of the body, too.
    pub(in crate::http) fn finish(&self) -> Result<(), Failure> {
        if self.in_stream || self.streams == 0 {
            return Err(self.malformed("it ends too early"));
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
            Engine::Gzip(_) if starts_stream && self.streams > MAX_STREAMS => Err("it consists of too many streams".to_owned()),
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
    /// What a decoder takes of the memory beside a body of which so much is decoded. A zstd window is as large as its sender says, but only
    /// what has been written to it is really there.
    pub(super) fn decoder_bytes(self, decoded: u64) -> u64 {
        match self {
            Coding::Gzip => GZIP_BYTES,
            Coding::Zstd => ZSTD_BYTES + decoded.min(1 << ZSTD_WINDOW_LOG),
        }
    }

    /// A body that is not what it says.
    pub(super) fn malformed(self, reason: &str) -> Failure {
        let detail = format!(
            "the body is no whole {}: {reason}; compress it again, or send it as it is, without this header",
            self.name()
        );
        reject::field(Code::InvalidBody, "Content-Encoding", detail)
    }
}

fn gzip() -> Decompress {
    Decompress::new_gzip(15)
}
