//! Makes the health of a cluster follow the latency that its clients see.

use super::{
    health::{Health, Verdict},
    model::ClusterSummary,
};
use crate::fleet::diagnosis::Diagnosis;

impl ClusterSummary {
    /// Degrades a healthy cluster whose clients wait. Call it last: any other health already says more about the cause.
    pub fn add_diagnoses(&mut self, diagnoses: &[Diagnosis]) {
        if self.verdict.health == Health::Healthy
            && let Some(main) = diagnoses.iter().find(|diagnosis| diagnosis.degrades_health)
        {
            self.verdict = Verdict::new(Health::Degraded, "HighLatency", format!("requests are slow ({})", main.summary));
        }
    }
}
