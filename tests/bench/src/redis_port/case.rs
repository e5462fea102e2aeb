//! The loads on three members, and their results.

use std::fmt;

use crate::{isolation::light::LightStats, workload::RunStats};

/// A load. They run in this order, which keeps each one close to its baselines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Case {
    BesideScript,
    Alone,
    BesidePipelines,
    FollowerSet,
    Set,
}

impl Case {
    pub fn title(self) -> &'static str {
        match self {
            Case::BesideScript => "light tenant beside an endless script",
            Case::Alone => "light tenant alone",
            Case::BesidePipelines => "light tenant beside pipelines",
            Case::FollowerSet => "SET through a follower",
            Case::Set => "SET",
        }
    }
}

/// The result of one load in one round.
pub enum Sample {
    Load(RunStats),
    Light(Box<LightStats>),
}

impl fmt::Display for Sample {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Sample::Load(stats) => stats.fmt(formatter),
            Sample::Light(stats) => stats.fmt(formatter),
        }
    }
}
