//! The maintenance window and the status of rolling restarts.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{duration::Duration, rules};

/// The times at which members may be restarted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Window {
    /// The start time in cron syntax: minute, hour, day of month, month, day of week. `0 2 * * SAT` is 02:00 each Saturday.
    #[schemars(length(max = 128), extend("x-kubernetes-validations" = schedule_rules()))]
    pub schedule: String,

    /// The window's length, from 1m to 168h.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("maintenance.window.duration", "1m", "168h")))]
    pub duration: Duration,

    /// The IANA time zone of the schedule, such as Europe/Berlin. Default UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub time_zone: Option<String>,
}

fn schedule_rules() -> rules::Rules {
    let five_fields = "self.matches('^[-*/,0-9A-Za-z]+( +[-*/,0-9A-Za-z]+){4}$')";
    let field = |value: &str| {
        let item = format!(r"(\*|({value})(-({value}))?)(/0*[1-9]\d*)?");
        format!("{item}(,{item})*")
    };
    let values = [
        r"0*[1-5]?\d",
        r"0*(1?\d|2[0-3])",
        r"0*([1-9]|[12]\d|3[01])",
        "0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec",
        "0*[0-7]|sun|mon|tue|wed|thu|fri|sat",
    ];
    let in_range = values.map(field).join(" +");
    // A day of the week that starts with `*` cannot stand in for the day of the month. The operator reports the rarer cases.
    let short_month = "(0?[2469]|11|feb|apr|jun|sep|nov)";
    let no_such_date = format!(r"\S+ +\S+ +(3[01]([-,]3[01])* +(0?2|feb)|31 +{short_month}(,{short_month})*) +\*");
    [
        rules::rule(
            five_fields,
            "maintenance.window.schedule must be five cron fields (minute, hour, day of the month, month, day of the week): 0 2 * * SAT",
        ),
        rules::ratcheted(
            &format!("!{five_fields} || self.matches(r'(?i)^{in_range}$')"),
            "maintenance.window.schedule must have minutes 0-59, hours 0-23, days 1-31, months 1-12 or JAN-DEC, and days of the week 0-7 \
             or SUN-SAT, each as *, a value, a range or a list, with an optional /step",
        ),
        rules::ratcheted(
            &format!("!self.matches(r'(?i)^{no_such_date}')"),
            "maintenance.window.schedule never opens, because its months do not have that day: choose a date that exists",
        ),
    ]
    .concat()
}

/// The state of `maintenance.window`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WindowStatus {
    /// Whether members may be restarted now.
    pub open: bool,
    /// The next opening time. Absent while the window is open, or if it never opens, which the conditions then report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_opening: Option<Time>,
}

/// The state that lets a rollout continue after an operator restart.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// The last pod template with which all members were ready. It is restored if a newer one fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_good: Option<Template>,

    /// The member that is being restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarting: Option<RestartStatus>,

    /// Details of a stuck rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck: Option<StuckStatus>,

    /// The last four images that all members ran, oldest first. One that can no longer read the data is not rolled out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<KnownImage>,
}

/// The inputs of a pod template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Template {
    /// The annotation `kvfleet.dev/spec-hash` of its pods.
    pub hash: String,
    /// The image.
    pub image: String,
    /// The image's pull policy.
    pub pull_policy: String,
    /// The spec fields that affect a pod and differ from their defaults, as JSON.
    pub fields: String,
}

/// A restart of one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestartStatus {
    /// The pod's name.
    pub pod: String,
    /// The uid of the pod being evicted. Absent once it is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
    /// The hash of the new pod's template.
    pub hash: String,
    /// The time when the restart began or, later, when the old pod was deleted.
    pub since: Time,
}

/// A rollout that has stopped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StuckStatus {
    /// The generation of the spec that failed. Any later one is retried.
    pub generation: i64,
    /// The hash of the template that failed.
    pub hash: String,
    /// The pod that failed to start. Absent if the image was rejected before any restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// The error.
    pub cause: String,
    /// The time it stopped.
    pub since: Time,
}

/// The capabilities that an image's binary has reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KnownImage {
    /// The image.
    pub image: String,
    /// The highest supported feature level; 0 for release 0.1.0, which has none.
    pub highest_level: u32,
    /// The format version of its data directories.
    pub format: u32,
}
