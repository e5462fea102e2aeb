//! Corrupts one file of a stopped member, as a failing disk would.

use std::{
    fs::{self, OpenOptions},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use crate::rng::SeededRng;

/// Size of the tail of a file's used range, which holds the most recent records.
const TAIL_BYTES: usize = 600;
const PAGE_BYTES: usize = 4_096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Corruption {
    /// The file is truncated at the offset.
    Truncated,
    /// Everything from the offset on is zero, as if the disk had lost writes that it reported as durable.
    ZeroedTail,
    ZeroedSector,
    ZeroedPage,
    FlippedBit,
    FlippedBits,
}

/// A damaged file and its original content.
#[derive(Debug)]
pub struct Damage {
    /// Kind of the file: its relative path with numbers replaced by `#`.
    pub kind: String,
    /// Human-readable file name, corruption and offset.
    pub description: String,
    path: PathBuf,
    original: Vec<u8>,
}

impl Damage {
    /// Damages one file under a data directory. Picks a random kind of file, then a file of that kind, then an offset. The content is
    /// guaranteed to change.
    pub fn inject(data: &Path, rng: &mut SeededRng) -> Result<Damage> {
        let kinds = Damage::kinds(data)?;
        // Favor the Raft files: they matter most for safety, but are only a few of many kinds.
        let (log, others): (Vec<String>, Vec<String>) = kinds.into_iter().partition(|kind| kind.starts_with("raft/"));
        let kinds = if others.is_empty() || rng.percent(40) { &log } else { &others };
        let chosen = kinds.get(rng.index(kinds.len())).context("the data directory has no log")?;
        Damage::inject_into(data, chosen, rng)
    }

    /// Like [`Damage::inject`], for a file of this kind.
    pub fn inject_into(data: &Path, kind: &str, rng: &mut SeededRng) -> Result<Damage> {
        let mut files = Vec::new();
        walk(data, &mut files)?;
        files.retain(|file| file_kind(data, file) == kind);
        loop {
            let path = files.get(rng.index(files.len())).context("a kind without files")?;
            if let Some(damage) = corrupt_file(data, path, kind, rng)? {
                return Ok(damage);
            }
        }
    }

    /// Returns the kinds of the non-empty files under a data directory, in order.
    pub fn kinds(data: &Path) -> Result<Vec<String>> {
        let mut files = Vec::new();
        walk(data, &mut files)?;
        let mut kinds: Vec<String> = files.iter().map(|file| file_kind(data, file)).collect();
        kinds.sort_unstable();
        kinds.dedup();
        Ok(kinds)
    }

    /// Restores the original content.
    pub fn undo(&self) -> Result<()> {
        fs::write(&self.path, &self.original).with_context(|| self.path.display().to_string())
    }
}

fn corrupt_file(data: &Path, path: &Path, kind: &str, rng: &mut SeededRng) -> Result<Option<Damage>> {
    let original = fs::read(path).with_context(|| path.display().to_string())?;
    // Files are preallocated. Favor the most recently written bytes, and rarely pick the unused range.
    let used = used_bytes(&original);
    let (from, until) = match rng.below(100) {
        0..30 => (used.saturating_sub(TAIL_BYTES), used),
        30..90 => (0, used),
        _ => (0, original.len()),
    };
    let offset = from + rng.index(until - from);
    let corruption = [
        Corruption::Truncated,
        Corruption::ZeroedTail,
        Corruption::ZeroedSector,
        Corruption::ZeroedPage,
        Corruption::FlippedBit,
        Corruption::FlippedBits,
    ];
    let corruption = corruption
        .get(rng.index(corruption.len()))
        .copied()
        .unwrap_or(Corruption::FlippedBit);
    let mut damaged = original.clone();
    let zero = |damaged: &mut Vec<u8>, size: usize| {
        let from = offset / size * size;
        damaged.iter_mut().skip(from).take(size).for_each(|byte| *byte = 0);
    };
    match corruption {
        Corruption::Truncated => damaged.truncate(offset),
        Corruption::ZeroedTail => damaged.get_mut(offset..used).unwrap_or_default().fill(0),
        Corruption::ZeroedSector => zero(&mut damaged, 512),
        Corruption::ZeroedPage => zero(&mut damaged, PAGE_BYTES),
        Corruption::FlippedBit => flip(&mut damaged, offset, rng),
        Corruption::FlippedBits => (0..3 + rng.below(30)).for_each(|step| {
            let position = offset + usize::try_from(step).unwrap_or(0) * rng.index(40);
            flip(&mut damaged, position, rng);
        }),
    }
    if damaged == original {
        return Ok(None);
    }
    let file = OpenOptions::new().write(true).open(path)?;
    file.set_len(damaged.len() as u64)?;
    // Only the changed pages are written, so that a sparse file stays sparse.
    for (index, (new, old)) in damaged.chunks(PAGE_BYTES).zip(original.chunks(PAGE_BYTES)).enumerate() {
        if new != old {
            file.write_all_at(new, (index * PAGE_BYTES) as u64)?;
        }
    }
    let relative = path.strip_prefix(data).unwrap_or(path).display();
    Ok(Some(Damage {
        kind: kind.to_owned(),
        description: format!("{relative}: {corruption:?} at {offset} of {} ({used} in use)", original.len()),
        path: path.to_owned(),
        original,
    }))
}

/// Returns the length without the trailing zeros.
fn used_bytes(bytes: &[u8]) -> usize {
    // Comparing whole pages is much faster in a debug build.
    let pages = bytes.chunks(PAGE_BYTES).rposition(|page| page != [0; PAGE_BYTES]);
    let end = bytes.len().min(pages.map_or(0, |last| (last + 1) * PAGE_BYTES));
    bytes.iter().take(end).rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

fn flip(bytes: &mut [u8], position: usize, rng: &mut SeededRng) {
    if let Some(byte) = bytes.get_mut(position) {
        *byte ^= 1 << rng.below(8);
    }
}

fn walk(directory: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let path = entry?.path();
        // The member no longer reads data that it has set aside.
        let set_aside = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("damaged-"));
        if path.is_dir() && !set_aside {
            walk(&path, files)?;
        } else if path.is_file() && fs::metadata(&path)?.len() > 0 {
            files.push(path);
        }
    }
    files.sort();
    Ok(())
}

/// Returns the file's relative path, with each run of digits replaced by `#`.
fn file_kind(data: &Path, file: &Path) -> String {
    let relative = file.strip_prefix(data).unwrap_or(file);
    let parts = relative.components().map(|part| {
        let part = part.as_os_str().to_string_lossy();
        part.replace(|character: char| character.is_ascii_digit(), "#")
    });
    let joined = parts.collect::<Vec<_>>().join("/");
    let mut collapsed = String::new();
    for character in joined.chars() {
        if character != '#' || !collapsed.ends_with('#') {
            collapsed.push(character);
        }
    }
    collapsed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_changes_the_file_and_undo_restores_it() {
        let directory = std::env::temp_dir().join(format!("kvfleet-damage-{}", std::process::id()));
        fs::create_dir_all(directory.join("raft")).unwrap();
        let path = directory.join("raft/00000000000000000001.seg");
        let mut original = vec![7; 9_000];
        original.extend([0; 9_000]);
        fs::write(&path, &original).unwrap();
        for seed in 0..60 {
            let damage = Damage::inject(&directory, &mut SeededRng::new(seed)).unwrap();
            assert_eq!(damage.kind, "raft/#.seg");
            assert_ne!(fs::read(&path).unwrap(), original, "{}", damage.description);
            damage.undo().unwrap();
            assert_eq!(fs::read(&path).unwrap(), original);
        }
        fs::remove_dir_all(&directory).unwrap();
    }
}
