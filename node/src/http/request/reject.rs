//! Problems with the form of a request.

use kvfleet_api::Code;

use crate::protocol::problem::Failure;

/// A query member or header that cannot be obeyed.
pub(in crate::http) fn parameter(name: &str, detail: impl AsRef<str>) -> Failure {
    field(Code::InvalidParameter, name, detail)
}

/// A problem of this code with the member or header that is at fault.
pub(in crate::http) fn field(code: Code, name: &str, detail: impl AsRef<str>) -> Failure {
    Failure::new(code, format!("{name}: {}", detail.as_ref())).pointer(name)
}

/// A limit given above its ceiling: it is never clamped.
pub(in crate::http) fn out_of_range(name: &str, ceiling: u64) -> Failure {
    parameter(name, format!("it may be from 1 to {ceiling}")).limit(ceiling)
}
