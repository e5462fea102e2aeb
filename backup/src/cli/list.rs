//! `kvbackup list`. It reads only the names of objects, so it needs no key.

use std::collections::BTreeMap;

use indicatif::BinaryBytes;
use serde::{Serialize, Serializer};

use super::terminal;
use crate::{
    catalog::{self, Catalog, MAX_POINT_AGE_MS, TenantHistory},
    clock,
    error::{Error, Reason, Result},
    repository::{Access, Repository, RepositoryOptions},
};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Show only this cluster
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// The format of the result
    #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
    output: Output,
    #[command(flatten)]
    repository: RepositoryOptions,
}

#[derive(Clone, Copy, Default, clap::ValueEnum)]
enum Output {
    #[default]
    Table,
    Json,
}

/// Unix milliseconds, shown in RFC 3339.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Time(u64);

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&clock::format(self.0))
    }
}

#[derive(Serialize)]
struct Listing {
    clusters: Vec<ClusterListing>,
}

#[derive(Serialize)]
struct ClusterListing {
    id: String,
    /// The size of all objects.
    bytes: u64,
    tenants: Vec<TenantListing>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct TenantListing {
    name: String,
    deleted: bool,
    points: Vec<PointRange>,
    last_full: Option<Time>,
    /// The size of the last full copy.
    full_bytes: u64,
    /// The newest recovery point that a drill has restored.
    last_verified: Option<Time>,
}

/// A period in which every time can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct PointRange {
    from: Time,
    to: Time,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let repository = Repository::open(&arguments.repository, Access::Existing)?;
    let ids = match &arguments.cluster_id {
        Some(id) => vec![catalog::source_cluster(&repository, Some(id)).await?],
        None => catalog::clusters(&repository).await?,
    };
    let mut clusters = Vec::new();
    for id in ids {
        let catalog = Catalog::load(&repository, &catalog::timelines(&repository, &id).await?).await?;
        clusters.push(summarize(id, &catalog));
    }
    match arguments.output {
        Output::Json => {
            let json = serde_json::to_string_pretty(&Listing { clusters });
            terminal::print(json.map_err(|error| Error::new(Reason::Internal, error.to_string()))?)
        }
        Output::Table if clusters.is_empty() => terminal::print(format_args!(
            "The repository {} has no backup. A backup is in a folder directly below it, named by its cluster id.",
            repository.location()
        )),
        Output::Table => terminal::print(clusters.iter().map(table).collect::<Vec<_>>().join("\n\n")),
    }
}

fn summarize(id: String, catalog: &Catalog) -> ClusterListing {
    let existing = catalog.names_at(None);
    let mut tenants = BTreeMap::<&str, TenantListing>::new();
    for history in catalog.timelines.iter().flat_map(|index| index.histories()) {
        let name = history.key().name.as_str();
        let tenant = tenants.entry(name).or_default();
        (tenant.name, tenant.deleted) = (name.to_owned(), !existing.contains(name));
        tenant.points = merge(tenant.points.drain(..).chain(points(&history)).collect());
        for full in history.tenant().fulls.values() {
            let Some(completed) = full.completed else { continue };
            tenant.last_verified = tenant.last_verified.max(full.verified.map(|point| Time(point.time_ms)));
            (tenant.last_full, tenant.full_bytes) = (tenant.last_full, tenant.full_bytes).max((Some(Time(completed.time_ms)), full.bytes));
        }
    }
    ClusterListing {
        id,
        bytes: catalog.timelines.iter().map(|index| index.bytes).sum(),
        tenants: tenants.into_values().collect(),
    }
}

/// Returns a range for each recovery point whose chain has no gap.
fn points(history: &TenantHistory<'_>) -> impl Iterator<Item = PointRange> {
    let spans: Vec<_> = history.coverages().into_iter().filter_map(|coverage| coverage.points).collect();
    let moments = history.points().into_iter().map(|point| point.moment());
    let covered = moments.filter(move |moment| spans.iter().any(|(first, last)| (first..=last).contains(&moment)));
    covered.map(|moment| PointRange {
        from: Time(moment.time_ms),
        to: Time(moment.time_ms),
    })
}

/// Joins the ranges between which a restore would refuse no time.
fn merge(mut ranges: Vec<PointRange>) -> Vec<PointRange> {
    ranges.sort();
    let mut merged: Vec<PointRange> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if range.from.0.saturating_sub(last.to.0) <= MAX_POINT_AGE_MS => last.to = last.to.max(range.to),
            _ => merged.push(range),
        }
    }
    merged
}

/// A tenant has one row for each range, newest first.
fn table(cluster: &ClusterListing) -> String {
    let time = |time: Option<Time>| time.map_or_else(|| "-".to_owned(), |time| clock::format(time.0));
    let mut rows = vec![["TENANT", "FIRST POINT", "LAST POINT", "LAST FULL", "SIZE", "LAST VERIFIED"].map(str::to_owned)];
    for tenant in &cluster.tenants {
        let mut ranges = tenant.points.iter().rev();
        let newest = ranges.next();
        rows.push([
            format!("{}{}", tenant.name, if tenant.deleted { " (deleted)" } else { "" }),
            time(newest.map(|range| range.from)),
            time(newest.map(|range| range.to)),
            time(tenant.last_full),
            BinaryBytes(tenant.full_bytes).to_string(),
            time(tenant.last_verified),
        ]);
        rows.extend(ranges.map(|range| ["", &time(Some(range.from)), &time(Some(range.to)), "", "", ""].map(str::to_owned)));
    }
    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(String::len)
            .max()
            .unwrap_or_default()
    };
    let widths: [usize; 6] = std::array::from_fn(width);
    let mut text = format!("Cluster {}: {}", cluster.id, BinaryBytes(cluster.bytes));
    for row in &rows {
        let line: String = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}  ")).collect();
        text.push('\n');
        text.push_str(line.trim_end());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_ends_where_a_restore_would_find_no_point() {
        let range = |from, to| PointRange {
            from: Time(from),
            to: Time(to),
        };
        let points = [240_001, 0, 120_000, 250_000].map(|time| range(time, time));
        assert_eq!(merge(points.into()), [range(0, 120_000), range(240_001, 250_000)]);
    }
}
