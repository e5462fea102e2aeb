//! A queue that divides service among flows in proportion to their weights, whatever the number and cost of their items.
//!
//! It implements start-time fair queueing (Goyal, Vin and Cheng, SIGCOMM 1996). Each flow has a virtual time, which advances by an item's
//! cost divided by its weight. The flow with the lowest time is served next. A flow that was idle starts at the current virtual time, so it
//! goes ahead of the busy ones, but cannot save up credit.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// Idle flows that may be kept before those without debt are removed.
const MAX_IDLE_FLOWS: usize = 64;

/// Items of type `T` in flows with keys of type `K`. Each flow is first in, first out. The caller bounds the number of items.
pub struct FairQueue<K, T> {
    flows: BTreeMap<K, Flow<T>>,
    /// The flows that have items, by virtual time.
    order: BTreeSet<(u64, K)>,
    /// The virtual time of the last item served, in nanoseconds.
    now: u64,
    /// The number of flows at which idle ones are removed next.
    prune_at: usize,
}

struct Flow<T> {
    time: u64,
    /// Each item with its weighted cost.
    items: VecDeque<(u64, T)>,
}

/// Returns the virtual time that an item takes, in nanoseconds.
fn weighted(cost: Duration, weight: u32) -> u64 {
    let cost = u64::try_from(cost.as_nanos()).unwrap_or(u64::MAX);
    cost.div_ceil(weight.max(1).into()).max(1)
}

impl<K, T> Default for FairQueue<K, T> {
    fn default() -> Self {
        FairQueue {
            flows: BTreeMap::new(),
            order: BTreeSet::new(),
            now: 0,
            prune_at: MAX_IDLE_FLOWS,
        }
    }
}

impl<K: Copy + Ord, T> FairQueue<K, T> {
    /// Appends an item to the flow `key`.
    pub fn push(&mut self, key: K, cost: Duration, weight: u32, item: T) {
        self.active_flow(key).items.push_back((weighted(cost, weight), item));
    }

    /// Inserts an item ahead of the others of the flow `key`. The order of the flows does not change.
    pub fn push_front(&mut self, key: K, cost: Duration, weight: u32, item: T) {
        self.active_flow(key).items.push_front((weighted(cost, weight), item));
    }

    /// Returns the flow `key`, which is then scheduled. The caller must add an item to it.
    fn active_flow(&mut self, key: K) -> &mut Flow<T> {
        if self.flows.len() >= self.prune_at {
            self.flows.retain(|_, flow| !flow.items.is_empty() || flow.time > self.now);
            self.prune_at = 2 * self.flows.len() + MAX_IDLE_FLOWS;
        }
        let flow = self.flows.entry(key).or_insert_with(|| Flow {
            time: 0,
            items: VecDeque::new(),
        });
        if flow.items.is_empty() {
            flow.time = flow.time.max(self.now);
            self.order.insert((flow.time, key));
        }
        flow
    }

    /// Returns the item that [`FairQueue::pop`] would remove.
    pub fn peek(&self) -> Option<&T> {
        let (_, key) = self.order.first()?;
        self.flows.get(key)?.items.front().map(|(_, item)| item)
    }

    /// Removes the next item, and charges its flow.
    pub fn pop(&mut self) -> Option<T> {
        let (time, key) = self.order.pop_first()?;
        let flow = self.flows.get_mut(&key)?;
        let (cost, item) = flow.items.pop_front()?;
        self.now = time;
        flow.time = time.saturating_add(cost);
        if !flow.items.is_empty() {
            self.order.insert((flow.time, key));
        } else if self.order.is_empty() {
            // Service that nobody else waited for is not a debt.
            *self = FairQueue::default();
        }
        Some(item)
    }

    /// Removes the items that match, without charging their flows.
    pub fn remove_if(&mut self, matches: impl Fn(&T) -> bool) -> Vec<T> {
        let mut removed = Vec::new();
        for (key, flow) in &mut self.flows {
            if !flow.items.iter().any(|(_, item)| matches(item)) {
                continue;
            }
            let (matching, others): (VecDeque<_>, _) = flow.items.drain(..).partition(|(_, item)| matches(item));
            removed.extend(matching.into_iter().map(|(_, item)| item));
            flow.items = others;
            if flow.items.is_empty() {
                self.order.remove(&(flow.time, *key));
            }
        }
        removed
    }

    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Iterates over the items of one flow.
    pub fn flow(&self, key: K) -> impl Iterator<Item = &T> {
        self.flows.get(&key).into_iter().flat_map(|flow| &flow.items).map(|(_, item)| item)
    }

    /// Iterates over all items, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.flows.values().flat_map(|flow| &flow.items).map(|(_, item)| item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(queue: &mut FairQueue<u32, u32>, key: u32, items: usize, micros: u64, weight: u32) {
        (0..items).for_each(|_| queue.push(key, Duration::from_micros(micros), weight, key));
    }

    /// Pops `items` items, and counts those of flows 0 and 1.
    fn served(queue: &mut FairQueue<u32, u32>, items: usize) -> [usize; 2] {
        let keys: Vec<_> = (0..items).map(|_| queue.pop().unwrap()).collect();
        [0, 1].map(|flow| keys.iter().filter(|key| **key == flow).count())
    }

    #[test]
    fn flows_get_equal_cost_whatever_their_item_size() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 0, 1_000, 1_000, 1);
        fill(&mut queue, 1, 1_000, 100, 1);
        assert_eq!(served(&mut queue, 110), [10, 100]);
    }

    #[test]
    fn weights_divide_the_service() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 0, 1_000, 300, 1);
        fill(&mut queue, 1, 1_000, 300, 3);
        assert_eq!(served(&mut queue, 400), [100, 300]);
    }

    #[test]
    fn idle_flow_goes_first_but_has_no_credit() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 0, 1_000, 100, 1);
        served(&mut queue, 500);
        fill(&mut queue, 1, 1_000, 100, 1);
        assert_eq!(queue.peek(), Some(&1));
        assert_eq!(served(&mut queue, 101), [50, 51]);
    }

    #[test]
    fn flow_with_one_item_at_a_time_keeps_its_debt() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 0, 1, 1_000, 1);
        fill(&mut queue, 1, 1_000, 100, 1);
        assert_eq!(queue.pop(), Some(0));
        fill(&mut queue, 0, 1, 1_000, 1);
        assert_eq!(served(&mut queue, 10), [0, 10]);
        assert_eq!(queue.pop(), Some(0));
    }

    #[test]
    fn idle_flows_are_forgotten() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 0, 20_000, 100, 1);
        for key in 1..10_000 {
            fill(&mut queue, key, 1, 100, 1);
            served(&mut queue, 2);
        }
        assert!(queue.flows.len() < 2 * MAX_IDLE_FLOWS, "{} flows", queue.flows.len());
    }

    #[test]
    fn removed_items_are_not_served() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 0, 3, 100, 1);
        fill(&mut queue, 1, 2, 100, 1);
        assert_eq!(queue.remove_if(|key| *key == 0), [0; 3]);
        assert_eq!((queue.iter().count(), queue.flow(0).count()), (2, 0));
        assert_eq!([(); 3].map(|()| queue.pop()), [Some(1), Some(1), None]);
        assert!(queue.is_empty());
    }
}
