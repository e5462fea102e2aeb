//! Tests the plan and the status of a standby.

use std::{sync::Arc, time::Duration};

use kube::ResourceExt;
use kvfleet_api::backup::RestoreReport;
use kvfleet_crds::{KvCluster, conditions::Reason, restore::StandbyMode};
use serde_json::{Value, json};

use super::{
    fixtures::{ID, OTHER_ID, await_restore, config, next, observed},
    job::build,
    metrics::is_current,
    observe::{Observed, failed_attempts},
    status::{Outcome, compose},
    validate::{Blocker, validate},
};
use crate::kvbackup::{outcome::JobOutcome, poll::PollError};

fn cluster(observed: &mut Observed) -> &mut KvCluster {
    Arc::make_mut(observed.cluster.as_mut().unwrap())
}

fn new_standby() -> Observed {
    let mut observed = observed(&format!("from: {{backupRef: daily, clusterId: {OTHER_ID}}}, standby: Follow"));
    await_restore(&mut observed, "undo");
    observed
}

/// A current standby whose pod runs.
fn following() -> Observed {
    let mut observed = new_standby();
    let mut job = build(&observed.restore, &validate(&observed, &config()).unwrap(), None).unwrap();
    job.metadata.uid = Some("j".to_owned());
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": job.name_any(), "uid": "j", "controller": true});
    let pod = json!({"metadata": {"ownerReferences": [owner]}, "status": {"phase": "Running"}});
    observed.job = Some(Arc::new(job));
    observed.pods = vec![Arc::new(serde_json::from_value(pod).unwrap())];
    assert_eq!(
        poll(&mut observed, &[Some(5)], &json!({})),
        "Ready=False/Following Current=True/UpToDate"
    );
    observed
}

fn set_mode(observed: &mut Observed, mode: StandbyMode) {
    let restore = Arc::make_mut(&mut observed.restore);
    restore.spec.standby = Some(mode);
    *restore.metadata.generation.as_mut().unwrap() += 1;
}

/// Stores the status, and returns its conditions.
fn store(observed: &mut Observed, outcome: Outcome) -> String {
    Arc::make_mut(&mut observed.restore).status = Some(compose(observed, outcome));
    let conditions = observed.status().conditions.into_iter();
    Vec::from_iter(conditions.map(|one| format!("{}={}/{}", one.type_, one.status, one.reason))).join(" ")
}

/// Stores a report that claims to be current, with a tenant for each lag in seconds.
fn poll(observed: &mut Observed, lags: &[Option<i64>], fields: &Value) -> String {
    let point = |lag: Option<i64>| lag.map(|lag| observed.now.as_millisecond() - lag * 1_000);
    let tenants: Value = (0..)
        .zip(lags)
        .map(|(index, lag)| json!({"name": format!("t{index}"), "pointMs": point(*lag)}))
        .collect();
    let mut report = json!({"current": true, "listed": true, "tenants": tenants});
    report.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    store(
        observed,
        Outcome::Running(Ok(serde_json::from_value(json!({"standby": report})).unwrap())),
    )
}

fn result(reason: Option<&str>) -> Box<JobOutcome> {
    let failure = reason.map(|reason| serde_json::from_value(json!({"reason": reason, "message": "m"})).unwrap());
    Box::new(JobOutcome {
        time: None,
        report: None,
        failure,
    })
}

fn end(observed: &mut Observed, reason: Option<&str>) -> String {
    let outcome = Outcome::Ended {
        result: result(reason),
        attempt: failed_attempts(&observed.restore),
        inputs_hash: validate(observed, &config()).unwrap().inputs_hash,
    };
    observed.job = None;
    store(observed, outcome)
}

#[test]
fn standby_needs_a_waiting_cluster_at_its_level_and_another_source() {
    for (change, expected) in [
        (
            (|cluster| cluster.spec.initial_restore = None) as fn(&mut KvCluster),
            Reason::INVALID_SPEC,
        ),
        (
            |cluster| cluster.spec.initial_restore = Some("other".to_owned()),
            Reason::INVALID_SPEC,
        ),
        (
            |cluster| cluster.status.as_mut().unwrap().initial_restore = None,
            Reason::INVALID_SPEC,
        ),
        (
            |cluster| cluster.status.as_mut().unwrap().cluster_id = Some(OTHER_ID.to_owned()),
            Reason::INVALID_SPEC,
        ),
    ] {
        let mut observed = new_standby();
        assert_eq!(next(&observed), "start");
        change(cluster(&mut observed));
        let blocker = validate(&observed, &config()).unwrap_err();
        assert_eq!((blocker.reason, blocker.message), (expected, next(&observed)));
    }
}

#[test]
fn only_a_new_promotion_of_a_cluster_that_names_it_completes_without_a_job() {
    for (name, generation, expected) in [("undo", 1, true), ("undo", 2, false), ("other", 1, false)] {
        let mut observed = new_standby();
        set_mode(&mut observed, StandbyMode::Force);
        Arc::make_mut(&mut observed.restore).metadata.generation = Some(generation);
        assert_eq!(next(&observed), "start");
        cluster(&mut observed).spec.initial_restore = Some(name.to_owned());
        cluster(&mut observed).status.as_mut().unwrap().initial_restore = None;
        assert_eq!(next(&observed) == "already promoted", expected, "{name} {generation}");
    }
}

#[test]
fn started_standby_outlives_the_field_but_not_another_initial_restore() {
    let mut observed = following();
    cluster(&mut observed).spec.initial_restore = None;
    assert!(observed.is_standby() && next(&observed) == "follow");
    await_restore(&mut observed, "other");
    assert_eq!(next(&observed), "replace");
    store(&mut observed, Outcome::Starting { cause: None });
    cluster(&mut observed).spec.initial_restore = None;
    assert!(!observed.is_standby());
}

#[test]
fn recreated_cluster_has_none_of_the_old_points() {
    let mut observed = following();
    cluster(&mut observed).status.as_mut().unwrap().cluster_id = Some("new".to_owned());
    assert_eq!(next(&observed), "replace");
    store(&mut observed, Outcome::Starting { cause: None });
    assert_eq!((observed.status().standby, observed.status().oldest_point), (None, None));
}

#[test]
fn standby_is_current_only_if_every_tenant_is() {
    let problem = json!({"problems": [{"tenant": "t0", "reason": "Damaged", "message": "m"}]});
    for (lags, fields, expected, has_lag) in [
        ([Some(1), Some(120)], json!({}), "True/UpToDate", true),
        ([Some(1), Some(121)], json!({}), "False/Behind", true),
        ([Some(1), None], json!({}), "False/Loading", false),
        ([None, Some(121)], json!({}), "False/Behind", false),
        ([Some(1); 2], json!({"listed": false}), "False/Behind", false),
        ([Some(1); 2], json!({"current": false}), "False/Behind", true),
        ([Some(1); 2], problem, "False/Damaged", true),
    ] {
        let mut observed = following();
        assert_eq!(
            poll(&mut observed, &lags, &fields),
            format!("Ready=False/Following Current={expected}")
        );
        assert_eq!(observed.status().oldest_point.is_some(), has_lag, "{lags:?} {fields}");
    }
}

#[test]
fn standby_without_a_report_is_not_current_and_keeps_its_points() {
    for outcome in [
        Outcome::Running(Err(PollError::Timeout)),
        Outcome::Running(Ok(RestoreReport::default())),
        Outcome::Running(Ok(serde_json::from_value(json!({"standby": {}})).unwrap())),
        Outcome::Starting { cause: None },
        Outcome::Started(ID.to_owned()),
        Outcome::Blocked(Blocker::waiting("hibernated")),
        Outcome::ApplyFailed(String::new()),
    ] {
        let mut observed = following();
        let before = observed.status();
        assert!(store(&mut observed, outcome).contains("Current=False") && !is_current(&observed.restore, observed.now));
        assert_eq!(
            (observed.status().standby, observed.status().oldest_point),
            (before.standby, before.oldest_point)
        );
    }
    let observed = following();
    assert_eq!(
        [60, 61].map(|age| is_current(&observed.restore, observed.now + Duration::from_secs(age))),
        [true, false]
    );
}

#[test]
fn status_of_a_standby_is_bounded_in_size_and_rate() {
    let mut observed = following();
    let mut lags = vec![Some(1); 500];
    let before = observed.status();
    lags[499] = Some(60);
    observed.now += Duration::from_secs(14);
    poll(&mut observed, &lags, &json!({}));
    assert_eq!(observed.status(), before);
    observed.now += Duration::from_secs(1);
    poll(&mut observed, &lags, &json!({}));
    let standby = observed.status().standby.unwrap();
    assert_eq!(
        (standby.loaded, standby.tenants.len(), standby.tenants[0].name.as_str()),
        (500, 100, "t499")
    );
}

#[test]
fn follower_is_retried_for_ever_and_is_never_ready() {
    for reason in [Some("Internal"), Some("Damaged"), Some("InvalidArgument"), None] {
        let mut observed = following();
        for seconds in [2, 4, 8, 16, 32, 60, 60] {
            assert!(end(&mut observed, reason).starts_with("Ready=False/Waiting Current=False"));
            assert_eq!(next(&observed), format!("hold Some({seconds}s)"));
            observed.now += Duration::from_secs(seconds);
            assert_eq!(next(&observed), "start");
        }
        poll(&mut observed, &[Some(1)], &json!({}));
        end(&mut observed, reason);
        assert_eq!(next(&observed), "hold Some(2s)", "progress resets the delay");
    }
}

#[test]
fn promotion_waits_for_neither_a_load_nor_a_retry() {
    let mut observed = following();
    poll(&mut observed, &[None], &json!({"loading": 1}));
    set_mode(&mut observed, StandbyMode::Promote);
    assert_eq!(next(&observed), "replace");
    end(&mut observed, Some("Internal"));
    set_mode(&mut observed, StandbyMode::Force);
    assert_eq!(next(&observed), "start");
    cluster(&mut observed).status.as_mut().unwrap().conditions.clear();
    assert_eq!(next(&observed), "start", "a shard is down");
}

#[test]
fn refused_force_stalls_and_keeps_the_tenants_waiting() {
    let mut observed = following();
    set_mode(&mut observed, StandbyMode::Force);
    assert!(end(&mut observed, Some("WrongKey")).ends_with("Stalled=True/WrongKey") && observed.is_standby());
    observed.now += Duration::from_hours(1);
    assert_eq!(next(&observed), "hold Some(15s)");
    observed.identity_version = Some("2".to_owned());
    assert_eq!(next(&observed), "start");
}

#[test]
fn follower_gets_new_settings_unless_it_is_loading() {
    let changes: [fn(&mut Observed); 3] = [
        |observed| observed.repository_versions.push("2".to_owned()),
        |observed| observed.identity_version = Some("2".to_owned()),
        |observed| cluster(observed).spec.priority_class_name = Some("high".to_owned()),
    ];
    for change in changes {
        let mut observed = following();
        change(&mut observed);
        assert_eq!(next(&observed), "replace");
        poll(&mut observed, &[Some(1)], &json!({"loading": 1}));
        assert_eq!(next(&observed), "follow");
        store(&mut observed, Outcome::Running(Err(PollError::Timeout)));
        assert_eq!(next(&observed), "follow");
        poll(
            &mut observed,
            &[None],
            &json!({"loading": 1, "problems": [{"reason": "AccessDenied", "message": "m"}]}),
        );
        assert_eq!(next(&observed), "replace");
    }
}

#[test]
fn follower_on_a_lost_node_is_replaced() {
    for (reason, containers, expected) in [
        ("", "True", "replace"),
        ("", "False", "follow"),
        ("ReadinessGatesNotReady", "True", "follow"),
    ] {
        let mut observed = following();
        let conditions = json!([{"type": "Ready", "status": "False", "reason": reason}, {"type": "ContainersReady", "status": containers}]);
        Arc::make_mut(&mut observed.pods[0]).status.as_mut().unwrap().conditions = serde_json::from_value(conditions).unwrap();
        assert_eq!(next(&observed), expected);
        Arc::make_mut(&mut observed.pods[0]).metadata.deletion_timestamp = Some(observed.now.into());
        assert_eq!(next(&observed), "replace");
    }
}

#[test]
fn promotion_warns_of_tenants_without_data_a_lost_report_and_read_only() {
    for (mode, count, expected) in [
        (StandbyMode::Promote, 25, "apps/t19 and 5 more"),
        (StandbyMode::Force, 0, "report is lost"),
    ] {
        let mut observed = following();
        set_mode(&mut observed, mode);
        cluster(&mut observed).spec.maintenance.read_only = true;
        assert_eq!(store(&mut observed, promoted_without(count)), "Ready=True/Completed");
        let warnings = observed.status().warnings.join("\n");
        assert!(warnings.contains(expected) && warnings.contains("readOnly"), "{warnings}");
    }
}

#[test]
fn forced_promotion_stalls_while_a_tenant_has_no_data() {
    let mut observed = following();
    set_mode(&mut observed, StandbyMode::Force);
    assert!(store(&mut observed, promoted_without(1)).ends_with("Stalled=True/NoBackup") && observed.is_standby());
    assert!(observed.status().conditions[0].message.contains("not served: apps/t0."));
    assert_eq!(store(&mut observed, promoted_without(0)), "Ready=True/Completed");
}

fn promoted_without(tenants: u32) -> Outcome {
    Outcome::Promoted {
        result: result(None),
        without_data: (0..tenants).map(|index| format!("apps/t{index}")).collect(),
    }
}
