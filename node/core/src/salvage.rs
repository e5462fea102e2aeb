//! `kvnode salvage`: prints the readable records of one tenant of a damaged member, in the format of `GET /export`.
//!
//! The keyspaces of a damaged store may be at different log entries, so no entry can be applied to it. Importing its records into a new
//! cluster gives a consistent state again. The member's own files are not changed.

use std::{
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};

use kvfleet_api::export::parts::PART_BYTES;
use serde_json::json;

use crate::{
    protocol::{
        item::{self, Detail},
        json::to_line,
    },
    state::{Header, Machine, PageEnd, PageSink, Record, ScanLimits, ScanRange, TenantId, View},
    storage::{FjallStore, FjallStoreManager, SalvageCopy, StoreError},
};

const PAGE_LIMITS: ScanLimits = ScanLimits {
    items: 1_000,
    rows: 1_000,
    read_bytes: 4 << 20,
};

#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    #[error("{}: holds no state store; give the --data-dir of a member", path.display())]
    NoStore { path: PathBuf },
    #[error("{}: a running member has this store open; export the tenant, or stop the member", path.display())]
    InUse { path: PathBuf },
    #[error("no record can be salvaged")]
    Store(#[from] StoreError),
    #[error("--tenant: the store has no tenant `{name}`; its tenants are {known:?}")]
    UnknownTenant { name: String, known: Vec<String> },
    #[error("cannot write the output")]
    Output(#[from] io::Error),
}

/// Writes the records to `out`, and a line about each unreadable record or range to `report`. Blocks.
///
/// # Errors
/// Fails if the store is in use or cannot be opened, or if it lacks the tenant.
pub fn write(data_dir: &Path, tenant: &str, out: impl Write, report: impl Write) -> Result<(), SalvageError> {
    let path = data_dir.to_owned();
    let root = data_dir.join("sm");
    if matches!(root.try_exists(), Ok(false)) {
        return Err(SalvageError::NoStore { path });
    }
    let Some(original) = FjallStoreManager::current(&root)? else {
        return Err(SalvageError::NoStore { path });
    };
    let copy = match SalvageCopy::create(&original, &data_dir.join("salvage.tmp")) {
        Err(error) if error.is_locked() => return Err(SalvageError::InUse { path }),
        copy => copy?,
    };

    let (_machine, views) = Machine::open(FjallStore::open_salvage_copy(&copy)?)?;
    let view = views.latest();
    let found = view.tenant(tenant).ok_or_else(|| SalvageError::UnknownTenant {
        name: tenant.to_owned(),
        known: view.tenants().into_iter().map(|tenant| tenant.name).collect(),
    })?;

    let salvage = Salvage {
        view: &view,
        tenant: found.id,
        out: BufWriter::new(out),
        report,
        count: 0,
    };
    Ok(salvage.run()?)
}

struct Salvage<'a, O: Write, R> {
    view: &'a View,
    tenant: TenantId,
    out: BufWriter<O>,
    report: R,
    /// Number of records written.
    count: u64,
}

/// The reason why a scan has ended early.
struct Interruption {
    last_key: Option<String>,
    error: StoreError,
}

impl<O: Write, R: Write> Salvage<'_, O, R> {
    fn run(mut self) -> io::Result<()> {
        // A scan cannot pass an unreadable block, so the keys after it are read from the other end.
        if let Some(lower) = self.write_range(ScanRange::default())? {
            let rest = ScanRange {
                start: lower.last_key.as_ref().map(|key| format!("{key}\0")),
                reverse: true,
                ..ScanRange::default()
            };
            let upper = self.write_range(rest)?.and_then(|upper| upper.last_key);
            let after = lower.last_key.map_or("the start".to_owned(), |key| format!("{key:?}"));
            let before = upper.map_or("the end".to_owned(), |key| format!("{key:?}"));
            writeln!(self.report, "skipped the keys between {after} and {before}: {}", lower.error)?;
        }

        let end = json!({"end": true, "count": self.count, "revision": self.view.revision()});
        self.out.write_all(&to_line(&end))?;
        self.out.flush()?;
        writeln!(
            self.report,
            "salvaged {} records; others may be missing, and these may be outdated or deleted ones",
            self.count
        )
    }

    fn write_range(&mut self, mut range: ScanRange) -> io::Result<Option<Interruption>> {
        let mut last_key = None;
        loop {
            let mut page = Headers::default();
            let end = self
                .view
                .scan(self.tenant, &range, PAGE_LIMITS, self.view.clock_ms(), &|| true, &mut page);
            for (key, header) in page.0 {
                self.write_record(&key, header)?;
                last_key = Some(key);
            }

            match end {
                Ok(PageEnd::After(position)) => range = range.after(position),
                Ok(_) => return Ok(None),
                Err(error) => return Ok(Some(Interruption { last_key, error })),
            }
        }
    }

    fn write_record(&mut self, key: &str, header: Header) -> io::Result<()> {
        let Ok(record) = self.view.with_value(self.tenant, key, header) else {
            return writeln!(self.report, "skipped {key:?}: its value is unreadable");
        };
        let mut detail = Detail::Export;
        if record.omission().is_some() {
            // An import rejects a collection that lacks parts, so all are read before the first is written.
            if write_parts(self.view, self.tenant, key, &record, &mut io::sink())?.is_none() {
                return writeln!(self.report, "skipped {key:?}: a page of the collection is unreadable");
            }
            let parts = write_parts(self.view, self.tenant, key, &record, &mut self.out)?;
            detail = Detail::AfterParts(parts.ok_or_else(|| io::Error::other(format!("{key:?} became unreadable")))?);
        }

        let mut line = Vec::new();
        item::write(&mut line, key, &record, self.view.clock_ms(), detail);
        line.push(b'\n');
        self.count += 1;
        self.out.write_all(&line)
    }
}

/// Writes the parts of a paged collection. Returns their number, or `None` if a page is unreadable.
fn write_parts(view: &View, tenant: TenantId, key: &str, header: &Header, out: &mut impl Write) -> io::Result<Option<u64>> {
    let mut next = Some(0);
    let mut parts = 0;
    while let Some(position) = next {
        let read = view.collection(tenant, header).and_then(|all| all.part(position, PART_BYTES));
        let Ok((value, after)) = read else { return Ok(None) };

        let header = header.clone();
        let mut line = Vec::new();
        item::write_part(&mut line, key, parts, &Record { header, value });
        line.push(b'\n');
        out.write_all(&line)?;
        parts += 1;
        next = after;
    }
    Ok(Some(parts))
}

/// Collects a page without its values, so that an unreadable value does not end the scan.
#[derive(Default)]
struct Headers(Vec<(String, Header)>);

impl PageSink for Headers {
    fn needs_values(&self) -> bool {
        false
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        self.0.push((key.to_owned(), record.header.clone()));
        true
    }
}
