//! The building blocks of the pages. `maud` escapes all text, and nothing here inserts raw HTML.

pub mod chart;
mod component;
mod icon;
pub mod shell;
pub mod units;
pub mod value;

pub use self::{
    component::{
        Tone, badge, bar, callout, empty, facts, failure, has_placeholder, heading, loaded, message, panel, quota, search, status, table,
        tile,
    },
    icon::Icon,
};
