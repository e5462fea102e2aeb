//! The fuzz target of the request parser. Compiled only for tests and under `--cfg fuzzing`.

use crate::{command, escape, request};

/// Parses the input as Redis commands. The result must not depend on how the input is split, and commands and keys must round-trip.
pub fn commands(bytes: &[u8]) {
    const MAX_BYTES: usize = 1024;
    let parse = |input: &[u8], chunk_bytes| {
        let mut parser = request::Parser::default();
        let mut buffer = bytes::BytesMut::new();
        let mut results = Vec::new();
        for chunk in input.chunks(chunk_bytes) {
            buffer.extend_from_slice(chunk);
            while let Some(result) = parser.next(&mut buffer, MAX_BYTES).transpose() {
                results.push(result);
                if results.last().is_some_and(Result::is_err) {
                    return results;
                }
            }
            assert!(parser.pending_bytes() <= MAX_BYTES && buffer.len() <= MAX_BYTES);
        }
        results
    };
    let results = parse(bytes, usize::MAX);
    assert_eq!(parse(bytes, 1), results);
    for words in results.into_iter().flatten() {
        let (_, arguments) = words.split_first().expect("a command is never empty");
        if let Some(blocking) = command::lookup(&words).ok().and_then(|found| found.blocking(arguments)) {
            assert!(!blocking.keys.is_empty());
        }
        for key in arguments.iter().filter(|key| !key.is_empty()) {
            assert_eq!(escape::redis_key(&escape::record_key(0, key)), Some((0, key.clone())));
        }
        let mut encoded = Vec::new();
        request::encode(&words, &mut encoded);
        assert_eq!(parse(&encoded, usize::MAX), [Ok(words)]);
    }
}

#[test]
fn parser_handles_its_seed_corpus() {
    let seeds = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fuzz/seeds/redis")).unwrap();
    let inputs: Vec<_> = seeds.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
    assert!(!inputs.is_empty());
    inputs.iter().for_each(|input| commands(input));
}
