//! Tests of pages and increments on a real state machine and its history.

mod model;
mod shard;
mod workload;

use std::{io::Write, time::Duration};

use futures::StreamExt;
use kvfleet_api::{
    Code,
    backup::{IncrementRequest, OmissionReason, Omitted, Position},
};

use self::shard::{KEPT, Shard, Stream, put, timed_delete};
use super::{
    error::CopyError,
    increment::{Increment, IncrementLimits},
    stream,
};
use crate::{
    admin::copier::{Copier, CopyClass},
    changefeed::HistoryLimits,
    state::{Command, TenantId, WorkLimit},
};

const NO_FILES: HistoryLimits = HistoryLimits { bytes: 0, retention: None };
const NO_RETENTION: HistoryLimits = HistoryLimits {
    retention: Some(Duration::ZERO),
    ..KEPT
};

fn since(from: Position) -> IncrementRequest {
    IncrementRequest {
        from,
        ..IncrementRequest::default()
    }
}

fn omitted(tenant: TenantId, reason: OmissionReason) -> [Omitted; 1] {
    [Omitted { id: tenant.0, reason }]
}

impl Shard {
    fn since(&self, from: Position) -> Stream {
        self.increment(&since(from), IncrementLimits::DEFAULT).unwrap()
    }

    fn is_diverged(&self, from: Position) -> bool {
        let mut request = since(from);
        let mut probe = since(from);
        request.from_is_view = true;
        probe.from_is_view = true;
        probe.tenant = Some(u32::MAX);
        let [shard, probe] =
            [request, probe].map(|request| matches!(self.increment(&request, IncrementLimits::DEFAULT), Err(CopyError::Diverged)));
        assert_eq!(shard, probe, "a request for no tenant has the same result");
        shard
    }

    /// Applies each command in its own batch, `step_ms` after the previous one.
    fn run_apart(&mut self, step_ms: u64, commands: impl IntoIterator<Item = Command>) {
        for command in commands {
            self.now_ms += step_ms;
            self.run(command);
        }
    }
}

#[test]
fn quiet_tenants_keep_their_chain_without_history_files() {
    for history in [NO_FILES, NO_RETENTION] {
        let mut shard = Shard::new(history);
        let [busy, idle, quiet] = ["busy", "idle", "quiet"].map(|name| shard.create(name));
        shard.run(put(idle, "old", 1));
        shard.feeds.set_cache_bytes(0);
        let from = shard.position();
        shard.run_apart(10, (0..5).map(|_| put(busy, "k", 1)).chain([put(quiet, "new", 1)]));
        let increment = shard.since(from);
        assert_eq!(increment.begin.omitted, omitted(busy, OmissionReason::History));
        assert_eq!(increment.sections.keys().collect::<Vec<_>>(), [&quiet.0]);
        assert_eq!(increment.keys(quiet), ["new"]);
    }
}

#[test]
fn idle_shard_keeps_its_chain_when_the_history_is_lost() {
    let mut shard = Shard::new(KEPT);
    let acme = shard.create("acme");
    let before = shard.position();
    shard.run(put(acme, "k", 1));
    let from = shard.position();
    shard.run_apart(10, [timed_delete(acme, "absent", 5)]);
    shard.lose_history(KEPT);
    let increment = shard.since(from);
    assert!(increment.begin.is_point() && increment.begin.omitted.is_empty());
    assert_eq!(increment.keys(acme), ["absent"]);
    assert_eq!(shard.since(before).begin.omitted, omitted(acme, OmissionReason::History));
}

#[test]
fn tenant_that_is_deleted_after_the_view_is_omitted() {
    let mut shard = Shard::new(KEPT);
    let acme = shard.create("acme");
    let from = shard.position();
    shard.run(put(acme, "k", 1));
    let point = shard.point();
    let name = "acme".to_owned();
    let uid = "uid-1".to_owned();
    shard.run(Command::DeleteTenant { name, uid });
    let mut increment = Increment::collect(&point, &shard.feeds, &shard.views, &since(from), IncrementLimits::DEFAULT).unwrap();
    let stream = Stream::record(|lines| increment.write_sections(lines).and_then(|()| lines.end(None))).unwrap();
    assert_eq!(stream.begin.omitted, omitted(acme, OmissionReason::History));
}

#[test]
fn damaged_segment_omits_its_tenants() {
    let mut shard = Shard::new(KEPT);
    let acme = shard.create("acme");
    let from = shard.position();
    shard.run(put(acme, "damaged", 1));
    shard.reopen_history(KEPT);
    let path = std::fs::read_dir(shard.history_directory())
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .max()
        .unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    let offset = bytes.windows(7).position(|window| window == b"damaged").unwrap();
    bytes[offset] ^= 1;
    std::fs::write(path, bytes).unwrap();
    assert_eq!(shard.since(from).begin.omitted, omitted(acme, OmissionReason::History));
}

#[test]
fn position_of_another_history_is_a_conflict() {
    for (history, cache_bytes, restarts) in [
        (KEPT, 1 << 20, false),
        (KEPT, 0, true),
        (NO_RETENTION, 0, false),
        (NO_FILES, 0, false),
    ] {
        let mut shard = Shard::new(history);
        shard.feeds.set_cache_bytes(cache_bytes);
        let acme = shard.create("acme");
        let fork = shard.position();
        // The lost history had two more changes just after the fork. This one uses their revisions a minute later.
        let lost = Position {
            revision: fork.revision + 2,
            time_ms: fork.time_ms + 5,
        };
        assert!(shard.is_diverged(lost), "the shard is behind");
        shard.now_ms += 60_000;
        shard.run_apart(10, (0..6).map(|_| put(acme, "k", 1)));
        if restarts {
            shard.reopen_history(history);
        }
        assert!(shard.is_diverged(lost), "{history:?}, {cache_bytes}");
        assert!(!shard.is_diverged(fork));
    }
}

#[test]
fn view_of_a_shorter_and_later_history_is_a_conflict() {
    // The evidence is in the cached changes, the files, and the timeline.
    for (history, cache_bytes, restarts, ahead) in [(NO_FILES, 1 << 20, false, 1), (KEPT, 0, true, 1), (NO_FILES, 0, false, 3)] {
        let mut shard = Shard::new(history);
        shard.feeds.set_cache_bytes(cache_bytes);
        let acme = shard.create("acme");
        shard.run_apart(2_000, [put(acme, "k", 1)]);
        let fork = shard.position();
        // A group that was rebuilt at the fork made one change a minute later. These members had made more changes before that.
        let rebuilt = Position {
            revision: fork.revision + 1,
            time_ms: fork.time_ms + 60_000,
        };
        shard.run_apart(2_000, (0..=ahead).map(|_| put(acme, "k", 1)));
        shard.run_apart(120_000, [put(acme, "k", 1)]);
        if restarts {
            shard.reopen_history(history);
        }
        assert!(shard.is_diverged(rebuilt), "{history:?}, {cache_bytes}");
        assert!(shard.passed.iter().all(|view| !shard.is_diverged(*view)));
    }
}

#[test]
fn cut_among_tombstones_with_a_low_revision_is_not_a_conflict() {
    let mut shard = Shard::new(NO_FILES);
    let [acme, other] = ["acme", "other"].map(|name| shard.create(name));
    shard.feeds.set_cache_bytes(0);
    let mut request = since(shard.position());
    request.tenant = Some(acme.0);
    request.max_bytes = Some(0);
    shard.run_apart(2_000, (0..3).map(|_| put(other, "k", 1)));
    shard.run_apart(2_000, [timed_delete(acme, "absent", 1), put(other, "k", 1)]);
    let cut = shard.increment(&request, IncrementLimits::DEFAULT).unwrap().begin.to;
    assert!(
        cut.revision == request.from.revision && shard.is_diverged(cut),
        "no view had the position {cut:?}"
    );
    assert_eq!(shard.since(cut).keys(acme), ["absent"]);
}

#[test]
fn requested_size_is_clamped_and_permits_progress() {
    let mut shard = Shard::new(KEPT);
    let acme = shard.create("acme");
    let start = shard.position();
    shard.run_apart(1, ["a", "b", "c", "d"].map(|key| put(acme, key, 4_000)));
    let limits = IncrementLimits {
        stream: 14_000,
        ..IncrementLimits::DEFAULT
    };
    for (max_bytes, most_entries) in [(0, 1), (10_000, 2), (u64::MAX, 3)] {
        let mut request = since(start);
        let mut parts = Vec::new();
        request.max_bytes = Some(max_bytes);
        while request.from != shard.position() {
            let increment = shard.increment(&request, limits).unwrap();
            assert!(increment.begin.to > request.from);
            request.from = increment.begin.to;
            parts.push(increment.keys(acme));
        }
        assert_eq!(parts.iter().map(Vec::len).max(), Some(most_entries));
        assert_eq!(parts.concat(), ["a", "b", "c", "d"]);
    }
}

/// Another member may have ended a batch between the write and the sweep.
#[test]
fn position_inside_a_batch_is_not_a_conflict() {
    let mut shard = Shard::new(KEPT);
    let acme = shard.create("acme");
    let written_ms = shard.now_ms;
    shard.run_batch([(0, put(acme, "k", 1)), (5_000, Command::Sweep { limit: WorkLimit::STEP })]);
    let inside = Position {
        time_ms: written_ms,
        ..shard.position()
    };
    assert!(!shard.is_diverged(inside));
    shard.reopen_history(KEPT);
    assert!(!shard.is_diverged(inside));
}

#[test]
fn large_tenant_is_omitted_and_gets_its_own_increments() {
    let mut shard = Shard::new(KEPT);
    let [large, small] = ["large", "small"].map(|name| shard.create(name));
    let from = shard.position();
    shard.run_apart(1, [put(large, "a", 4_000), put(large, "b", 4_000), put(small, "c", 1)]);
    let limits = IncrementLimits {
        tenant: 5_000,
        stream: 5_000,
        ..IncrementLimits::DEFAULT
    };
    let shared = shard.increment(&since(from), limits).unwrap();
    assert_eq!(shared.begin.omitted, omitted(large, OmissionReason::Size));
    assert!(shared.begin.is_point() && shared.keys(small) == ["c"]);
    let own = |from| {
        let tenant = Some(large.0);
        shard.increment(&IncrementRequest { tenant, ..since(from) }, limits).unwrap()
    };
    let first = own(from);
    assert!(!first.begin.is_point() && first.keys(large) == ["a"]);
    let second = own(first.begin.to);
    assert!(second.begin.is_point() && second.keys(large) == ["b"]);
}

#[test]
fn tombstones_without_revisions_are_cut_at_positions_that_the_shard_has_passed() {
    let mut shard = Shard::new(KEPT);
    let [acme, other] = ["acme", "other"].map(|name| shard.create(name));
    let mut request = IncrementRequest {
        tenant: Some(acme.0),
        ..since(shard.position())
    };
    let mut passed = vec![request.from];
    for number in 0..100 {
        for command in [timed_delete(acme, &format!("k{number}"), 1), put(other, "k", 1)] {
            shard.run_apart(3, [command]);
            passed.push(shard.position());
        }
    }
    let limits = IncrementLimits {
        keys: 1_000,
        ..IncrementLimits::DEFAULT
    };
    let mut keys = std::collections::BTreeSet::new();
    while request.from != shard.position() {
        let increment = shard.increment(&request, limits).unwrap();
        let to = increment.begin.to;
        assert!(to > request.from && increment.end.entries <= 12, "{:?}", increment.begin);
        assert!(passed.iter().all(|view| *view < to || view.time_ms >= to.time_ms), "{to:?}");
        keys.extend(increment.keys(acme));
        request.from = to;
    }
    assert_eq!(keys.len(), 100);
}

#[tokio::test]
async fn client_that_does_not_read_gets_a_broken_stream_and_frees_its_slot() {
    let shard = Shard::new(NO_FILES);
    let copier = Copier::new(shard.feeds.clone());
    let slot = copier.acquire(CopyClass::Increment).await.unwrap();
    let (finished, is_finished) = tokio::sync::oneshot::channel();
    let response = stream::respond(&copier, slot, Duration::from_secs(600), move |output| {
        output.write_all(b"first").and_then(|()| output.flush()).unwrap();
        output.extend_deadline(Duration::from_millis(20));
        while output.write_all(&[0; 4_096]).is_ok() {}
        finished.send(()).unwrap();
        Err(CopyError::Interrupted)
    });
    let body = response.await.unwrap().into_body();
    is_finished.await.unwrap();
    let log = tempfile::NamedTempFile::new().unwrap();
    let _logging = tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish());
    let chunks: Vec<_> = body.into_data_stream().collect().await;
    assert!(chunks.len() <= 6 && chunks[0].is_ok() && chunks.last().unwrap().is_err());
    let logged = std::fs::read_to_string(&log).unwrap();
    assert!(logged.contains("WARN") && logged.contains("did not finish in time"), "{logged}");
    let mut slots = Vec::new();
    while slots.len() < 4 {
        slots.extend(copier.acquire(CopyClass::Increment).await.ok());
    }
}

#[tokio::test(start_paused = true)]
async fn scans_are_limited_and_leave_slots_for_increments() {
    let shard = Shard::new(NO_FILES);
    let copier = Copier::new(shard.feeds.clone());
    let mut slots = Vec::new();
    for _ in 0..4 {
        slots.push(copier.acquire(CopyClass::Scan).await.unwrap());
    }
    let problem = copier.acquire(CopyClass::Scan).await.err().unwrap().0;
    assert!(problem.code == Code::Overloaded && problem.retryable);
    assert!(copier.acquire(CopyClass::Increment).await.is_ok());
}
