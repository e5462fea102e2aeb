//! Chooses a recovery point of a backup, and shows the command that restores it. The console itself restores nothing.

use std::collections::BTreeSet;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kvfleet_crds::{KvBackup, KvBackupStatus};
use maud::{Html, html};

use crate::{
    connect::Kubernetes,
    console::{
        data::{Data, Target},
        route::{BackupId, ClusterId, RestoreQuery},
        view::{
            self, Icon, Tone,
            timeline::{Timeline, TimelineEvent},
        },
    },
    error::{Error, Result},
    fleet::related::TenantSummary,
    operations::TypedTime,
    output::shell_word,
};

pub struct Restore<'a> {
    pub id: &'a BackupId,
    pub cluster: &'a ClusterId,
    pub backup: &'a KvBackup,
    pub status: &'a KvBackupStatus,
    pub query: &'a RestoreQuery,
}

impl Restore<'_> {
    pub fn render(&self, data: &Data, kubernetes: &Kubernetes) -> Html {
        let now = Timestamp::now();
        let time = self.time(now);
        let timeline = self.timeline(now, time.clone().ok().flatten());
        let url = |time: Timestamp| {
            self.id.url(RestoreQuery {
                time: Some(time.to_string()),
                ..self.query.clone()
            })
        };
        let has_earlier = !self.status.earlier_clusters.is_empty();
        let points = html! {
            @match &timeline {
                Some(timeline) => {
                    (timeline.render(url))
                    p.footnote { (Icon::Info) "Past outages are not shown. A restore into one fails, and lists the nearest points." }
                },
                None => (view::empty(Icon::Clock, "No recovery point is known", "The status reports none for this source.")),
            }
            @if has_earlier && self.query.source.is_none() {
                p.footnote { (Icon::Backup) "The repository also has an earlier cluster. To restore it, choose it as the source." }
            }
        };
        let form = html! { .restore {
            (self.fields(data, kubernetes))
            @match (&time, &timeline) {
                (Err(error), _) => (view::callout(Tone::Warning, "Invalid time", &view::message(&error.message))),
                (Ok(_), Some(timeline)) => (self.result(data, kubernetes, timeline)),
                (Ok(_), None) => {},
            }
        } };
        html! {
            (view::panel("points", "Recovery points", timeline.as_ref().map_or("", |_| "Click to choose a time (UTC)"), &points))
            @if timeline.is_some() || has_earlier { (view::panel("restore", "Restore", "", &form)) }
        }
    }

    fn time(&self, now: Timestamp) -> Result<Option<Timestamp>> {
        let now = Timestamp::from_second(now.as_second()).unwrap_or(now);
        let typed = self.query.time.as_deref().filter(|text| !text.trim().is_empty());
        typed
            .map(|text| TypedTime::parse(text).map_err(Error::usage)?.resolve(now))
            .transpose()
    }

    fn timeline(&self, now: Timestamp, chosen: Option<Timestamp>) -> Option<Timeline> {
        let status = self.status;
        // Until the operator has seen a new repository, the status describes the previous one.
        let is_stale = status.observed_generation != self.backup.metadata.generation;
        if is_stale && status.repository != Some(self.backup.spec.repository.to_string()) {
            return None;
        }
        if let Some(source) = &self.query.source {
            let earlier = status.earlier_clusters.iter().find(|earlier| earlier.cluster_id == *source)?;
            return Some(Timeline {
                start: earlier.from.0,
                covered_until: earlier.to.0,
                end: earlier.to.0,
                chosen,
                events: Vec::new(),
            });
        }
        let event = |label, icon, tone, time: Option<&Time>| time.map(|&Time(time)| TimelineEvent { label, icon, tone, time });
        let passed = status.last_drill.as_ref();
        let failed = status.drills.failure.as_ref();
        let events = [
            event("Last full copy", Icon::Backup, Tone::Info, status.last_full.as_ref()),
            event("Drill passed", Icon::Check, Tone::Good, passed.map(|drill| &drill.time)),
            event("Drill failed", Icon::Cross, Tone::Bad, failed.map(|drill| &drill.time)),
        ];
        let start = status.earliest_point.as_ref().or(status.last_full.as_ref())?.0;
        let covered_until = status.behind_since.as_ref().map_or(now, |time| time.0).max(start);
        Some(Timeline {
            start,
            covered_until,
            end: now.max(covered_until),
            chosen,
            events: events.into_iter().flatten().collect(),
        })
    }

    fn fields(&self, data: &Data, kubernetes: &Kubernetes) -> Html {
        let query = self.query;
        let objects = data.tenants(kubernetes, &self.id.namespace).value;
        let readable = objects
            .iter()
            .flat_map(|objects| &objects.items)
            .filter_map(|object| object.0.as_ref().ok());
        let own = readable.filter(|tenant| ClusterId::of_tenant(tenant) == *self.cluster);
        let tenants: BTreeSet<_> = own
            .map(|tenant| TenantSummary::of(tenant).name)
            .chain(query.tenant.clone())
            .collect();
        let option = |value: &String, chosen: &Option<String>, text: &str| {
            html! { option value=(value) data-key=(value) selected[chosen.as_ref() == Some(value)] { (text) } }
        };
        html! { .field-row data-key="fields" {
            label.field {
                "Time"
                input name="time" value=[&query.time] placeholder="Newest, or a time such as 10m ago" autocomplete="off" spellcheck="false";
            }
            label.field { "Tenant" select name="tenant" {
                option value="" { "All tenants" }
                @for name in &tenants { (option(name, &query.tenant, name)) }
            } }
            @if !self.status.earlier_clusters.is_empty() { label.field { "Source" select name="source" {
                option value="" { "The current cluster" }
                @for earlier in &self.status.earlier_clusters {
                    (option(&earlier.cluster_id, &query.source, &format!("The cluster until {}", earlier.to.0)))
                }
            } } }
        } }
    }

    fn result(&self, data: &Data, kubernetes: &Kubernetes, timeline: &Timeline) -> Html {
        if timeline.chosen.is_some_and(|time| time < timeline.start) {
            let remedy = html! { "Choose " (timeline.start.to_string()) " or later." };
            return view::callout(Tone::Warning, "This time is before the earliest recovery point", &remedy);
        }
        html! {
            @if timeline.chosen.unwrap_or(timeline.end) > timeline.covered_until {
                (view::callout(Tone::Warning, "Later changes may be missing", &html! {
                    "The backup is complete only up to " time { (format!("{:.0}", timeline.covered_until)) } "."
                }))
            }
            .command data-key="command" {
                code #command {
                    "kubectl kv restore"
                    @for argument in self.arguments(data, kubernetes, timeline.chosen) { " " span { (argument) } }
                }
                button.button #copy { (Icon::Copy) "Copy" }
            }
            p.hint {
                "A restore replaces all records of its tenants. The command lists them, and asks first."
                @if self.query.tenant.is_some() { " To restore into another tenant, add " code { "--into NAME" } "." }
            }
        }
    }

    /// Names the context and the namespace, because the terminal's may differ from the console's.
    fn arguments(&self, data: &Data, kubernetes: &Kubernetes, time: Option<Timestamp>) -> Vec<String> {
        let options = match &data.target {
            Target::Fleet(fleet) => Some(&fleet.options),
            Target::Tenant { .. } => None,
        };
        let kubeconfig = options.and_then(|options| std::path::absolute(options.kubeconfig.as_ref()?).ok());
        let flags = [
            ("only", self.query.tenant.clone()),
            ("time", time.map(|time| time.to_string())),
            ("backup", Some(self.id.name.clone())),
            ("cluster-id", self.query.source.clone()),
            ("namespace", Some(self.id.namespace.clone())),
            ("context", kubernetes.context.clone()),
            ("kubeconfig", kubeconfig.map(|file| file.display().to_string())),
        ];
        let mut arguments = vec![shell_word(&self.cluster.name)];
        arguments.extend(self.query.tenant.is_none().then(|| "--all".to_owned()));
        arguments.extend(
            flags
                .into_iter()
                .chain(options.into_iter().flat_map(|options| options.kubectl.selectors()))
                .filter_map(|(flag, value)| Some(format!("--{flag}={}", shell_word(&value?)))),
        );
        arguments
    }
}
