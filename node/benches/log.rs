//! Compares appends to the write-ahead log, with group commit, against a plain write and `fdatasync` of the same bytes to a preallocated
//! file. Usage: `cargo bench --bench log [-- DIRECTORY]`.
//!
//! The raw baseline writes as many bytes per flush as the log's groups had, so the ratio shows the log's overhead: encoding, checksums, the
//! mark, threads and callbacks. Log and baseline alternate in short rounds on the same files and their medians are compared, so drift in
//! disk speed affects both. Further baselines attribute the difference: one also writes the mark's block, and one writes on a separate
//! thread, as the log must.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kvfleet_node_core::log::{Entry, LogId, Wal, WalOptions, WriteCallback};

const ROUNDS: usize = 21;
const ROUND_DURATION: Duration = Duration::from_millis(200);
const RAW_FILE_BYTES: u64 = 256 << 20;
const PURGE_INTERVAL_BYTES: u64 = 16 << 20;
/// Offset of the first group, after the mark's block.
const DATA_OFFSET: u64 = 12 << 10;

/// A workload: `in_flight` concurrent appends, each of `batch` entries of `value_bytes` bytes.
struct Load {
    value_bytes: usize,
    batch: u64,
    in_flight: usize,
}

const LOADS: [Load; 6] = [
    Load::writers(1),
    Load::writers(16),
    Load::writers(64),
    Load::writers(128),
    Load {
        value_bytes: 256,
        batch: 128,
        in_flight: 1,
    },
    Load {
        value_bytes: 4096,
        batch: 16,
        in_flight: 1,
    },
];

impl Load {
    /// Concurrent clients that each keep one 256-byte entry in flight.
    const fn writers(in_flight: usize) -> Load {
        Load {
            value_bytes: 256,
            batch: 1,
            in_flight,
        }
    }
}

#[derive(Clone, Copy)]
struct RoundStats {
    entries_per_second: f64,
    groups_per_second: f64,
    group_bytes: u64,
}

fn main() -> io::Result<()> {
    // `cargo bench` passes `--bench`.
    let directory = std::env::args().skip(1).find(|argument| argument != "--bench");
    let directory = directory.map_or_else(std::env::temp_dir, PathBuf::from);
    fs::create_dir_all(&directory)?;
    run(tempfile::tempdir_in(directory)?.path())
}

fn run(directory: &Path) -> io::Result<()> {
    measure_open(directory)?;
    let file = preallocate(&directory.join("raw"))?;
    println!(
        "{:>6} {:>6} {:>8} {:>10} {:>9} {:>12} {:>6} {:>15} {:>18} {:>14}",
        "value", "batch", "writers", "entries/s", "groups/s", "raw flush/s", "ratio", "raw+mark ratio", "raw+thread ratio", "both ratio"
    );
    for load in &LOADS {
        let [entries, groups, raw, raw_mark, raw_thread, raw_both] = compare(directory, &file, load)?;
        let ratio_to = |raw: f64| groups / raw;
        println!(
            "{:>6} {:>6} {:>8} {:>10.0} {:>9.0} {:>12.0} {:>6.2} {:>15.2} {:>18.2} {:>14.2}",
            load.value_bytes,
            load.batch,
            load.in_flight,
            entries,
            groups,
            raw,
            ratio_to(raw),
            ratio_to(raw_mark),
            ratio_to(raw_thread),
            ratio_to(raw_both),
        );
    }
    Ok(())
}

fn measure_open(directory: &Path) -> io::Result<()> {
    let path = directory.join("start");
    for label in ["a new log", "a log of a few segments"] {
        let started = Instant::now();
        let wal = Wal::open(&path, WalOptions::default()).map_err(io::Error::other)?;
        println!("{label} opens in {:.0} ms", started.elapsed().as_secs_f64() * 1e3);
        if wal.last().is_none() {
            fill(&wal)?;
        }
        wal.close()?;
    }
    Ok(())
}

/// Returns the median rates per second: entries and groups of the log, then flushes of each raw baseline.
fn compare(directory: &Path, file: &Arc<File>, load: &Load) -> io::Result<[f64; 6]> {
    let path = directory.join(format!("log-{}-{}-{}", load.value_bytes, load.batch, load.in_flight));
    let mut log = LogWriter::start(&path, load)?;
    let mut samples: [Vec<f64>; 6] = Default::default();
    for _ in 0..ROUNDS {
        let stats = log.round()?;
        let round = [
            stats.entries_per_second,
            stats.groups_per_second,
            flush_rate(file, stats.group_bytes, Mark::Without)?,
            flush_rate(file, stats.group_bytes, Mark::With)?,
            threaded_flush_rate(file, stats.group_bytes, Mark::Without)?,
            threaded_flush_rate(file, stats.group_bytes, Mark::With)?,
        ];
        samples.iter_mut().zip(round).for_each(|(all, one)| all.push(one));
    }
    log.wal.close()?;
    fs::remove_dir_all(path)?;
    Ok(samples.map(median))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

fn preallocate(path: &Path) -> io::Result<Arc<File>> {
    let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?;
    // Write one page at a time, as the log does for its segments: each write becomes one folio, and large folios are slow to overwrite.
    let zeros = vec![0; 4 << 10];
    for offset in (0..RAW_FILE_BYTES).step_by(zeros.len()) {
        file.write_all_at(&zeros, offset)?;
    }
    file.sync_all()?;
    Ok(Arc::new(file))
}

/// Returns incompressible bytes.
fn random_bytes(length: usize) -> Bytes {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes.into()
}

fn id(index: u64) -> LogId {
    LogId { term: 1, leader: 1, index }
}

fn entries(from: u64, count: u64, payload: &Bytes) -> Vec<Entry> {
    let entry = |index| Entry {
        id: id(index),
        payload: payload.clone(),
    };
    (from..from + count).map(entry).collect()
}

/// Submits a request to the log and waits for its result.
fn wait(request: impl FnOnce(WriteCallback)) -> io::Result<()> {
    let (sender, receiver) = mpsc::channel();
    request(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.recv().map_err(io::Error::other)?
}

/// Applies one workload to a log.
struct LogWriter {
    wal: Wal,
    payload: Bytes,
    batch: u64,
    in_flight: usize,
    next_index: u64,
    next_purge_bytes: u64,
    results: mpsc::Receiver<io::Result<()>>,
    result_sender: mpsc::Sender<io::Result<()>>,
}

impl LogWriter {
    fn start(directory: &Path, load: &Load) -> io::Result<LogWriter> {
        let wal = Wal::open(directory, WalOptions::default()).map_err(io::Error::other)?;
        let next_index = warm_up(&wal)?;
        let (result_sender, results) = mpsc::channel();
        Ok(LogWriter {
            wal,
            payload: random_bytes(load.value_bytes),
            batch: load.batch,
            in_flight: load.in_flight,
            next_index,
            next_purge_bytes: PURGE_INTERVAL_BYTES,
            results,
            result_sender,
        })
    }

    fn send(&mut self) {
        let entries = entries(self.next_index, self.batch, &self.payload);
        self.next_index += self.batch;
        let result_sender = self.result_sender.clone();
        // The receiver outlives the log.
        self.wal.append(entries, Box::new(move |outcome| drop(result_sender.send(outcome))));
    }

    fn wait_for_result(&self) -> io::Result<()> {
        self.results.recv().map_err(io::Error::other)?
    }

    fn round(&mut self) -> io::Result<RoundStats> {
        let before = self.wal.metrics();
        let started = Instant::now();
        for _ in 0..self.in_flight {
            self.send();
        }
        let mut appended = 0;
        while started.elapsed() < ROUND_DURATION {
            self.wait_for_result()?;
            appended += self.batch;
            self.send();
            self.purge();
        }
        let elapsed = started.elapsed().as_secs_f64();
        let metrics = self.wal.metrics();
        for _ in 0..self.in_flight {
            self.wait_for_result()?;
        }
        let groups = metrics.groups - before.groups;
        Ok(RoundStats {
            entries_per_second: appended as f64 / elapsed,
            groups_per_second: groups as f64 / elapsed,
            group_bytes: (metrics.bytes - before.bytes) / groups.max(1),
        })
    }

    /// Purges old entries as a member does, so that segments are reused.
    fn purge(&mut self) {
        let value_bytes = self.payload.len() as u64;
        if self.next_index * value_bytes > self.next_purge_bytes {
            self.next_purge_bytes = self.next_index * value_bytes + PURGE_INTERVAL_BYTES;
            let kept = PURGE_INTERVAL_BYTES / value_bytes;
            self.wal.purge_through(id(self.next_index.saturating_sub(kept)), Box::new(|_| {}));
        }
    }
}

/// Brings the log to its steady state, with a few purged segments to reuse. Returns the next index.
fn warm_up(wal: &Wal) -> io::Result<u64> {
    let next_index = fill(wal)?;
    wait(|done| wal.purge_through(id(next_index - 1), done))?;
    Ok(next_index)
}

/// Fills five segments. Returns the next index.
fn fill(wal: &Wal) -> io::Result<u64> {
    let payload = random_bytes(1 << 20);
    let mut next_index = 0;
    while wal.metrics().segments < 5 {
        wait(|done| wal.append(entries(next_index, 4, &payload), done))?;
        next_index += 4;
    }
    Ok(next_index)
}

/// Whether a raw flush also writes a second block, like the log's mark.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mark {
    With,
    Without,
}

/// Writes groups sequentially to a plain file.
struct RawWriter {
    file: Arc<File>,
    group: Bytes,
    mark: Mark,
    offset: u64,
}

impl RawWriter {
    fn new(file: &Arc<File>, bytes: u64, mark: Mark) -> io::Result<RawWriter> {
        Ok(RawWriter {
            file: Arc::clone(file),
            group: random_bytes(usize::try_from(bytes).map_err(io::Error::other)?),
            mark,
            offset: DATA_OFFSET,
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.offset + self.group.len() as u64 > RAW_FILE_BYTES {
            self.offset = DATA_OFFSET;
        }
        if self.mark == Mark::With {
            self.file.write_all_at(&[7; 38], 4096)?;
        }
        self.file.write_all_at(&self.group, self.offset)?;
        self.file.sync_data()?;
        self.offset += self.group.len() as u64;
        Ok(())
    }
}

/// Returns flushes per second, with `bytes` written per flush.
fn flush_rate(file: &Arc<File>, bytes: u64, mark: Mark) -> io::Result<f64> {
    let mut raw = RawWriter::new(file, bytes, mark)?;
    rate(|| raw.flush())
}

fn rate(mut flush: impl FnMut() -> io::Result<()>) -> io::Result<f64> {
    let started = Instant::now();
    let mut count = 0_u64;
    while started.elapsed() < ROUND_DURATION {
        flush()?;
        count += 1;
    }
    Ok(count as f64 / started.elapsed().as_secs_f64())
}

/// Like `flush_rate`, but one thread requests each flush and another performs it.
fn threaded_flush_rate(file: &Arc<File>, bytes: u64, mark: Mark) -> io::Result<f64> {
    let mut raw = RawWriter::new(file, bytes, mark)?;
    let (request_sender, requests) = mpsc::channel::<()>();
    let (result_sender, results) = mpsc::channel();
    let flusher = thread::spawn(move || while requests.recv().is_ok() && result_sender.send(raw.flush()).is_ok() {});
    let rate = rate(|| {
        request_sender.send(()).map_err(io::Error::other)?;
        results.recv().map_err(io::Error::other)?
    })?;
    drop(request_sender);
    flusher.join().map_err(|_| io::Error::other("the flushing thread panicked"))?;
    Ok(rate)
}
