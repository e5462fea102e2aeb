//! Access control of the admin port, by the role in the client certificate.

use axum::{
    extract::{Request, State},
    http::Method,
    middleware::Next,
    response::{IntoResponse, Response},
};
use kvfleet_api::{Code, path::admin as path};
use kvfleet_identity::{ClusterId, Identity, Role};

use crate::protocol::problem::Failure;

const COPY_PREFIX: &str = "/admin/copy/";
const TRANSFERS_PREFIX: &str = "/admin/transfers/";

/// Admits a request if the caller belongs to this cluster and its role allows the route.
pub(super) async fn check(State(cluster): State<ClusterId>, request: Request, next: Next) -> Response {
    let verdict = match request.extensions().get::<Identity>() {
        Some(caller) if caller.cluster == cluster => authorize(caller.role, request.method(), request.uri().path()),
        Some(_) => Err("the certificate belongs to another cluster; use one issued for this cluster"),
        None => Err("the connection has no client certificate; use one issued for this cluster"),
    };
    match verdict {
        Ok(()) => next.run(request).await,
        // `scope-missing` is the error code for a valid identity without permission.
        Err(detail) => Failure::new(Code::ScopeMissing, detail).into_response(),
    }
}

/// Returns the reason if the role does not allow the request. The router matches `route` as sent, without resolving dot segments.
fn authorize(role: Role, method: &Method, route: &str) -> Result<(), &'static str> {
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    let is_copy = route.starts_with(COPY_PREFIX);
    let is_transfer = route.starts_with(TRANSFERS_PREFIX);
    let is_discovery = is_read && route == path::MEMBERS;
    match role {
        Role::Operator => Ok(()),
        Role::Member if is_copy || is_transfer => {
            Err("a member's certificate may not copy or load tenants; use that of the role backup or transfer")
        }
        Role::Member if is_read => Ok(()),
        Role::Member => Err("a member's certificate is read-only on this port; use the operator's"),
        Role::Backup if is_discovery || is_copy => Ok(()),
        Role::Backup => Err("the role backup may only list members and copy tenants; use the certificate of the role transfer to restore"),
        Role::Transfer if is_discovery || is_copy || is_transfer => Ok(()),
        Role::Transfer => Err("the role transfer may only list members, and copy and load tenants; use the operator's certificate"),
    }
}
