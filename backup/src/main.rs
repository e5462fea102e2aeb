//! kvbackup.
fn main() {}
