//! From the version that `e2e/upgrade-from` names to this one and back, while clients write: `make test-upgrade-cluster`.
//!
//! Two clusters go through it side by side, so that each operator meets the members of each version. Alone in its file, because it
//! replaces the operator and the definitions.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::time::{Duration, Instant};

use anyhow::Result;
use kvfleet_e2e::{
    chart, manifest,
    namespace::{Namespace, PATIENCE},
    probe::{Credentials, Probe, UNTIL_ENDED},
    time_limit, wait,
};
use serde_json::json;

const CLUSTER: &str = "kvcluster/store";
const MEMBERS: &str = "app.kubernetes.io/name=kvnode";

fn install_the_version_before() -> Result<()> {
    let source = format!("{}/before-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    chart::script("dev/source-before", &[&source, "charts"])?;
    let release = [
        "upgrade",
        "--install",
        "kvfleet",
        &format!("{source}/charts/kvfleet"),
        "--create-namespace",
    ];
    let options = [
        "--reset-values",
        "--force-conflicts",
        "--set=image.tag=before,node.image.tag=before",
    ];
    chart::helm(&[&release[..], &options].concat())?;
    std::fs::remove_dir_all(source)?;
    chart::settled()
}

/// Each member's pod, and how often its process was started again.
fn processes(namespace: &Namespace) -> Result<[String; 2]> {
    let field = |field| namespace.field_of_pods(MEMBERS, field);
    Ok([field(".metadata.uid")?, field(".status.containerStatuses[0].restartCount")?])
}

/// Changes the operator. The new one obeys an edit of each kind, and has then restarted no member and changed no token.
fn change_operator(namespaces: [&Namespace; 2], round: u32, change: impl FnOnce() -> Result<()>) -> Result<()> {
    let state = |namespace: &Namespace| anyhow::Ok((processes(namespace)?, Credentials::of(namespace, "acme")?.token));
    let before = namespaces.map(state);
    change()?;
    for (namespace, before) in namespaces.into_iter().zip(before) {
        // Ready for a generation that the operator before never saw: this one has no step left to take.
        namespace.patch(CLUSTER, &json!({"spec": {"limits": {"scanItems": 500 + round}}}).to_string())?;
        namespace.patch("tenant/acme", &json!({"spec": {"quota": {"keys": 900_000 + round}}}).to_string())?;
        namespace.ready(CLUSTER)?;
        namespace.ready("tenant/acme")?;
        assert_eq!(state(namespace)?, before?, "{}, round {round}", namespace.name);
    }
    Ok(())
}

fn change_members(tags: &[(&Namespace, &str)]) -> Result<()> {
    for (namespace, tag) in tags {
        namespace.patch(CLUSTER, &json!({"spec": {"image": {"tag": tag}}}).to_string())?;
    }
    tags.iter().try_for_each(|(namespace, tag)| runs(namespace, tag))
}

fn runs(namespace: &Namespace, tag: &str) -> Result<()> {
    let images = vec![format!("localhost/kvfleet-node:{tag}"); 3].join(" ");
    wait::until_true(&format!("{} runs {tag} and is Ready", namespace.name), PATIENCE, || {
        Ok(namespace.field_of_pods(MEMBERS, ".spec.containers[0].image")? == images && namespace.condition(CLUSTER, "Ready", "True")?)
    })
    .map(drop)
}

#[test]
fn operator_first_members_first_and_back() -> Result<()> {
    let begun = Instant::now();
    let done = |what: &str| println!("{:>4} s: {what}", begun.elapsed().as_secs());
    // Dropped last: a namespace that fails prints the log of the operator that failed.
    let _restore = chart::Restore;
    install_the_version_before()?;
    let (operator_first, members_first) = (Namespace::new("operator-first")?, Namespace::new("members-first")?);
    let both = [&operator_first, &members_first];
    for namespace in both {
        namespace.apply(&manifest::store("store", 3, ""))?;
    }
    let mut loads = Vec::new();
    for namespace in both {
        let probe = Probe::start(namespace)?;
        runs(namespace, "before")?;
        // Not from the start: the group first rises to the highest level of its version, as one in use has.
        namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"holdLevel":true}}}"#)?;
        namespace.ready(CLUSTER)?;
        namespace.ready("tenant/acme")?;
        loads.push(probe.load(&Credentials::of(namespace, "acme")?, "upgrade", 1, UNTIL_ENDED)?);
    }
    done("the version before serves");

    change_members(&[(&members_first, "dev")])?;
    done("new members under the old operator");
    change_operator(both, 1, || chart::install(&[]))?;
    runs(&operator_first, "before")?;
    done("the new operator has restarted no member");
    change_members(&[(&operator_first, "dev"), (&members_first, "before")])?;
    done("members upgraded, and members rolled back, under the new operator");
    change_operator(both, 2, || {
        chart::helm(&["rollback", "kvfleet", "--force-conflicts"])?;
        chart::settled()
    })?;
    assert!(chart::helm(&["get", "manifest", "kvfleet"])?.contains("kvfleet-operator:before"));
    done("the chart is rolled back, and the old operator has restarted no member");

    for load in &mut loads {
        load.end();
    }
    for load in loads {
        let report = load.report()?;
        done(&format!("{report:?}"));
        report.assert_sound();
        let gap = Duration::from_secs_f64(report.largest_gap_ms / 1e3);
        time_limit::check("largest gap between acknowledged writes", gap, Duration::from_secs(10));
    }
    Ok(())
}
