//! `kvbackup list`. It reads only the names of objects, so it needs no key.

use std::collections::BTreeMap;

use indicatif::BinaryBytes;
use serde::{Serialize, Serializer};

use super::terminal;
use crate::{
    catalog::{self, Catalog, MAX_POINT_AGE_MS, TimelineIndex},
    clock,
    error::{Error, Result},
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
    /// The histories of each shard that has several.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    histories: Vec<History>,
}

#[derive(Serialize)]
struct History {
    shard: u32,
    writer: String,
    timeline: String,
    from: Time,
    to: Time,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct TenantListing {
    name: String,
    deleted: bool,
    /// Whether its newest chain has an object that is marked as damaged.
    damaged: bool,
    points: Vec<PointRange>,
    last_full: Option<Time>,
    /// The size of the last full copy.
    full_bytes: u64,
    /// The newest recovery point that a drill has restored.
    last_verified: Option<Time>,
}

/// A period in which every time can be restored.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PointRange {
    from: Time,
    to: Time,
    writer: String,
    /// Whether the shard has lost data after this period.
    before_loss: bool,
    /// The shard of these points, if another one had the tenant at the end of the period, and may have served it.
    #[serde(skip_serializing_if = "Option::is_none")]
    second_copy_on: Option<u32>,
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
        clusters.push(summarize(id, catalog));
    }
    match arguments.output {
        Output::Json => {
            let json = serde_json::to_string_pretty(&Listing { clusters });
            terminal::print(json.map_err(|error| Error::internal(error.to_string()))?)
        }
        Output::Table if clusters.is_empty() => terminal::print(format_args!(
            "The repository {} has no backup. A backup is in a folder directly below it, named by its cluster id.",
            repository.location()
        )),
        Output::Table => terminal::print(clusters.iter().map(table).collect::<Vec<_>>().join("\n\n")),
    }
}

fn summarize(id: String, mut catalog: Catalog) -> ClusterListing {
    let mut tenants = BTreeMap::<String, TenantListing>::new();
    let mut existing = catalog.names_at(None);
    let mut histories = Vec::new();
    for index in catalog.forks() {
        let living = index.tenants.iter().filter(|(_, tenant)| tenant.end.is_none());
        existing.extend(living.map(|(key, _)| key.name.as_str()));
        histories.push(History {
            shard: index.timeline.shard,
            writer: index.timeline.writer.clone(),
            timeline: index.timeline.directory(),
            from: Time(index.timeline.started_ms),
            to: Time(index.last_point_ms(None).unwrap_or_default()),
        });
    }
    for index in &catalog.timelines {
        for history in index.histories() {
            let name = &history.key().name;
            let tenant = tenants.entry(name.clone()).or_default();
            tenant.name = name.clone();
            tenant.deleted = !existing.contains(name.as_str());
            let outdated = catalog.copies(name).outdated(&index.timeline, history.key());
            let fulls = history
                .tenant()
                .fulls
                .iter()
                .filter_map(|(id, full)| Some((full.completed?, *id, full)))
                .filter(|(completed, ..)| !outdated.iter().any(|period| period.contains(&completed.time_ms)));
            let verified = fulls.clone().filter_map(|(_, _, full)| Some(Time(full.verified?.time_ms)));
            tenant.last_verified = tenant.last_verified.max(verified.max());
            let newest = fulls.max_by_key(|(completed, ..)| completed.time_ms);
            if let Some((completed, id, full)) = newest.filter(|(completed, ..)| Some(Time(completed.time_ms)) > tenant.last_full) {
                let copy = history.coverage(id, completed);
                tenant.last_full = Some(Time(completed.time_ms));
                tenant.full_bytes = full.bytes;
                tenant.damaged = index.damaged.iter().any(|object| copy.may_need(history.key(), object));
            }
        }
    }
    catalog.timelines.iter_mut().for_each(TimelineIndex::remove_damaged);
    for index in &catalog.timelines {
        let mut periods = BTreeMap::<_, Vec<_>>::new();
        let is_lost = catalog.timelines.iter().any(|next| next.follows(index));
        for history in index.histories() {
            periods.entry(&history.key().name).or_default().extend(merge(history.periods()));
        }
        // The highest storage id is the last.
        let has_moved: BTreeMap<_, _> = index.tenants.iter().map(|(key, tenant)| (&key.name, tenant.has_moved())).collect();
        for (name, periods) in periods {
            let points = &mut tenants.entry(name.clone()).or_default().points;
            let periods = merge(periods);
            points.extend(periods.iter().map(|period| PointRange {
                from: Time(period.0),
                to: Time(period.1),
                writer: index.timeline.writer.clone(),
                before_loss: is_lost && has_moved.get(name) == Some(&false) && Some(period) == periods.last(),
                second_copy_on: is_second_copy(&catalog, index, name, period.1).then_some(index.timeline.shard),
            }));
            points.sort_by_key(|range| range.to);
        }
    }
    ClusterListing {
        id,
        bytes: catalog.timelines.iter().map(|index| index.bytes).sum(),
        tenants: tenants.into_values().collect(),
        histories,
    }
}

/// Whether a restore uses a timeline's recovery point of a tenant only if the user names that timeline.
fn is_second_copy(catalog: &Catalog, index: &TimelineIndex, name: &str, point_ms: u64) -> bool {
    let copies = catalog.copies(name);
    let own = copies
        .iter()
        .filter(|copy| copy.index.timeline == index.timeline && copy.from_ms <= point_ms);
    own.last().is_some_and(|own| {
        let outdated = copies.outdated(&index.timeline, own.key);
        outdated.iter().any(|period| period.contains(&point_ms)) || copies.rival(own, point_ms).is_some()
    })
}

/// Joins the periods between which a restore would refuse no time.
fn merge(mut periods: Vec<(u64, u64)>) -> Vec<(u64, u64)> {
    periods.sort();
    let mut merged: Vec<(u64, u64)> = Vec::new();
    for (from, to) in periods {
        match merged.last_mut() {
            Some((_, end)) if from.saturating_sub(*end) <= MAX_POINT_AGE_MS => *end = to.max(*end),
            _ => merged.push((from, to)),
        }
    }
    merged
}

/// A tenant has one row for each range, newest first.
fn table(cluster: &ClusterListing) -> String {
    let time = |time: Option<Time>| time.map_or_else(|| "-".to_owned(), |time| clock::format(time.0));
    let mut rows = vec![["TENANT", "FIRST POINT", "LAST POINT", "LAST FULL", "SIZE", "LAST VERIFIED", ""].map(str::to_owned)];
    for tenant in &cluster.tenants {
        let mut ranges = tenant.points.iter().rev();
        let newest = ranges.next();
        let has_several_writers = tenant
            .points
            .iter()
            .any(|range| newest.is_some_and(|newest| newest.writer != range.writer));
        let notes = |range: &PointRange| {
            let writer = (has_several_writers || !cluster.histories.is_empty()).then(|| format!("(writer {}) ", range.writer));
            let copy = range.second_copy_on.map(|shard| format!("(second copy, on shard {shard}) "));
            writer.unwrap_or_default() + &copy.unwrap_or_default() + if range.before_loss { "(then the shard lost data) " } else { "" }
        };

        rows.push([
            format!("{}{}", tenant.name, if tenant.deleted { " (deleted)" } else { "" }),
            time(newest.map(|range| range.from)),
            time(newest.map(|range| range.to)),
            time(tenant.last_full),
            BinaryBytes(tenant.full_bytes).to_string(),
            time(tenant.last_verified),
            newest.map(notes).unwrap_or_default() + if tenant.damaged { "(damaged: needs a new full copy)" } else { "" },
        ]);
        rows.extend(ranges.map(|range| ["", &time(Some(range.from)), &time(Some(range.to)), "", "", "", &notes(range)].map(str::to_owned)));
    }

    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(String::len)
            .max()
            .unwrap_or_default()
    };
    let widths: [usize; 7] = std::array::from_fn(width);
    let mut text = format!("Cluster {}: {}", cluster.id, BinaryBytes(cluster.bytes));
    for row in &rows {
        let line: String = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}  ")).collect();
        text.push('\n');
        text.push_str(line.trim_end());
    }

    let histories = cluster.histories.iter().map(
        |History {
             shard, timeline, from, to, ..
         }| {
            let from = clock::format(from.0);
            let to = clock::format(to.0);
            format!("\nShard {shard} has several histories: --writer {timeline} selects the one from {from} to {to}.")
        },
    );
    text.extend(histories);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_ends_where_a_restore_would_find_no_point() {
        let points = [240_001, 0, 120_000, 250_000].map(|time| (time, time));
        assert_eq!(merge(points.into()), [(0, 120_000), (240_001, 250_000)]);
    }
}
