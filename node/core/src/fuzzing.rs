//! Fuzz targets for all parsers of untrusted input. Compiled only for tests and under `--cfg fuzzing`.
//!
//! A target panics if its parser panics or violates a property that the target asserts. `tests/fuzz/` searches for such inputs. The corpus in
//! `tests/fuzz/seeds` has one folder per target, and is replayed by the test below.

use std::sync::OnceLock;

use kvfleet_api::token::{Claims, JoinClaims};
use kvfleet_identity::{KeySet, Signer};
use kvfleet_units::{duration, quantity};
use serde_json::value::RawValue;

use crate::{admin, auth, changefeed, config, http, log, peer, raft, standalone, state};

/// Targets that belong to no single layer.
const SHARED_PARSERS: &[(&str, fn(&[u8]))] = &[("tenants", tenants), ("units", units), ("token", token)];

/// Returns all fuzz targets with their names.
pub fn parsers() -> impl Iterator<Item = (&'static str, fn(&[u8]))> {
    let layers = [
        http::fuzzing::PARSERS,
        http::account_fuzzing::PARSERS,
        admin::fuzzing::PARSERS,
        auth::fuzzing::PARSERS,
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

/// Parses the input as a `--tenants` file.
fn tenants(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        let _ = standalone::tenants::parse(text, &Default::default(), &|file| Ok(file.as_os_str().as_encoded_bytes().to_vec()));
    }
}

/// Checks that durations and quantities round-trip. Requests, settings and custom resources use them.
fn units(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Ok(millis) = duration::milliseconds(text) {
        assert_eq!(duration::milliseconds(&format!("{millis}ms")), Ok(millis));
    }
    if let Ok(bytes) = quantity::parse(text) {
        assert_eq!(quantity::parse(&quantity::format(bytes)), Ok(bytes));
    }
}

/// Parses the input as a key set, as a forged token, and as the claims of a validly signed token.
fn token(bytes: &[u8]) {
    static KEY: OnceLock<(Signer, KeySet)> = OnceLock::new();
    let (signer, keys) = KEY.get_or_init(|| {
        let signer = Signer::from_pem(&Signer::generate().unwrap()).unwrap();
        let published = serde_json::to_vec(&signer.published()).unwrap();
        (signer, KeySet::from_json(&published).unwrap())
    });
    let _ = KeySet::from_json(bytes);
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    assert!(keys.verify::<Claims>(text).is_err(), "an unsigned token was accepted");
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
        let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fuzz/seeds");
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
        // `kvfleet-redis` replays its own.
        assert_eq!(folders, 1, "tests/fuzz/seeds has folders without a parser");
    }
}
