//! Streams, with their groups, consumers and pending entries.

mod edit;
mod model;
mod read;

pub use self::{
    edit::edit,
    model::Stream,
    read::{read_groups, read_states},
};
