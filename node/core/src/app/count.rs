//! Counts all records of a range in one view.

use std::sync::Arc;

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    blocking::blocking,
    principal::Principal,
    read::{PageLimits, ReadInfo, ReadOptions},
    service::App,
};
use crate::{
    protocol::problem::Failure,
    raft::ReadPoint,
    state::{PageSink, Record, ScanRange},
};

/// A page of a count ends only at the limit on the rows that it examines.
const COUNT_PAGE: PageLimits = PageLimits {
    items: usize::MAX,
    memory: 12 << 10,
};

struct CountSink(u64);

impl PageSink for CountSink {
    fn needs_values(&self) -> bool {
        false
    }

    fn add(&mut self, _: &str, _: &Record) -> bool {
        self.0 += 1;
        true
    }
}

impl App {
    /// Counts page by page, so that other reads get a scan slot in between. `verb` is the access to authorise. Fails like [`App::scan`].
    pub async fn count(
        &self,
        principal: &Principal,
        tenant: &str,
        verb: Verb,
        range: &ScanRange,
        options: ReadOptions,
        deadline: Instant,
    ) -> Result<(u64, ReadInfo), Failure> {
        let action = Action::new(tenant, verb, Keys::Range(range), COUNT_PAGE.memory);
        let (admission, point) = self.multi_read_point(principal, &action, options, deadline).await?;

        if has_all_keys(range) {
            let id = admission.tenant().id;
            let ReadPoint { view, now_ms, .. } = point.clone();
            if let Some(count) = blocking(&self.pools.scans, id, deadline, move || view.record_count(id, now_ms)).await? {
                return Ok((count, ReadInfo::new(&point, id)));
            }
        }

        let mut count = 0;
        let mut rest = range.clone();
        loop {
            let view = Arc::clone(&point.view);
            let same_point = ReadPoint { view, ..point };
            let read = self.scan_at(&admission, same_point, rest, COUNT_PAGE, deadline, |_, _| CountSink(0));
            let result = read.await.map_err(explain_deadline)?;
            count += result.page.0;
            match result.next {
                Some(position) => rest = range.clone().after(position),
                None => return Ok((count, result.info)),
            }
        }
    }
}

fn has_all_keys(range: &ScanRange) -> bool {
    let bounds = [&range.start, &range.end, &range.start_after, &range.skip_prefix];
    range.prefix.as_deref().is_none_or(str::is_empty) && bounds.into_iter().all(Option::is_none)
}

fn explain_deadline(failure: Failure) -> Failure {
    if failure.0.code != Code::DeadlineExceeded {
        return failure;
    }
    let detail = "the count did not finish before the deadline; count a smaller range, or wait longer (KV-Timeout). GET /usage has the \
                  number of all records";
    Failure::new(Code::DeadlineExceeded, detail)
}
