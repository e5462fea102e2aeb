//! The endpoints of the data port. They define the route labels of metrics, the `Allow` header and the OpenAPI document.

mod accounts;
mod parameters;
mod table;
mod types;

pub use table::{CALLS, COMMON_ERRORS};
pub use types::{Body, Call, Parameter, ParameterType, Response, ResponseBody};

// A type alias would break `use Form::*`, so the old names of these enums are re-exports.
#[doc(hidden)]
pub use types::{ParameterType as Form, ResponseBody as Carries};

/// Returns the `Allow` header for a path. GET implies HEAD.
pub fn allow(path: &str) -> String {
    let methods = CALLS.iter().filter(|call| call.path == path).map(|call| call.method);
    let with_head = methods.map(|method| if method == "GET" { "GET, HEAD" } else { method });
    with_head.collect::<Vec<_>>().join(", ")
}

/// Alias of [`Response`].
#[deprecated(since = "0.3.0", note = "renamed to `Response`")]
pub type Answer = Response;
/// Alias of [`COMMON_ERRORS`].
#[deprecated(since = "0.3.0", note = "renamed to `COMMON_ERRORS`")]
pub const ALWAYS: &[crate::Code] = COMMON_ERRORS;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::path;

    #[test]
    fn allow_lists_the_methods_of_a_path() {
        assert_eq!(allow(path::KEY), "GET, HEAD, PUT, PATCH, DELETE");
        assert_eq!(allow(path::BATCH), "POST");
    }

    #[test]
    fn operation_ids_are_unique() {
        let mut ids: Vec<_> = CALLS.iter().map(|call| call.id).collect();
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), CALLS.len());
    }
}
