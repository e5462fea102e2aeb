//! Repeated power loss at random disk operations. After each, the log must reflect a prefix of the requests that includes all acknowledged
//! ones.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use fastrand::Rng;

use super::*;
use crate::log::disk::fake::FlushMode;

/// Expected contents of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Model {
    vote: Option<Vote>,
    purged: Option<LogId>,
    last: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

enum Step {
    Append(Vec<Entry>),
    Vote(Vote),
    Truncate(Option<LogId>),
    Purge(LogId),
}

impl Model {
    fn of(wal: &Wal) -> io::Result<Self> {
        let entries = wal.read(0..u64::MAX, usize::MAX)?;
        Ok(Self {
            vote: wal.vote(),
            purged: wal.purged(),
            last: wal.last(),
            entries: entries.into_iter().map(|entry| (entry.id.index, entry)).collect(),
        })
    }

    fn random_step(&self, rng: &mut Rng) -> Step {
        let next = self.last.map_or(0, |last| last.index + 1);
        let term = self.vote.map_or(1, |vote| vote.term);
        match rng.u64(..20) {
            0 => Step::Vote(vote(term + 1)),
            1 if self.entries.len() > 2 => {
                let kept = next - 1 - rng.u64(..self.entries.len() as u64 - 1).min(5);
                Step::Truncate(self.entries.get(&kept).map(|entry| entry.id))
            }
            2 | 3 if self.entries.len() > 4 => {
                let (_, entry) = self.entries.iter().nth(rng.u64(..self.entries.len() as u64 - 2) as usize).unwrap();
                Step::Purge(entry.id)
            }
            4 if rng.u64(..10) == 0 => Step::Purge(id(term, next + rng.u64(..20))),
            _ => {
                let count = 1 + rng.u64(..4);
                Step::Append(
                    (next..next + count)
                        .map(|index| entry(term, index, &vec![rng.u64(..256) as u8; rng.u64(..900) as usize]))
                        .collect(),
                )
            }
        }
    }

    fn apply(&mut self, step: &Step) {
        match step {
            Step::Append(entries) => {
                for entry in entries {
                    self.last = Some(entry.id);
                    self.entries.insert(entry.id.index, entry.clone());
                }
            }
            Step::Vote(vote) => self.vote = Some(*vote),
            Step::Truncate(after) => {
                let Some(after) = after else { return };
                self.entries.retain(|index, _| *index <= after.index);
                self.last = Some(*after);
            }
            Step::Purge(upto) => {
                self.entries.retain(|index, _| *index > upto.index);
                self.purged = Some(*upto);
                if self.last.is_none_or(|last| last.index <= upto.index) {
                    self.last = Some(*upto);
                }
            }
        }
    }
}

/// Sends requests until the power fails after `operations` disk operations. Returns the recovered contents, or the violation.
fn run_until_power_loss(disk: &FakeDisk, expected: &Model, rng: &mut Rng, operations: u64) -> Result<Model, String> {
    let options = WalOptions {
        idle_flush: Duration::from_micros(200),
        ..small_options()
    };
    disk.cut_power_after(operations);
    let mut acked = 0;
    let mut models = vec![expected.clone()];
    if let Ok(wal) = Wal::open_on(Arc::new(disk.clone()), options.clone()) {
        // The power may also fail during this read.
        if let Ok(found) = Model::of(&wal)
            && found != *expected
        {
            return Err(format!("reopened with {found:?} instead of {expected:?}"));
        }
        let ack_count = Arc::new(AtomicUsize::new(0));
        let (sender, receiver) = mpsc::channel();
        let mut received = 0;
        for _ in 0..400 {
            let step = models.last().unwrap().random_step(rng);
            let mut model = models.last().unwrap().clone();
            model.apply(&step);
            models.push(model);
            let done: WriteCallback = {
                let ack_count = Arc::clone(&ack_count);
                let sender = sender.clone();
                Box::new(move |outcome| {
                    if outcome.is_ok() {
                        ack_count.fetch_add(1, Ordering::SeqCst);
                    }
                    let _ = sender.send(outcome.is_ok());
                })
            };
            match step {
                Step::Append(entries) => wal.append(entries, done),
                Step::Vote(vote) => wal.save_vote(vote, done),
                Step::Truncate(after) => wal.truncate_after(after, done),
                Step::Purge(upto) => wal.purge_through(upto, done),
            }
            // Wait only occasionally, so that group sizes vary.
            if rng.u64(..4) == 0 {
                let all_ok = receiver.iter().take(models.len() - 1 - received).all(|ok| ok);
                received = models.len() - 1;
                if !all_ok {
                    break;
                }
            }
            wal.save_committed(models[rng.u64(..models.len() as u64) as usize].last);
        }
        drop(wal);
        acked = ack_count.load(Ordering::SeqCst);
    }
    disk.power_cycle(rng);
    let wal = Wal::open_on(Arc::new(disk.clone()), options).map_err(|error| error.to_string())?;
    let found = Model::of(&wal).unwrap();
    if models[acked..].contains(&found) {
        Ok(found)
    } else {
        Err(format!(
            "{acked} of {} requests were acknowledged, but the log holds {found:?}",
            models.len() - 1
        ))
    }
}

/// Runs `cycles` power losses on one disk, and returns the first violation.
fn run_power_cycles(seed: u64, cycles: usize, flush: FlushMode) -> Result<(), String> {
    let mut rng = Rng::with_seed(seed);
    let disk = FakeDisk::new();
    disk.set_flush(flush);
    let mut model = Model::default();
    for cycle in 0..cycles {
        let span = if rng.u64(..2) == 0 { 60 } else { 900 };
        let operations = 1 + rng.u64(..span);
        model = run_until_power_loss(&disk, &model, &mut rng, operations)
            .map_err(|error| format!("seed {seed}, cycle {cycle}, power loss after {operations} operations: {error}"))?;
    }
    Ok(())
}

#[test]
fn power_loss_never_loses_acknowledged_writes() {
    for seed in 1..=kvfleet_harness::cases::count(15, 40) {
        run_power_cycles(seed, 12, FlushMode::Normal).unwrap();
    }
}

/// Negative control: if flushes do nothing, the test above must detect data loss. Nearly every seed does.
#[test]
fn ignored_flushes_are_detected_as_data_loss() {
    let detected = (1..=20)
        .filter(|seed| run_power_cycles(*seed, 12, FlushMode::Ignored).is_err())
        .count();
    assert!(detected >= 15, "only {detected} of 20 seeds detected the missing flushes");
}
