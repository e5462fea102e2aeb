//! The endpoints of the data port. They define the route labels of metrics, the `Allow` header and the OpenAPI document.

mod accounts;
mod parameters;
mod table;
mod types;

pub use table::{CALLS, COMMON_ERRORS};
pub use types::{Body, Call, Parameter, ParameterType, Response, ResponseBody};

/// Returns the `Allow` header for a path. GET implies HEAD.
pub fn allow(path: &str) -> String {
    let methods = CALLS.iter().filter(|call| call.path == path).map(|call| call.method);
    let with_head = methods.map(|method| if method == "GET" { "GET, HEAD" } else { method });
    with_head.collect::<Vec<_>>().join(", ")
}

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
