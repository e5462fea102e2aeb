//! The task results that Celery has just published, for subscriptions that arrive late.
//!
//! Celery sends SUBSCRIBE, reads the result's key on another connection without waiting for the confirmation, and then waits for the
//! message. The two connections may use different members or threads, so both the read and the worker's PUBLISH can overtake the
//! SUBSCRIBE. Without the kept message, Celery would then wait forever.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use kvfleet_node_core::{app::App, protocol::problem::Failure};
use kvfleet_node_state::state::TenantId;
use kvfleet_redis::pubsub::TopicKind;
use tokio::time::Instant;

use super::{message::Message, topic::Topic};

/// A part of the name of a result's key and channel. A prefix may precede it.
const MARKER: &str = "celery-task-meta-";
const MAX_AGE: Duration = Duration::from_secs(10);
/// Limit for all results of a tenant.
pub(crate) const MAX_BYTES: usize = 1 << 20;

pub(crate) fn is_result_channel(topic: &Topic) -> bool {
    topic.kind == TopicKind::Channel && topic.name.windows(MARKER.len()).any(|part| part == MARKER.as_bytes())
}

#[derive(Clone)]
pub(crate) struct TaskResult {
    /// The record that has the same value as the message.
    pub(crate) key: String,
    pub(crate) message: Arc<Message>,
    pub(crate) bytes: usize,
}

impl TaskResult {
    /// Whether the record still has the message as its value. A task may reuse the id of a deleted result, and must not get that result.
    /// `tenant` is the permanent id.
    pub(crate) async fn is_stored(&self, app: &App, tenant: TenantId) -> Result<bool, Failure> {
        let view = app.latest_view();
        let tenant = view.storage_id(tenant);
        let key = self.key.clone();
        let now_ms = app.now_ms();
        let record = app.read_blocking(tenant, move || view.get(tenant, &key, now_ms)).await?;
        Ok(record.is_some_and(|record| record.value == self.message.payload))
    }
}

#[derive(Default)]
pub(crate) struct TaskResults {
    /// With the time of their commit, oldest first.
    recent: VecDeque<(Instant, TaskResult)>,
    bytes: usize,
}

impl TaskResults {
    pub(crate) fn keep(&mut self, result: TaskResult) {
        self.forget(&result.key);
        self.bytes += result.bytes;
        self.recent.push_back((Instant::now(), result));
        self.prune();
    }

    /// Returns the last result of a channel, if it is recent. Its record may have changed since.
    pub(crate) fn find(&mut self, topic: &Topic) -> Option<TaskResult> {
        if self.recent.is_empty() || !is_result_channel(topic) {
            return None;
        }
        self.prune();
        let (_, result) = self.recent.iter().rfind(|(_, result)| result.message.channel == topic.name)?;
        Some(result.clone())
    }

    fn forget(&mut self, key: &str) {
        if let Some(index) = self.recent.iter().rposition(|(_, result)| result.key == key)
            && let Some((_, result)) = self.recent.remove(index)
        {
            self.bytes -= result.bytes;
        }
    }

    pub(crate) fn prune(&mut self) {
        while let Some((_, result)) = self.recent.pop_front_if(|(at, _)| self.bytes > MAX_BYTES || at.elapsed() > MAX_AGE) {
            self.bytes -= result.bytes;
        }
        self.recent.shrink_to(4 * self.recent.len());
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_node_core::limits::fair_share::SharePool;
    use kvfleet_sync::locked::Locked;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn result_expires_and_frees_its_memory() {
        let pool = SharePool::new(1 << 20);
        let key = format!("{MARKER}1");
        let topic = Topic::new(TopicKind::Channel, &key.clone().into());
        let message = Arc::new(Message {
            channel: topic.name.clone(),
            payload: "SUCCESS".into(),
            memory: Locked::new(pool.try_acquire(TenantId(1), 100).unwrap()),
        });
        let kept = Arc::downgrade(&message);
        let mut results = TaskResults::default();
        results.keep(TaskResult { key, message, bytes: 100 });

        tokio::time::advance(MAX_AGE).await;
        assert_eq!(results.find(&topic).unwrap().message.payload, "SUCCESS");
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(results.find(&topic).is_none());
        assert!(kept.upgrade().is_none());
    }
}
