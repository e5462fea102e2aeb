//! The figures of the member: whatever state it is in, it says what a scrape shows.

use std::sync::{Arc, Mutex, PoisonError};

use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};

use super::figure::Figure;

type Read = Arc<dyn Fn() -> Vec<Figure> + Send + Sync>;

/// Asked at each scrape; shows nothing before the member has opened its data directory. A clone is the same.
#[derive(Clone, Default)]
pub struct MemberFigures(Arc<Mutex<Option<Read>>>);

impl MemberFigures {
    /// From now on scrapes ask this.
    pub fn show(&self, read: impl Fn() -> Vec<Figure> + Send + Sync + 'static) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(read));
    }

    pub(super) fn read(&self) -> Vec<Figure> {
        let read = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        read.map(|read| read()).unwrap_or_default()
    }
}

impl std::fmt::Debug for MemberFigures {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("MemberFigures")
    }
}

impl Collector for MemberFigures {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        self.read().iter().try_for_each(|figure| figure.encode(&mut encoder))
    }
}
