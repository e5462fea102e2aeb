//! Infrastructure around the operator under test: the control plane, a fault-injecting proxy and process control.

pub mod control_plane;
pub mod crash_points;
pub mod operator;
pub mod proxy;
pub mod write_gate;

use std::sync::Arc;

use anyhow::Result;
use tokio::net::TcpListener;

use self::{
    control_plane::{ControlPlane, client},
    crash_points::CrashPoints,
    operator::OperatorProcess,
    proxy::FaultProxy,
};
use crate::simulator::Simulator;

/// The operator's route to the API server.
#[derive(PartialEq, Eq)]
pub enum ApiRoute {
    /// Over TLS, as in a real cluster. Used for measurements.
    Direct,
    Proxied,
}

/// The control plane, simulator, proxy and operator of one test.
pub struct Fleet {
    pub operator: Arc<OperatorProcess>,
    pub crash_points: Arc<CrashPoints>,
    pub proxy: Arc<FaultProxy>,
    pub simulator: Arc<Simulator>,
    pub plane: ControlPlane,
}

impl Fleet {
    pub async fn start() -> Result<Self> {
        Fleet::start_with(ApiRoute::Proxied).await
    }

    pub async fn start_with(route: ApiRoute) -> Result<Self> {
        let plane = Box::pin(ControlPlane::start()).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let upstream = client(plane.kubeconfig(None).await?).await?;
        let kubeconfig = plane.kubeconfig((route == ApiRoute::Proxied).then_some(&url)).await?;
        let operator = Arc::new(OperatorProcess::new(kubeconfig, plane.file("operator.log")));
        let crash_points = Arc::new(CrashPoints::new(operator.clone()));
        let proxy = FaultProxy::start(listener, upstream, crash_points.clone());
        let simulator = Simulator::start(plane.rest.clone(), crash_points.clone());
        operator.start();
        Ok(Fleet {
            operator,
            crash_points,
            proxy,
            simulator,
            plane,
        })
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.operator.kill();
    }
}
