//! Collects the tenants' meters at intervals, and builds the member's report.

use std::sync::Arc;

use kvfleet_api::activity::ActivityReport;
use tokio::{
    sync::Mutex,
    time::{Instant, MissedTickBehavior, interval_at},
};

use super::{
    history::{History, INTERVAL},
    interval::{Boundary, CostRanking},
    usage::fullest_tenants,
};
use crate::{raft::Group, state::Views, telemetry::signals::SignalSource};

/// The source of a member's [`ActivityReport`]. Cheap to clone.
#[derive(Clone)]
pub struct ActivityReporter {
    member: Arc<str>,
    shard: u32,
    group: Group,
    views: Views,
    signals: SignalSource,
    /// A report visits every tenant. The lock limits that work to one thread, however many clients ask.
    history: Arc<Mutex<History>>,
}

impl ActivityReporter {
    pub fn new(member: &str, shard: u32, group: Group, views: Views, signals: SignalSource) -> Self {
        ActivityReporter {
            member: member.into(),
            shard,
            history: Arc::new(Mutex::new(History::new(boundary(&signals)))),
            group,
            views,
            signals,
        }
    }

    /// Ends an interval every ten seconds. Never returns.
    pub async fn run(self) {
        let mut ticks = interval_at(Instant::now() + INTERVAL, INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.with_history(ActivityReporter::end_interval).await;
        }
    }

    /// Returns the report, with the names of tenants, and with the usage of the tenant with `uid`. Returns `None` during a shutdown.
    pub(super) async fn report(&self, uid: Option<String>) -> Option<ActivityReport> {
        self.with_history(move |reporter, history| reporter.build(history, uid.as_deref()))
            .await
    }

    /// Runs `work` on a blocking thread, because it takes milliseconds with thousands of tenants.
    async fn with_history<T: Send + 'static>(&self, work: impl FnOnce(&Self, &mut History) -> T + Send + 'static) -> Option<T> {
        let mut history = Arc::clone(&self.history).lock_owned().await;
        let reporter = self.clone();
        tokio::task::spawn_blocking(move || work(&reporter, &mut history)).await.ok()
    }

    fn end_interval(&self, history: &mut History) {
        let view = self.views.latest();
        let mut costs = CostRanking::default();
        self.group.scheduler().meters().end_interval(
            |tenant| view.limits(tenant).is_some(),
            |tenant, reading| costs.add(view.tenant_by_id(tenant), reading),
        );
        history.end_interval(boundary(&self.signals), costs.finish());
    }

    fn build(&self, history: &History, uid: Option<&str>) -> ActivityReport {
        let view = self.views.latest();
        let mut costs = CostRanking::default();
        let meters = self.group.scheduler().meters();
        meters.read_interval(|tenant, reading| costs.add(view.tenant_by_id(tenant), reading));
        let (recent, minutes) = history.periods(boundary(&self.signals), costs.finish());

        let mut report = ActivityReport::default();
        report.member = self.member.to_string();
        report.shard = self.shard;
        report.is_leader = self.group.leader_locator().own_term().is_some();
        report.recent = recent;
        report.minutes = minutes;
        report.usage = fullest_tenants(&view, uid);
        report
    }
}

fn boundary(signals: &SignalSource) -> Boundary {
    Boundary {
        at: Instant::now(),
        unix_ms: crate::runtime::wall_ms(),
        signals: signals.sample(),
    }
}
