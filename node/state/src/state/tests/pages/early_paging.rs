//! Tests that the entries of early paging have the results that they have in release 0.7.0.

use super::*;

const DAY_MS: u64 = 86_400_000;

fn event(event: PagingEvent) -> Command {
    Command::Paging { tenant: ACME, event }
}

fn paging(shard: &TestShard) -> EarlyPaging {
    shard.view().tenant("acme").unwrap().paging
}

fn early_write() -> Write {
    Write {
        needs_early_paging: true,
        ..Write::single(ACME, operation(new_list("new", &queue())))
    }
}

fn step(step: LongWriteStep) -> Command {
    Command::LongWrite { tenant: ACME, id: 7, step }
}

#[test]
fn feed_read_refuses_a_write_that_was_computed_before_it() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(event(PagingEvent::Rewritten));
    assert!(matches!(shard.run(Command::Write(early_write())), Response::Written { .. }));

    shard.run(event(PagingEvent::FeedRead));
    assert!(matches!(shard.run(Command::Write(early_write())), Response::NotWritten { .. }));
    assert_eq!(paging(&shard).ended_revision, shard.view().revision());
}

#[test]
fn long_write_delays_the_end_of_early_paging() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run_all([event(PagingEvent::Rewritten), step(LongWriteStep::Begin)]);
    assert_eq!(shard.run(event(PagingEvent::FeedRead)), refused(Refusal::TenantLocked));
    assert!(paging(&shard).is_on);
}

#[test]
fn feed_read_prevents_early_paging_for_eight_days() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(event(PagingEvent::FeedRead));

    for (elapsed_ms, is_on) in [(8 * DAY_MS - 1, false), (1, true)] {
        shard.advance(elapsed_ms);
        shard.run(event(PagingEvent::Rewritten));
        assert_eq!(paging(&shard).is_on, is_on);
    }
    shard.view().scrub().unwrap();
}
