//! In-memory disk that simulates power loss. Unflushed writes are lost, kept, or kept in part, sector by sector and in any order.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use fastrand::Rng;

use super::{Disk, File};

const SECTOR: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FlushMode {
    Normal,
    /// Reports success without flushing. The crash tests must detect this fault.
    Ignored,
    Fails,
}

/// A simulated disk. Clones share their state.
#[derive(Clone)]
pub(crate) struct FakeDisk(Arc<Mutex<DiskState>>);

struct DiskState {
    files: Vec<FileContent>,
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    name_changes: Vec<NameChange>,
    /// Incremented by each power cycle, which invalidates all open files.
    boot: u64,
    /// Operations until the power fails.
    operations_left: u64,
    flush: FlushMode,
    capacity: u64,
    /// Whether a file descriptor is available to create or open a file.
    has_descriptors: bool,
    salt_count: u8,
}

#[derive(Default)]
struct FileContent {
    visible: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<(usize, Vec<u8>)>,
}

enum NameChange {
    Create(String, usize),
    Rename(String, String),
    Remove(String),
}

fn write_bytes(bytes: &mut Vec<u8>, offset: usize, new: &[u8]) {
    bytes.resize(bytes.len().max(offset + new.len()), 0);
    bytes[offset..offset + new.len()].copy_from_slice(new);
}

fn apply_change(names: &mut BTreeMap<String, usize>, change: &NameChange) {
    match change {
        NameChange::Create(name, file) => drop(names.insert(name.clone(), *file)),
        NameChange::Rename(from, to) => {
            if let Some(file) = names.remove(from) {
                names.insert(to.clone(), file);
            }
        }
        NameChange::Remove(name) => drop(names.remove(name)),
    }
}

impl FakeDisk {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(DiskState {
            files: Vec::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            name_changes: Vec::new(),
            boot: 0,
            operations_left: u64::MAX,
            flush: FlushMode::Normal,
            capacity: u64::MAX,
            has_descriptors: true,
            salt_count: 0,
        })))
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.0.lock().unwrap()
    }

    pub(crate) fn set_flush(&self, flush: FlushMode) {
        self.state().flush = flush;
    }

    /// File names that are certain to survive a power loss.
    pub(crate) fn durable_names(&self) -> Vec<String> {
        self.state().durable_names.keys().cloned().collect()
    }

    /// Limits the total size of all files, in bytes.
    pub(crate) fn set_capacity(&self, capacity: u64) {
        self.state().capacity = capacity;
    }

    /// With `false`, creating or opening a file fails with `EMFILE`.
    pub(crate) fn set_has_descriptors(&self, available: bool) {
        self.state().has_descriptors = available;
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.state().used_bytes()
    }

    /// Simulates a power loss: every operation after the next `count` fails.
    pub(crate) fn cut_power_after(&self, count: u64) {
        self.state().operations_left = count;
    }

    #[cfg(tokio_unstable)]
    pub(crate) fn has_power(&self) -> bool {
        self.state().operations_left > 0
    }

    /// Cuts and restores the power. `rng` decides which unflushed changes survive.
    pub(crate) fn power_cycle(&self, rng: &mut Rng) {
        let mut state = self.state();
        let state = &mut *state;
        state.boot += 1;
        state.operations_left = u64::MAX;
        // Lose everything, keep everything, or decide per sector.
        let mode = rng.u64(..4);
        for file in &mut state.files {
            for (offset, bytes) in file.pending.drain(..) {
                let mut pos = 0;
                while pos < bytes.len() {
                    let end = bytes.len().min(pos + SECTOR - (offset + pos) % SECTOR);
                    let kept = match mode {
                        0 => false,
                        1 => true,
                        _ => rng.u64(..2) == 0,
                    };
                    if kept {
                        write_bytes(&mut file.durable, offset + pos, &bytes[pos..end]);
                    }
                    pos = end;
                }
            }
            file.visible = file.durable.clone();
        }
        // The file system's journal preserves the order of directory changes.
        let kept = rng.u64(..state.name_changes.len() as u64 + 1) as usize;
        for step in state.name_changes.drain(..).take(kept) {
            apply_change(&mut state.durable_names, &step);
        }
        state.names = state.durable_names.clone();
    }

    /// Returns a copy of a file's contents.
    pub(crate) fn bytes(&self, name: &str) -> Vec<u8> {
        let state = self.state();
        state.files[state.names[name]].visible.clone()
    }

    /// Durably replaces a file's contents.
    pub(crate) fn set_bytes(&self, name: &str, bytes: &[u8]) {
        let mut state = self.state();
        let file = state.names[name];
        state.files[file] = FileContent {
            visible: bytes.to_vec(),
            durable: bytes.to_vec(),
            pending: Vec::new(),
        };
    }

    /// Returns an independent disk with the same files, all durable.
    pub(crate) fn copy(&self) -> Self {
        let copy = Self::new();
        for name in self.list().unwrap() {
            copy.create(&name).unwrap();
            copy.set_bytes(&name, &self.bytes(&name));
        }
        copy.flush_dir().unwrap();
        copy
    }
}

impl DiskState {
    fn used_bytes(&self) -> u64 {
        self.names.values().map(|file| self.files[*file].visible.len() as u64).sum()
    }

    fn change_names(&mut self, step: NameChange) -> io::Result<()> {
        self.count_operation(self.boot)?;
        apply_change(&mut self.names, &step);
        self.name_changes.push(step);
        Ok(())
    }

    fn check_descriptors(&self) -> io::Result<()> {
        // EMFILE
        if self.has_descriptors {
            Ok(())
        } else {
            Err(io::Error::from_raw_os_error(24))
        }
    }

    fn count_operation(&mut self, boot: u64) -> io::Result<()> {
        if boot != self.boot || self.operations_left == 0 {
            return Err(io::Error::other("simulated power loss"));
        }
        self.operations_left -= 1;
        Ok(())
    }

    fn should_flush(&self) -> io::Result<bool> {
        match self.flush {
            FlushMode::Normal => Ok(true),
            FlushMode::Ignored => Ok(false),
            FlushMode::Fails => Err(io::Error::other("input/output error")),
        }
    }
}

struct FakeFile {
    disk: FakeDisk,
    file: usize,
    boot: u64,
}

impl File for FakeFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.state().files[self.file].visible.len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.count_operation(self.boot)?;
        let start = offset as usize;
        let bytes = state.files[self.file]
            .visible
            .get(start..start + buffer.len())
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(bytes);
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.count_operation(self.boot)?;
        let used = state.used_bytes();
        let capacity = state.capacity;
        let file = &mut state.files[self.file];
        let growth = (offset + bytes.len() as u64).saturating_sub(file.visible.len() as u64);
        if used + growth > capacity && growth > 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        write_bytes(&mut file.visible, offset as usize, bytes);
        file.pending.push((offset as usize, bytes.to_vec()));
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        state.count_operation(self.boot)?;
        if state.should_flush()? {
            let file = &mut state.files[self.file];
            for (offset, bytes) in std::mem::take(&mut file.pending) {
                write_bytes(&mut file.durable, offset, &bytes);
            }
        }
        Ok(())
    }
}

impl Disk for FakeDisk {
    fn display_path(&self, name: &str) -> String {
        format!("fake/{name}")
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.state().names.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let mut state = self.state();
        state.check_descriptors()?;
        let file = state.files.len();
        state.files.push(FileContent::default());
        state.change_names(NameChange::Create(name.to_owned(), file))?;
        drop(state);
        self.open(name)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let state = self.state();
        state.check_descriptors()?;
        let file = *state.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::new(FakeFile {
            disk: self.clone(),
            file,
            boot: state.boot,
        }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.state().change_names(NameChange::Rename(from.to_owned(), to.to_owned()))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.state().change_names(NameChange::Remove(name.to_owned()))
    }

    fn flush_dir(&self) -> io::Result<()> {
        let mut state = self.state();
        let state = &mut *state;
        state.count_operation(state.boot)?;
        if state.should_flush()? {
            for step in std::mem::take(&mut state.name_changes) {
                apply_change(&mut state.durable_names, &step);
            }
        }
        Ok(())
    }

    fn new_salt(&self) -> io::Result<[u8; 16]> {
        let mut state = self.state();
        state.salt_count += 1;
        Ok([state.salt_count; 16])
    }
}
