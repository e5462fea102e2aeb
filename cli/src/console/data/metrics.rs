//! The recent samples of a cluster's metrics. They exist only in this process, from the time that a page first asks for them.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use super::cache::Data;
use crate::{
    connect::Kubernetes,
    console::{route::ClusterId, source::Loaded},
    metrics::{Activity, Sample, Sampler},
};

const INTERVAL: Duration = Duration::from_secs(2);
/// Rates need a second sample, so it is taken sooner.
const FIRST_INTERVAL: Duration = Duration::from_millis(700);
/// Five minutes.
const MAX_SAMPLES: usize = 150;

/// Oldest first. Only the latest has the activity reports, which are large.
pub type History = VecDeque<Arc<Sample>>;

impl Data {
    pub fn history(&self, kubernetes: &Kubernetes, cluster: &ClusterId) -> Loaded<History> {
        self.histories.read(format!("{cluster:?}"), |publisher| {
            let mut sampler = Sampler::of_cluster(kubernetes, &cluster.namespace, &cluster.name);
            async move {
                let mut history = History::new();
                loop {
                    let sample = match Box::pin(sampler.sample()).await {
                        Ok(sample) => sample,
                        Err(error) => {
                            publisher.fail(error).await;
                            continue;
                        }
                    };
                    if history.len() >= MAX_SAMPLES {
                        history.pop_front();
                    }
                    if let Some(previous) = history.back_mut() {
                        Arc::make_mut(previous).activity = Activity::default();
                    }
                    history.push_back(Arc::new(sample));
                    publisher.publish(history.clone());
                    tokio::time::sleep(if history.len() == 1 { FIRST_INTERVAL } else { INTERVAL }).await;
                }
            }
        })
    }
}
