//! Cuts a divisible write into short log entries while tenants compete, because their requests wait for the entry in flight.

use tokio::time::Instant;

use super::scheduler::Scheduler;
use crate::state::WorkLimit;

/// Sizes the slices of one write, which are proposed one after the other.
pub struct Slicer<'a> {
    scheduler: &'a Scheduler,
    /// The time by which the last slice should be applied. It leaves a quarter of the timeout as a reserve.
    finish_by: Instant,
    previous_start: Option<Instant>,
}

impl<'a> Slicer<'a> {
    pub fn new(scheduler: &'a Scheduler, deadline: Instant) -> Self {
        Slicer {
            scheduler,
            finish_by: deadline - deadline.saturating_duration_since(Instant::now()) / 4,
            previous_start: None,
        }
    }

    /// Returns the number of records to propose now, given the sizes of the remaining ones in bytes: all of them for a tenant that is
    /// alone. A slice exceeds [`Scheduler::slice`] if the write would otherwise time out partly applied.
    pub fn next_len(&mut self, sizes: impl ExactSizeIterator<Item = u64>) -> usize {
        let remaining = sizes.len();
        let now = Instant::now();
        let took = self.previous_start.replace(now).map(|start| now - start);
        if !self.scheduler.is_contended() {
            return remaining;
        }
        let slices_left = self.finish_by.saturating_duration_since(now).as_nanos() / took.unwrap_or_default().as_nanos().max(1);
        let needed = remaining.div_ceil(usize::try_from(slices_left).unwrap_or(usize::MAX).max(1));
        count_within(self.scheduler.slice(), sizes).max(needed)
    }
}

/// Counts the leading records that fit `limit`. The first always fits.
pub fn count_within(limit: WorkLimit, sizes: impl Iterator<Item = u64>) -> usize {
    let mut total = 0;
    let fitting = sizes.take(limit.rows as usize).enumerate().take_while(|(index, bytes)| {
        total += bytes;
        *index == 0 || total <= limit.bytes
    });
    fitting.count()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::state::TenantId;

    /// Returns the lengths of the slices within a timeout of 4 s, if each takes `slice_ms`.
    async fn lengths(level: Option<u32>, mut sizes: &[u64], slice_ms: u64) -> Vec<usize> {
        let scheduler = Scheduler::for_this_process();
        scheduler.mark_active(TenantId(1));
        let mut slicer = Slicer::new(&scheduler, Instant::now() + Duration::from_secs(4));
        let mut lengths = Vec::new();
        while !sizes.is_empty() {
            level.into_iter().for_each(|level| scheduler.follow_leader(level));
            let length = slicer.next_len(sizes.iter().copied());
            lengths.push(length);
            sizes = &sizes[length..];
            tokio::time::advance(Duration::from_millis(slice_ms)).await;
        }
        lengths
    }

    #[tokio::test(start_paused = true)]
    async fn slices_are_bounded_only_while_tenants_compete() {
        assert_eq!(lengths(None, &[1 << 20; 129], 1).await, [129]);
        assert_eq!(lengths(Some(0), &[1; 1_025], 1).await, [1_024, 1]);
        assert_eq!(lengths(Some(16), &[1; 129], 1).await, [64, 64, 1]);
        assert_eq!(lengths(Some(16), &[1, 1 << 20, 32 << 10, 32 << 10, 1], 1).await, [1, 1, 2, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn slices_grow_to_meet_the_deadline() {
        assert_eq!(lengths(Some(16), &[1; 1_064], 500).await, [64, 200, 200, 200, 200, 200]);
        assert_eq!(lengths(Some(16), &[1; 1_064], 3_500).await, [64, 1_000]);
    }
}
