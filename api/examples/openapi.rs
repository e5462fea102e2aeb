//! Prints the OpenAPI document that a member serves, as input for a linter or a client generator. Used by `dev/lint-openapi`.

#![allow(clippy::print_stdout, reason = "the example prints the document")]

fn main() {
    println!("{:#}", kvfleet_api::openapi::document(env!("CARGO_PKG_VERSION")));
}
