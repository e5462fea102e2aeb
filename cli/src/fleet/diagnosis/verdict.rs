//! The result of a diagnosis, as `status -o json` prints it.

use std::fmt;

use serde::{Serialize, Serializer};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Cause {
    /// Latency is normal, or there are too few requests to judge.
    None,
    LargeWrites,
    Scripts,
    HotKey,
    /// Few requests that each need much CPU time, such as scans.
    CostlyRequests,
    RequestRate,
    /// A tenant's own rate limit refuses or delays its requests.
    RateLimit,
    Disk,
    CpuLimit,
    NodeCpu,
    /// A member does not run for a part of the time, although it has CPU time.
    Stall,
    Network,
    Memory,
    /// Latency is high, and no rule explains it.
    Unclear,
    /// No report could be read.
    Unknown,
}

/// One cause of a shard's latency. It is displayed as one line.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    pub cause: Cause,
    /// `None` if it applies to the whole cluster.
    pub shard: Option<u32>,
    pub tenant: Option<String>,
    /// The members at fault, or the ends of the slow links.
    pub members: Vec<String>,
    pub summary: String,
    pub evidence: String,
    /// Empty if there is nothing to do.
    pub remedy: String,
    /// Whether it delays other clients than those of `tenant`, or all clients of the shard. The cluster is then not healthy.
    pub degrades_health: bool,
}

impl Diagnosis {
    pub(super) fn new(cause: Cause, summary: impl Into<String>, evidence: impl Into<String>, remedy: impl Into<String>) -> Self {
        Diagnosis {
            cause,
            shard: None,
            tenant: None,
            members: Vec::new(),
            summary: summary.into(),
            evidence: evidence.into(),
            remedy: remedy.into(),
            degrades_health: false,
        }
    }

    pub fn unknown(reason: &str) -> Self {
        Diagnosis::new(Cause::Unknown, "not diagnosed", reason, "")
    }

    pub fn is_incident(&self) -> bool {
        !matches!(self.cause, Cause::None | Cause::Unknown)
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.summary, self.evidence)?;
        if !self.remedy.is_empty() {
            write!(formatter, ". {}", self.remedy)?;
        }
        Ok(())
    }
}

impl Serialize for Diagnosis {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let document = serde_json::json!({
            "cause": self.cause,
            "shard": self.shard,
            "tenant": self.tenant,
            "members": self.members,
            "message": self.to_string(),
        });
        document.serialize(serializer)
    }
}
