//! Serves the member's report on the metrics port and the admin port.

use std::sync::Arc;

use axum::{
    Json,
    extract::RawQuery,
    routing::{MethodRouter, get},
};
use kvfleet_api::{
    Code,
    activity::{ActivityReport, UID_PARAMETER},
};

use super::reporter::ActivityReporter;
use crate::{locked::Locked, protocol::problem::Failure};

/// Whether a report has the names of tenants, in addition to their uids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantNames {
    Shown,
    Hidden,
}

/// The handler of the report. It has no reporter until the member is open. Clones share the reporter.
#[derive(Clone, Default)]
pub struct ActivityEndpoint(Arc<Locked<Option<ActivityReporter>>>);

impl ActivityEndpoint {
    pub fn set_reporter(&self, reporter: ActivityReporter) {
        *self.0.lock() = Some(reporter);
    }

    pub fn route<S: Clone + Send + Sync + 'static>(&self, names: TenantNames) -> MethodRouter<S> {
        let endpoint = self.clone();
        get(move |RawQuery(query): RawQuery| endpoint.respond(query, names))
    }

    async fn respond(self, query: Option<String>, names: TenantNames) -> Result<Json<ActivityReport>, Failure> {
        let unavailable = || {
            Failure::new(
                Code::Draining,
                "the member is starting, stopping or quarantined; ask another member",
            )
        };
        let reporter = self.0.lock().clone().ok_or_else(unavailable)?;
        let uid = query.as_deref().and_then(requested_uid);

        let mut report = reporter.report(uid).await.ok_or_else(unavailable)?;
        if names == TenantNames::Hidden {
            hide_names(&mut report);
        }
        Ok(Json(report))
    }
}

fn requested_uid(query: &str) -> Option<String> {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let (_, uid) = pairs.find(|(name, _)| *name == UID_PARAMETER)?;
    Some(percent_encoding::percent_decode_str(uid).decode_utf8_lossy().into_owned())
}

fn hide_names(report: &mut ActivityReport) {
    let periods = report.minutes.iter_mut().chain([&mut report.recent]);
    let costs = periods.flat_map(|period| &mut period.tenants).map(|cost| &mut cost.tenant);
    let usage = report.usage.iter_mut().map(|usage| &mut usage.tenant);
    costs.chain(usage).for_each(|tenant| tenant.name = None);
}
