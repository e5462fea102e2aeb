//! Compares and repairs batches of keys. After a failover of the target, a batch starts again with its reads, so no write is replayed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use super::{
    databases::Databases,
    edit::edit,
    endpoint::{BATCH_KEYS, Endpoint},
    observation::Observation,
    read,
    report::Report,
    stream::read_groups,
    value::{Comparison, Content, Difference, Key},
    verdict::{Observations, Scope},
};
use crate::{
    connect::redis::Bytes,
    error::{Error, Result},
};

/// The size in the source of the values that are read together. A larger value is read alone.
const GROUP_BYTES: u64 = 4 << 20;
const MAX_CLOCK_SKEW_MS: i64 = 1_000;
/// Applies to Redis 6, which reports only the remaining time.
const TTL_TOLERANCE_MS: u64 = 1_000;
const MAX_REFUSED_KEYS: usize = 100;
const MAX_OUTAGES: usize = 100;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Compare,
    Repair,
}

pub struct Pair<'a> {
    pub source: Endpoint<'a>,
    pub target: Endpoint<'a>,
    pub databases: Databases,
    /// The keys whose last repair failed, with the causes.
    pub refused: BTreeMap<Key, String>,
    /// The keys of interrupted writes. Such a write may take effect after a later comparison.
    pub in_doubt: BTreeSet<Key>,
    /// The number of times that the target has been unavailable.
    pub outages: usize,
    /// The number of keys that were deleted because only the target had them.
    pub deleted: u64,
    /// Whether another client has written to the target.
    pub has_other_writer: bool,
    pub scope: Scope,
    /// `outages` and the target's count of other clients' writes, at the last observation.
    other_writes: Option<(usize, i64)>,
    streams_with_groups: BTreeSet<Key>,
    retry_timeout: Duration,
    report: Report,
}

impl<'a> Pair<'a> {
    pub fn new(
        mut source: Endpoint<'a>,
        mut target: Endpoint<'a>,
        databases: Databases,
        retry_timeout: Duration,
        report: Report,
    ) -> Result<Self> {
        let is_same_database = source.server.database() == target.server.database();
        if is_same_database && (source.server.has_same_login(target.server) || source.is_same_server(&mut target)?) {
            return Err(target.unusable("it is the same server as the source; check both URLs"));
        }
        let earliest_ms = source.now_ms()? - MAX_CLOCK_SKEW_MS;
        let target_ms = target.now_ms()?;
        if !(earliest_ms..=source.now_ms()? + MAX_CLOCK_SKEW_MS).contains(&target_ms) {
            return Err(target.unusable("its clock differs from the source's by over 1 s, which would change TTLs; synchronize the clocks"));
        }
        let is_one_database = matches!(databases, Databases::One { .. });
        let scope = Scope {
            is_source_shared: is_one_database && source.has_other_databases()?,
            is_target_shared: is_one_database && target.has_other_databases()?,
            is_source_kvfleet: source.is_kvfleet,
        };
        Ok(Pair {
            scope,
            other_writes: None,
            source,
            target,
            databases,
            refused: BTreeMap::new(),
            in_doubt: BTreeSet::new(),
            outages: 0,
            deleted: 0,
            has_other_writer: false,
            streams_with_groups: BTreeSet::new(),
            retry_timeout,
            report,
        })
    }

    /// Repeats `action` while a kvfleet target is unavailable. The next observation shows the outage.
    pub fn retrying<T>(&mut self, mut action: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        let mut result = action(self);
        let failed_at = Instant::now();
        if let Err(error) = &result
            && self.target.is_broken
            && self.target.is_kvfleet
            && self.outages < MAX_OUTAGES
        {
            self.report.output.note(format_args!("warning: reconnecting to {error}"));
            self.outages += 1;
            while result.is_err() && self.target.is_broken && failed_at.elapsed() < self.retry_timeout {
                std::thread::sleep(RETRY_INTERVAL);
                result = self.target.reconnect().and_then(|()| action(self));
            }
        }
        result
    }

    pub fn observe(&mut self) -> Result<Observations> {
        let target = self.retrying(Self::observe_target)?;
        Ok([self.source.observe()?, target])
    }

    fn observe_target(&mut self) -> Result<Observation> {
        let target = Observation {
            outages: self.outages,
            ..self.target.observe()?
        };
        if !self.scope.is_target_shared
            && let Some(calls) = &target.calls
        {
            let earlier = self.other_writes.replace((self.outages, calls.writes));
            self.has_other_writer |= earlier.is_some_and(|(outages, writes)| outages == self.outages && calls.writes > writes);
        }
        Ok(target)
    }

    pub fn stop_for_other_writer(&mut self, cause: &str) -> Result<()> {
        self.has_other_writer = true;
        self.report.incomplete(cause)?;
        Err(Error::conflict(
            "the application may already write to the target, and another sync would undo its writes; \
             list the differences with `kubectl kv redis compare`",
        ))
    }

    fn select(&mut self, database: i64) -> Result<()> {
        self.source.select(database)?;
        self.target.select(self.databases.in_target(database))
    }

    /// Returns the keys that differed, also if they were repaired.
    pub fn reconcile(&mut self, keys: &BTreeSet<Key>, mode: Mode) -> Result<Vec<(Key, Difference)>> {
        let mut differences = Vec::new();
        for (database, names) in batches(keys) {
            for group in self.group_by_size(database, names)? {
                differences.extend(self.retrying(|pair| pair.reconcile_group(database, &group, mode))?);
            }
        }
        Ok(differences)
    }

    fn group_by_size(&mut self, database: i64, names: Vec<Bytes>) -> Result<Vec<Vec<Bytes>>> {
        self.source.select(database)?;
        let sizes = self.source.sizes(&names)?;
        let mut groups: Vec<Vec<Bytes>> = Vec::new();
        let mut group_bytes = 0;
        for (name, bytes) in names.into_iter().zip(sizes) {
            group_bytes += bytes;
            match groups.last_mut() {
                Some(group) if group_bytes <= GROUP_BYTES => group.push(name),
                _ => {
                    groups.push(vec![name]);
                    group_bytes = bytes;
                }
            }
        }
        Ok(groups)
    }

    fn reconcile_group(&mut self, database: i64, names: &[Bytes], mode: Mode) -> Result<Vec<(Key, Difference)>> {
        self.select(database)?;
        let source_types: Vec<String> = self.source.each("TYPE", names)?;
        let sources = read::entries(&mut self.source, names, &source_types)?;

        // A target key of another type differs in any case, so its value is not read.
        let mut target_types: Vec<String> = self.target.each("TYPE", names)?;
        for (kind, expected) in target_types.iter_mut().zip(&source_types) {
            if kind != expected && kind != "none" {
                read::SKIP_VALUE.clone_into(kind);
            }
        }
        let targets = read::entries(&mut self.target, names, &target_types)?;

        let comparison = Comparison {
            now_ms: self.source.now_ms()?.max(self.target.now_ms()?),
            expiry_tolerance_ms: if self.source.is_before_7 || self.target.is_before_7 {
                TTL_TOLERANCE_MS
            } else {
                0
            },
        };
        let mut differences = Vec::new();
        let mut edits = Vec::new();
        for ((name, source), target) in names.iter().zip(sources).zip(targets) {
            let key = Key {
                database,
                name: name.clone(),
            };
            let content = source.as_ref().map(|entry| &entry.content);
            match content {
                Some(Content::Stream(stream)) if !stream.groups.is_empty() => self.streams_with_groups.insert(key.clone()),
                _ => self.streams_with_groups.remove(&key),
            };
            let Some(difference) = comparison.difference(source.as_ref(), target.as_ref()) else {
                self.refused.remove(&key);
                continue;
            };
            match (mode, content) {
                (Mode::Compare, _) => {}
                (Mode::Repair, Some(Content::Unsupported(cause))) => self.refuse(key.clone(), cause)?,
                (Mode::Repair, _) => edits.push((key.clone(), edit(name, source.as_ref(), target.as_ref()))),
            }
            differences.push((key, difference));
        }

        // The target is checked for other writers before it is changed.
        if !edits.is_empty() {
            self.observe_target()?;
            if self.has_other_writer {
                self.stop_for_other_writer("another client has written to the target")?;
            }
        }
        self.write(edits)?;

        if mode == Mode::Repair {
            let extra = differences.iter().filter(|(_, difference)| *difference == Difference::Extra);
            self.deleted += extra.filter(|(key, _)| !self.refused.contains_key(key)).count() as u64;
        }
        Ok(differences)
    }

    fn write(&mut self, edits: Vec<(Key, Vec<redis::Cmd>)>) -> Result<()> {
        let (keys, edits): (Vec<_>, Vec<_>) = edits.into_iter().unzip();
        let errors = self
            .target
            .write(edits)
            .inspect_err(|_| self.in_doubt.extend(keys.iter().cloned()))?;
        for (key, error) in keys.into_iter().zip(errors) {
            match error {
                Some(cause) => self.refuse(key, &cause)?,
                None => drop(self.refused.remove(&key)),
            }
        }
        Ok(())
    }

    fn refuse(&mut self, key: Key, cause: &str) -> Result<()> {
        if !self.refused.contains_key(&key) {
            self.report.output.note(format_args!("warning: cannot copy {key}: {cause}"));
        }
        self.refused.insert(key, cause.to_owned());
        if self.refused.len() > MAX_REFUSED_KEYS {
            return Err(Error::conflict(format!(
                "more than {MAX_REFUSED_KEYS} keys cannot be copied; see the warnings"
            )));
        }
        Ok(())
    }

    /// Whether each key exists on both servers or on neither. Unlike a comparison, this takes no longer for large values.
    pub fn has_same_keys(&mut self, keys: &BTreeSet<Key>) -> Result<bool> {
        let suspects = self.differing(batches(keys), |server, names| server.each::<bool>("EXISTS", names))?;
        // A key may have expired between the two reads.
        Ok(self.reconcile(&suspects, Mode::Compare)?.is_empty())
    }

    /// Returns the streams whose groups differ. Reads, claims and acknowledgements change a group without a notification.
    pub fn changed_groups(&mut self) -> Result<BTreeSet<Key>> {
        self.differing(batches(&self.streams_with_groups), read_groups)
    }

    /// Returns the keys for which `read` has different results on the two servers.
    fn differing<T: PartialEq>(
        &mut self,
        batches: Vec<(i64, Vec<Bytes>)>,
        read: impl Fn(&mut Endpoint<'_>, &[&Bytes]) -> Result<Vec<T>>,
    ) -> Result<BTreeSet<Key>> {
        let mut keys = BTreeSet::new();
        for (database, names) in batches {
            let borrowed = Vec::from_iter(&names);
            let results = self.retrying(|pair| {
                pair.select(database)?;
                Ok(read(&mut pair.source, &borrowed)?
                    .into_iter()
                    .zip(read(&mut pair.target, &borrowed)?))
            })?;
            let different = names.into_iter().zip(results).filter(|(_, (source, target))| source != target);
            keys.extend(different.map(|(name, _)| Key { database, name }));
        }
        Ok(keys)
    }
}

/// Splits keys into batches of one database. A page of SCAN, which may exceed its COUNT a little, stays one batch.
fn batches(keys: &BTreeSet<Key>) -> Vec<(i64, Vec<Bytes>)> {
    let mut batches: Vec<(i64, Vec<Bytes>)> = Vec::new();
    for key in keys {
        match batches.last_mut() {
            Some((database, names)) if *database == key.database && names.len() < BATCH_KEYS * 3 / 2 => names.push(key.name.clone()),
            _ => batches.push((key.database, vec![key.name.clone()])),
        }
    }
    batches
}
