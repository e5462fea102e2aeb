//! The building blocks of the pages. `maud` escapes all text, and nothing here inserts raw HTML.

pub mod chart;
mod component;
mod icon;
pub mod json;
mod name;
pub mod shell;
pub mod timeline;
pub mod units;
pub mod value;

pub use self::{
    component::{
        MAX_ROWS, Tone, badge, bar, callout, empty, facts, failure, has_placeholder, heading, loaded, matches, message, panel, placeholder,
        quota, search, segments, share, status, table, tile,
    },
    icon::Icon,
    name::{escaped, marked},
};
