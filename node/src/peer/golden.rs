//! Golden files in `tests/golden`. Each line holds a sample's name and its bytes in hexadecimal.

use std::{fmt::Write, path::Path};

/// Compares the samples with the file. `KVNODE_BLESS=1` rewrites it.
pub(crate) fn check<'s>(file: &str, samples: impl Iterator<Item = (&'s str, &'s [u8])>) {
    let mut lines = String::new();
    for (name, bytes) in samples {
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        writeln!(lines, "{name}: {hex}").unwrap();
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/{file}.txt"));
    if std::env::var_os("KVNODE_BLESS").is_some() {
        std::fs::write(&path, &lines).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(lines, expected, "KVNODE_BLESS=1 cargo test -p kvfleet-node --lib golden");
}
