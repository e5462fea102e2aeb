//! libFuzzer entry point for the parser that `KVFLEET_PARSER` names. An input fails if the parser panics, times
//! out, or allocates too much memory for the size of the input.
#![no_main]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// A parser may allocate a fixed amount plus an amount per input byte. LZ4 expands one byte to 255, and 10 bytes of a JSON operation decode
/// to about 400.
const BASE_MEMORY_LIMIT: usize = 2 << 20;
const MEMORY_PER_INPUT_BYTE: usize = 512;
/// A frame's buffer is allocated from its declared length, which is trusted because the sender is a cluster member.
const MAX_FRAME_BYTES: usize = 32 << 20;

type Parser = fn(&[u8]);

fn parsers() -> impl Iterator<Item = (&'static str, Parser)> {
    kvfleet_node_core::fuzzing::parsers().chain([("redis", kvfleet_redis::fuzzing::commands as Parser)])
}

fn select_parser() -> (Parser, usize) {
    let requested = std::env::var("KVFLEET_PARSER").unwrap_or_default();
    let Some((name, parse)) = parsers().find(|(name, _)| *name == requested) else {
        let names: Vec<_> = parsers().map(|(name, _)| name).collect();
        eprintln!("KVFLEET_PARSER is `{requested}`: name one of {}", names.join(", "));
        std::process::exit(2);
    };
    (
        parse,
        if name == "frame" {
            BASE_MEMORY_LIMIT + MAX_FRAME_BYTES
        } else {
            BASE_MEMORY_LIMIT
        },
    )
}

fuzz_target!(|bytes: &[u8]| {
    static SELECTED: OnceLock<(Parser, usize)> = OnceLock::new();
    let (parse, limit) = SELECTED.get_or_init(select_parser);
    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    parse(bytes);
    let used = ALLOCATOR.peak_usage().saturating_sub(before);
    assert!(
        used <= limit + MEMORY_PER_INPUT_BYTE * bytes.len(),
        "an input of {} bytes allocated {used} bytes",
        bytes.len()
    );
});
