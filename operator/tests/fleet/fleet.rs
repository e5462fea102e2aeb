//! Assembles one test's control plane, world, proxy and operator.

use std::sync::Arc;

use anyhow::Result;
use tokio::net::TcpListener;

use crate::{
    rig::{
        control_plane::{ControlPlane, client},
        crash_points::CrashPoints,
        operator::Operator,
        proxy::Proxy,
    },
    world::World,
};

/// How the operator reaches the API server.
#[derive(PartialEq, Eq)]
pub enum Route {
    /// Over TLS, as in a cluster: for figures.
    Direct,
    Proxied,
}

pub struct Fleet {
    pub operator: Arc<Operator>,
    pub crash_points: Arc<CrashPoints>,
    pub proxy: Arc<Proxy>,
    pub world: Arc<World>,
    pub plane: ControlPlane,
}

impl Fleet {
    pub async fn start(route: Route) -> Result<Self> {
        let plane = Box::pin(ControlPlane::start()).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let upstream = client(plane.kubeconfig(None).await?).await?;
        let kubeconfig = plane.kubeconfig((route == Route::Proxied).then_some(&url)).await?;
        let operator = Arc::new(Operator::new(kubeconfig, plane.file("operator.log")));
        let crash_points = Arc::new(CrashPoints::new(operator.clone()));
        let proxy = Proxy::start(listener, upstream, crash_points.clone());
        let world = World::start(plane.rest.clone(), crash_points.clone());
        operator.start();
        Ok(Fleet {
            operator,
            crash_points,
            proxy,
            world,
            plane,
        })
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.operator.kill();
    }
}
