//! The loads on three members, and their results.

use std::fmt;

use crate::{isolation::light::LightStats, workload::RunStats};

/// A load. They run in this order, which keeps each one close to its baselines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Case {
    BesideScript,
    Alone,
    BesidePipelines,
    RestGet,
    Get,
    FollowerSet,
    RestPut,
    RedisSet,
    Set,
    Limiter,
    Incr,
    RedisIncr,
    OneSet,
    OnePipeline,
    Pipelines,
    RedisPipelines,
}

impl Case {
    pub fn title(self) -> &'static str {
        match self {
            Case::BesideScript => "light tenant beside an endless script",
            Case::Alone => "light tenant alone",
            Case::BesidePipelines => "light tenant beside pipelines",
            Case::RestGet => "REST: get",
            Case::Get => "GET",
            Case::FollowerSet => "SET through a follower",
            Case::RestPut => "REST: put",
            Case::RedisSet => "Redis: SET",
            Case::Set => "SET",
            Case::Limiter => "limiter script on one key",
            Case::Incr => "INCR of one key",
            Case::RedisIncr => "Redis: INCR of one key",
            Case::OneSet => "SET, one client",
            Case::OnePipeline => "pipeline of 100 SETs, one client",
            Case::Pipelines => "pipeline of 100 SETs",
            Case::RedisPipelines => "Redis: pipeline of 100 SETs",
        }
    }

    pub fn runs_on_redis(self) -> bool {
        matches!(self, Case::RedisSet | Case::RedisIncr | Case::RedisPipelines)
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
