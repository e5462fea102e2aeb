//! Serves the health and metrics ports over plain HTTP.

use std::sync::Arc;

use axum::{Router, response::Response};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use super::ports::{Port, PortError};
use crate::http;

/// Serves `router` until the process exits.
pub(super) fn serve(port: &Port, router: Router) -> Result<(), PortError> {
    let service = TowerToHyperService::new(router);
    let server = http::serve(port.listen()?, Arc::clone(&port.limiter), move |request| {
        let response = service.call(request);
        async move {
            let Ok(response): Result<Response, _> = response.await;
            response
        }
    });
    tokio::spawn(async move {
        // Dropping the server would stop it.
        let _server = server;
        std::future::pending::<()>().await;
    });
    Ok(())
}
