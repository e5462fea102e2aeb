//! Who calls, and what that lets them do.

use axum::{
    extract::{Request, State},
    http::Method,
    middleware::Next,
    response::{IntoResponse, Response},
};
use kvfleet_api::Code;
use kvfleet_identity::{ClusterId, Identity, Role};

use crate::protocol::problem::Failure;

/// Lets a request through when its caller may make it: any identity of the cluster reads, the operator writes.
pub(super) async fn check(State(cluster): State<ClusterId>, request: Request, next: Next) -> Response {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    match request.extensions().get::<Identity>() {
        Some(caller) if caller.cluster == cluster && (is_read || caller.role == Role::Operator) => next.run(request).await,
        Some(caller) if caller.cluster == cluster => forbidden("a member's certificate may only read here; use the operator's"),
        Some(_) => forbidden("the certificate is another cluster's; use one of this cluster"),
        None => forbidden("the connection has no certificate; use one of this cluster"),
    }
}

/// The catalogue's code for "this identity may not": the admin port has no tenant to be forbidden, but one code per meaning.
fn forbidden(detail: &str) -> Response {
    Failure::new(Code::ScopeMissing, detail).into_response()
}
