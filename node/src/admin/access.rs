//! Access control of the admin port, by the role in the client certificate.

use axum::{
    extract::{Request, State},
    http::Method,
    middleware::Next,
    response::{IntoResponse, Response},
};
use kvfleet_api::Code;
use kvfleet_identity::{ClusterId, Identity, Role};

use crate::protocol::problem::Failure;

/// Lets any identity of this cluster read, and only the operator write.
pub(super) async fn check(State(cluster): State<ClusterId>, request: Request, next: Next) -> Response {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    match request.extensions().get::<Identity>() {
        Some(caller) if caller.cluster == cluster && (is_read || caller.role == Role::Operator) => next.run(request).await,
        Some(caller) if caller.cluster == cluster => forbidden("a member's certificate is read-only on this port; use the operator's"),
        Some(_) => forbidden("the certificate belongs to another cluster; use one issued for this cluster"),
        None => forbidden("the connection has no client certificate; use one issued for this cluster"),
    }
}

/// Reuses `scope-missing`, the error code for a valid identity without permission.
fn forbidden(detail: &str) -> Response {
    Failure::new(Code::ScopeMissing, detail).into_response()
}
