//! Gives one parser of `kvfleet_node::fuzzing` bytes, and more like those that have reached new code. In: its name in `KVFLEET_PARSER`; files and
//! options of libFuzzer. Out: the bytes at which it panics, takes too long, or takes too much memory for what it was given.
#![no_main]

use std::sync::OnceLock;

use kvfleet_node::fuzzing::parsers;
use libfuzzer_sys::fuzz_target;
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// Memory that a parser may take whatever it is given, and for each byte of that. LZ4 makes 255 bytes of one, an operation in JSON some 400 of
/// ten.
const BASE_MEMORY_LIMIT: usize = 2 << 20;
const MEMORY_PER_INPUT_BYTE: usize = 512;
/// A frame says how long it is, and has a place made for it: it comes from a member of the cluster.
const MAX_FRAME_BYTES: usize = 32 << 20;

type Parser = fn(&[u8]);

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
        "{} bytes took {used} of memory",
        bytes.len()
    );
});
