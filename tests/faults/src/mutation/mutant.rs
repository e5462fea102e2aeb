//! The file format of a mutant: one deliberate bug, and the check that must catch it. A file has one YAML document per mutant.
//!
//! ```yaml
//! name: ack-before-flush
//! proves: the crash tests detect a log that acknowledges before it has flushed
//! file: node/core/src/log/writer.rs
//! find: |-
//!   text that occurs exactly once in that file
//! replace: the replacement text
//! check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::crash"]
//! ```

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use serde::Deserialize;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mutant {
    /// Unique among all mutants.
    pub name: String,
    /// One sentence that states what catching the mutant proves.
    pub proves: String,
    /// Path of the file to change, relative to the repository root.
    pub file: PathBuf,
    /// Text that occurs exactly once in that file.
    pub find: String,
    pub replace: String,
    /// Build the mutant separately, because its code cannot read a switch, for example in the Lua sandbox.
    #[serde(default)]
    pub rebuild: bool,
    /// Part of the message of the one timeout that counts as a catch. Only for a bug whose sole effect is that something never happens.
    pub fails_with: Option<String>,
    #[serde(flatten)]
    pub check: Check,
}

/// A command that passes on the unmodified code and must fail on the mutant.
#[derive(Clone, Debug, Deserialize)]
pub struct Check {
    /// The command that selects the tests.
    pub check: Tests,
    /// Commands that build the programs which the tests start.
    #[serde(default)]
    pub prepare: Vec<Vec<String>>,
    /// Environment variables of the tests.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// Timeout of one Rust test, or of pytest.
    #[serde(default = "default_minutes")]
    pub minutes: u64,
}

fn default_minutes() -> u64 {
    5
}

/// The tests that a check selects.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Vec<String>")]
pub enum Tests {
    /// The unit tests of a crate, and filters.
    Library(String, Vec<String>),
    /// A test binary, and filters.
    Binary(String, Vec<String>),
    /// The arguments of `dev/pytest`.
    Python(Vec<String>),
}

impl TryFrom<Vec<String>> for Tests {
    type Error = &'static str;

    fn try_from(command: Vec<String>) -> Result<Self, Self::Error> {
        let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        match command.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
            ["cargo", "test", "--locked", "-p", package, "--lib", "--", filters @ ..] => {
                Ok(Self::Library((*package).to_owned(), owned(filters)))
            }
            ["cargo", "test", "--locked", "-p", _, "--test", name, "--", filters @ ..] => {
                Ok(Self::Binary((*name).to_owned(), owned(filters)))
            }
            ["dev/pytest", arguments @ ..] => Ok(Self::Python(owned(arguments))),
            _ => Err("check: use `[cargo, test, --locked, -p, PACKAGE, --lib or --test, NAME, --, FILTER…]` or `[dev/pytest, …]`"),
        }
    }
}

impl Mutant {
    /// Parses and validates a mutant.
    pub fn parse(document: serde_yaml::Deserializer<'_>) -> Result<Mutant> {
        let mutant = Mutant::deserialize(document)?;
        if mutant.find.is_empty() || mutant.find == mutant.replace {
            bail!("find and replace: the mutant changes nothing");
        }
        Ok(mutant)
    }

    /// Returns `original` with the mutation applied. Fails unless `find` occurs exactly once.
    pub fn apply(&self, original: &str) -> Result<String> {
        match original.matches(&self.find).count() {
            1 => Ok(original.replacen(&self.find, &self.replace, 1)),
            0 => bail!(
                "{}: `find` is not in {}: the code has changed, so update the mutant",
                self.name,
                self.file.display()
            ),
            times => bail!(
                "{}: `find` occurs {times} times in {}: make it longer",
                self.name,
                self.file.display()
            ),
        }
    }
}

/// Loads all mutants in `directory`, sorted by name, and verifies that each applies to the code under `root`.
pub fn load_all(directory: &Path, root: &Path) -> Result<Vec<Mutant>> {
    let mut mutants = BTreeMap::new();
    for file in fs::read_dir(directory).with_context(|| format!("cannot list {}", directory.display()))? {
        let path = file?.path();
        for (index, document) in serde_yaml::Deserializer::from_str(&fs::read_to_string(&path)?).enumerate() {
            let mutant = Mutant::parse(document).with_context(|| format!("{}, document {}", path.display(), index + 1))?;
            let name = &mutant.name;
            let source = root.join(&mutant.file);
            mutant.apply(&fs::read_to_string(&source).with_context(|| format!("{name}: cannot read {}", source.display()))?)?;
            if let Some(first) = mutants.insert(name.clone(), mutant) {
                bail!("two mutants have the name {}: rename one", first.name);
            }
        }
    }
    Ok(mutants.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name: m\nproves: p\nfile: node/src/lib.rs\nfind: pub mod log;\nreplace: pub mod lag;\ncheck: [cargo, test, --locked, -p, kvfleet-node, --lib, --, log]\n";

    #[test]
    fn apply_requires_exactly_one_match() {
        let mutant = Mutant::parse(serde_yaml::Deserializer::from_str(TEXT)).unwrap();
        assert_eq!(mutant.apply("a\npub mod log;\nb").unwrap(), "a\npub mod lag;\nb");
        let absent = mutant.apply("a").unwrap_err().to_string();
        assert!(absent.contains("`find` is not in node/src/lib.rs"), "{absent}");
        let twice = mutant.apply("pub mod log;pub mod log;").unwrap_err().to_string();
        assert!(twice.contains("2 times"), "{twice}");
        assert_eq!(mutant.check.minutes, 5);
    }

    #[test]
    fn invalid_mutants_are_rejected() {
        for (text, expected) in [
            (TEXT.replace("pub mod lag;", "pub mod log;"), "changes nothing"),
            (TEXT.replace("[cargo, test", "[make, test"), "check: use"),
            (TEXT.replace("proves: p\n", ""), "proves"),
        ] {
            let error = Mutant::parse(serde_yaml::Deserializer::from_str(&text)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
