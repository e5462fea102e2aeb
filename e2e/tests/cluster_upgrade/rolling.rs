//! A rolling upgrade and rollback under write load. Two clusters take the steps in different orders, so that each operator version manages
//! members of each version.

use std::time::{Duration, Instant};

use anyhow::Result;
use kvfleet_e2e::{
    chart, manifest,
    namespace::Namespace,
    probe::{Credentials, Probe, UNTIL_ENDED},
    time_limit,
};

use crate::steps::{CLUSTER, await_image, change_operator, set_tag};

fn set_member_images(tags: &[(&Namespace, &str)]) -> Result<()> {
    tags.iter().try_for_each(|(namespace, tag)| set_tag(namespace, tag))?;
    tags.iter().try_for_each(|(namespace, tag)| await_image(namespace, 3, tag))
}

pub fn upgrade_and_roll_back(release: &str) -> Result<()> {
    let start = Instant::now();
    let log_step = |step: &str| println!("{:>4} s: {step}", start.elapsed().as_secs());
    let (operator_first, members_first) = (Namespace::new("operator-first")?, Namespace::new("members-first")?);
    let both = [&operator_first, &members_first];
    for namespace in both {
        namespace.apply(&manifest::store("store", 3, ""))?;
    }
    let mut loads = Vec::new();
    for namespace in both {
        let probe = Probe::start(namespace)?;
        await_image(namespace, 3, release)?;
        // Set after formation, so that the group first reaches the highest feature level of its version, like a cluster in production.
        namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"holdLevel":true}}}"#)?;
        namespace.ready(CLUSTER)?;
        namespace.ready("tenant/acme")?;
        loads.push(probe.load(&Credentials::of(namespace, "acme")?, "upgrade", 1, UNTIL_ENDED)?);
    }
    log_step("the release serves");

    set_member_images(&[(&members_first, "dev")])?;
    log_step("new members under the old operator");
    change_operator(&both, 1, || chart::install(&[]))?;
    await_image(&operator_first, 3, release)?;
    log_step("the new operator has restarted no member");
    set_member_images(&[(&operator_first, "dev"), (&members_first, release)])?;
    log_step("members upgraded, and members rolled back, under the new operator");
    change_operator(&both, 2, || {
        chart::helm(&["rollback", "kvfleet", "--force-conflicts"])?;
        chart::await_rollout()
    })?;
    assert!(chart::helm(&["get", "manifest", "kvfleet"])?.contains(&format!("kvfleet-operator:{release}")));
    log_step("the chart is rolled back, and the old operator has restarted no member");

    for load in &mut loads {
        load.end();
    }
    for load in loads {
        let report = load.report()?;
        log_step(&format!("{report:?}"));
        report.assert_consistent();
        let gap = Duration::from_secs_f64(report.largest_gap_ms / 1e3);
        time_limit::check("largest gap between acknowledged writes", gap, Duration::from_secs(10));
    }
    Ok(())
}
