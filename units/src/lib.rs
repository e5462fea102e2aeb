//! Durations, quantities, booleans and text files as people write them: in a custom resource, in `node.yaml`, on a command line or in a URL.
//!
//! There is one parser for each, so that no place accepts what another refuses. Bounds and serde belong to the field that holds the value.

pub mod boolean;
mod decimal;
pub mod duration;
pub mod encoding;
pub mod quantity;

/// The text stands for no value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` {problem}")]
pub struct UnitError {
    text: String,
    problem: &'static str,
}

impl UnitError {
    /// What is wrong and what to write instead, as the end of a sentence that begins with the text.
    #[must_use]
    pub fn problem(&self) -> &'static str {
        self.problem
    }
}
