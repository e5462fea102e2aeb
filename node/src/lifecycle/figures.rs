//! Lets the metrics port see a member, once there is one.

use std::sync::Arc;

use super::{disk_watch::DiskSpace, used::Used};
use crate::{
    admin::Member,
    http::relay::Relay,
    peer::Transport,
    storage::FlushWatch,
    telemetry::metrics::{Figure, MemberFigures, parts},
};

/// From now on scrapes show these.
pub(super) fn show(
    figures: &MemberFigures,
    member: &Member,
    transport: Transport,
    disk: DiskSpace,
    used: Used,
    flushes: FlushWatch,
    relay: Arc<Relay>,
) {
    // Not the member as a whole: through its registry the figures would hold themselves.
    let (health, group, views, log) = (
        member.health.clone(),
        member.group.clone(),
        member.views.clone(),
        member.log.clone(),
    );
    figures.show(move || {
        let mut figures = states(false, health.is_ready(), &used);
        figures.extend(disk.figures());
        figures.extend(disk.history());
        figures.extend(parts::raft(&group.status(), &group.snapshots()));
        figures.extend(parts::state(&views.latest()));
        figures.extend(parts::log(&log.metrics()));
        figures.extend(parts::storage(flushes.figures()));
        figures.extend(parts::peers(transport.traffic(), transport.refused_hellos()));
        figures.extend(relay.figures());
        figures
    });
}

/// A member without a group has no figures of it, and zeros would look like some.
pub(super) fn show_quarantined(figures: &MemberFigures, used: Used) {
    figures.show(move || states(true, false, &used));
}

fn states(quarantined: bool, ready: bool, used: &Used) -> Vec<Figure> {
    vec![
        Figure::gauge(
            "quarantined",
            "1 while the member cannot vouch for its data and waits to be replaced",
            quarantined,
        ),
        Figure::gauge("ready", "1 while /readyz answers 200", ready),
        Figure::gauge("storage_bytes", "Bytes of the data directory", used.bytes()),
    ]
}
