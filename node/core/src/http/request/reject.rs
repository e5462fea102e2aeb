//! Constructors for the failures of malformed requests.

use kvfleet_api::Code;

use crate::protocol::problem::Failure;

/// An invalid or unsupported query parameter or header.
pub(in crate::http) fn parameter(name: &str, detail: impl AsRef<str>) -> Failure {
    field(Code::InvalidParameter, name, detail)
}

/// A failure with this code that points to the parameter or header at fault.
pub(in crate::http) fn field(code: Code, name: &str, detail: impl AsRef<str>) -> Failure {
    Failure::new(code, format!("{name}: {}", detail.as_ref())).pointer(name)
}

/// A limit outside 1 to `ceiling`. Limits are never clamped.
pub(in crate::http) fn out_of_range(name: &str, ceiling: u64) -> Failure {
    parameter(name, format!("must be from 1 to {ceiling}")).limit(ceiling)
}
