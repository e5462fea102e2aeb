//! What a compressed body stands for. In: its bytes, as they arrive. Out: the decoded ones, in pieces of a bounded size, made only when they are
//! asked for: so a few bytes that stand for gigabytes cost no more than one piece at a time. Absent: how long a body may be (`body`).

use bytes::{Buf, Bytes};
use flate2::{Decompress, FlushDecompress, Status};
use kvfleet_api::Code;
use zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, get_error_name};

use super::{coding::Coding, refuse};
use crate::protocol::problem::Failure;

/// The most bytes that are made at a time.
pub(in crate::http) const PIECE: usize = 64 << 10;

/// What a gzip decoder needs: its window of 32 KiB, tables, and the piece that is being made.
const GZIP_BYTES: u64 = 128 << 10;

/// What a zstd decoder needs beside its window: tables, one block of 128 KiB, coming and going, and the piece that is being made.
const ZSTD_BYTES: u64 = 512 << 10;

/// The largest window of zstd, as a power of two: 8 MiB, which RFC 9659 sets for HTTP.
const ZSTD_WINDOW: u32 = 23;

/// How many gzip streams a body may consist of, one after the other: tools that compress in blocks of 64 KiB need 128 for 8 MiB. Each costs
/// a new window, however short it is.
const MOST_STREAMS: u32 = 1_000;

/// A body that is being decoded.
pub(in crate::http) struct Decoder {
    engine: Engine,
    /// Streams that have begun.
    streams: u32,
    /// The last of them has not ended.
    open: bool,
    /// The last piece was full, so there may be more without more input.
    full: bool,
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
                    .set_parameter(DParameter::WindowLogMax(ZSTD_WINDOW))
                    .map_err(|code| Failure::new(Code::Internal, get_error_name(code)))?;
                Engine::Zstd(context)
            }
        };
        Ok(Decoder {
            engine,
            streams: 0,
            open: false,
            full: false,
        })
    }

    /// The next piece, from the front of `input`; none when it needs more input.
    pub(in crate::http) fn next(&mut self, input: &mut Bytes) -> Result<Option<Bytes>, Failure> {
        let mut piece = Vec::with_capacity(PIECE);
        while piece.len() < PIECE && (self.full || !input.is_empty()) {
            let (left, before) = (input.len(), piece.len());
            self.step(input, &mut piece)?;
            self.full = piece.len() >= PIECE;
            if input.len() == left && piece.len() == before && !input.is_empty() {
                return Err(self.broken("it does not go on"));
            }
        }
        if piece.is_empty() {
            return Ok(None);
        }
        // It may be all of a value, and be kept for long.
        piece.shrink_to_fit();
        Ok(Some(piece.into()))
    }

    /// At the end of the input: whether that was the end of the body, too.
    pub(in crate::http) fn finish(&self) -> Result<(), Failure> {
        if self.open || self.streams == 0 {
            return Err(self.broken("it ends too early"));
        }
        Ok(())
    }

    fn step(&mut self, input: &mut Bytes, piece: &mut Vec<u8>) -> Result<(), Failure> {
        let begins = !self.open && !input.is_empty();
        if begins {
            self.streams += 1;
            self.open = true;
        }
        let outcome = match &mut self.engine {
            Engine::Gzip(_) if begins && self.streams > MOST_STREAMS => Err("it consists of too many streams".to_owned()),
            Engine::Gzip(stream) => {
                if begins && self.streams > 1 {
                    *stream = gzip();
                }
                let taken = stream.total_in();
                let status = stream.decompress_vec(input, piece, FlushDecompress::None);
                input.advance(usize::try_from(stream.total_in() - taken).unwrap_or(usize::MAX).min(input.len()));
                status.map(|status| status == Status::StreamEnd).map_err(|error| error.to_string())
            }
            Engine::Zstd(context) => {
                let filled = piece.len();
                let mut from = InBuffer::around(input);
                let hint = context.decompress_stream(&mut OutBuffer::around_pos(piece, filled), &mut from);
                let taken = from.pos();
                input.advance(taken);
                hint.map(|hint| hint == 0).map_err(|code| get_error_name(code).to_owned())
            }
        };
        match outcome {
            Ok(ended) => {
                self.open &= !ended;
                Ok(())
            }
            Err(why) => Err(self.broken(&why)),
        }
    }

    fn broken(&self, why: &str) -> Failure {
        let coding = match self.engine {
            Engine::Gzip(_) => Coding::Gzip,
            Engine::Zstd(_) => Coding::Zstd,
        };
        coding.broken(why)
    }
}

impl Coding {
    /// What a decoder takes of the memory beside a body of which so much is decoded. A zstd window is as large as its sender says, but only
    /// what has been written to it is really there.
    pub(super) fn memory(self, decoded: u64) -> u64 {
        match self {
            Coding::Gzip => GZIP_BYTES,
            Coding::Zstd => ZSTD_BYTES + decoded.min(1 << ZSTD_WINDOW),
        }
    }

    /// A body that is not what it says.
    pub(super) fn broken(self, why: &str) -> Failure {
        let detail = format!(
            "the body is no whole {}: {why}; compress it again, or send it as it is, without this header",
            self.name()
        );
        refuse::pointed(Code::InvalidBody, "Content-Encoding", detail)
    }
}

fn gzip() -> Decompress {
    Decompress::new_gzip(15)
}
