//! A rolling upgrade and its rollback, while clients write. Two clusters go through it side by side, so that each operator meets the
//! members of each version.

use std::time::{Duration, Instant};

use anyhow::Result;
use kvfleet_e2e::{
    chart, manifest,
    namespace::Namespace,
    probe::{Credentials, Probe, UNTIL_ENDED},
    time_limit,
};

use crate::steps::{CLUSTER, change_operator, runs, set_tag};

fn change_members(tags: &[(&Namespace, &str)]) -> Result<()> {
    tags.iter().try_for_each(|(namespace, tag)| set_tag(namespace, tag))?;
    tags.iter().try_for_each(|(namespace, tag)| runs(namespace, 3, tag))
}

pub fn operator_first_members_first_and_back(release: &str) -> Result<()> {
    let begun = Instant::now();
    let done = |what: &str| println!("{:>4} s: {what}", begun.elapsed().as_secs());
    let (operator_first, members_first) = (Namespace::new("operator-first")?, Namespace::new("members-first")?);
    let both = [&operator_first, &members_first];
    for namespace in both {
        namespace.apply(&manifest::store("store", 3, ""))?;
    }
    let mut loads = Vec::new();
    for namespace in both {
        let probe = Probe::start(namespace)?;
        runs(namespace, 3, release)?;
        // Not from the start: the group first rises to the highest level of its version, as one in use has.
        namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"holdLevel":true}}}"#)?;
        namespace.ready(CLUSTER)?;
        namespace.ready("tenant/acme")?;
        loads.push(probe.load(&Credentials::of(namespace, "acme")?, "upgrade", 1, UNTIL_ENDED)?);
    }
    done("the release serves");

    change_members(&[(&members_first, "dev")])?;
    done("new members under the old operator");
    change_operator(&both, 1, || chart::install(&[]))?;
    runs(&operator_first, 3, release)?;
    done("the new operator has restarted no member");
    change_members(&[(&operator_first, "dev"), (&members_first, release)])?;
    done("members upgraded, and members rolled back, under the new operator");
    change_operator(&both, 2, || {
        chart::helm(&["rollback", "kvfleet", "--force-conflicts"])?;
        chart::settled()
    })?;
    assert!(chart::helm(&["get", "manifest", "kvfleet"])?.contains(&format!("kvfleet-operator:{release}")));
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
