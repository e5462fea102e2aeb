//! Every parser of bytes that others wrote, as a function of any bytes.
//!
//! In: bytes. Out: nothing; a parser that panics, or breaks one of the promises that stand beside it, ends the call with a panic. `fuzz/` looks
//! for such bytes; what it has found lies in `fuzz/seeds`, a folder for each parser, and is tried here too. Absent: all of this from the
//! program. It is there for tests and under `--cfg fuzzing` alone.

use std::sync::OnceLock;

use kvfleet_api::token::{Claims, JoinClaims};
use kvfleet_identity::{KeySet, Signer};
use kvfleet_units::{duration, quantity};
use serde_json::value::RawValue;

use crate::{changefeed, config, http, log, peer, raft, standalone, state};

/// Those that belong to no layer alone.
const SHARED_PARSERS: &[(&str, fn(&[u8]))] = &[("tenants", tenants), ("units", units), ("token", token)];

/// All of them, by name.
pub fn parsers() -> impl Iterator<Item = (&'static str, fn(&[u8]))> {
    let layers = [
        http::fuzzing::PARSERS,
        peer::fuzzing::PARSERS,
        log::fuzzing::PARSERS,
        state::fuzzing::PARSERS,
        raft::fuzzing::PARSERS,
        changefeed::fuzzing::PARSERS,
        config::fuzzing::PARSERS,
        SHARED_PARSERS,
    ];
    layers.into_iter().flatten().copied()
}

/// The file of `--tenants`.
fn tenants(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        let _ = standalone::tenants::parse(text);
    }
}

/// Durations and quantities, in requests, settings and custom resources.
fn units(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Ok(millis) = duration::milliseconds(text) {
        assert_eq!(duration::milliseconds(&format!("{millis}ms")), Ok(millis));
    }
    if let Ok(bytes) = quantity::parse(text) {
        assert_eq!(quantity::parse(&quantity::format(bytes)), Ok(bytes));
    }
}

/// A token as a stranger makes it, the claims of one that is well signed, and a set of keys.
fn token(bytes: &[u8]) {
    static KEY: OnceLock<(Signer, KeySet)> = OnceLock::new();
    let (signer, keys) = KEY.get_or_init(|| {
        let signer = Signer::from_pem(&Signer::generate().unwrap()).unwrap();
        let published = serde_json::to_vec(&signer.published()).unwrap();
        (signer, KeySet::from_json(&published).unwrap())
    });
    let _ = KeySet::from_json(bytes);
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    assert!(keys.verify::<Claims>(text).is_err(), "a token that was never signed");
    if let Ok(claims) = serde_json::from_str::<&RawValue>(text) {
        let token = signer.sign(&claims);
        let expected = serde_json::from_str::<Claims>(text).ok();
        assert_eq!(keys.verify::<Claims>(&token).ok(), expected);
        let _ = keys.verify::<JoinClaims>(&token);
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    #[test]
    fn every_parser_handles_its_seed_corpus() {
        let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz/seeds");
        let mut folders = fs::read_dir(&seeds).unwrap().count();
        for (name, parse) in parsers() {
            let files: Vec<_> = fs::read_dir(seeds.join(name))
                .unwrap_or_else(|_| panic!("no seeds for {name}"))
                .collect();
            assert!(!files.is_empty(), "no seeds for {name}");
            for file in files {
                let path = file.unwrap().path();
                println!("{}", path.display());
                parse(&fs::read(&path).unwrap());
            }
            folders -= 1;
        }
        assert_eq!(folders, 0, "folders of fuzz/seeds that are no parser's");
    }
}
