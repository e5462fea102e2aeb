//! Flags and value parsers that several groups of commands share.

use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use kvfleet_api::record::Ack;

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct AckFlag {
    /// Wait until a majority has the write on disk, or until all voters have also applied it
    #[arg(long = "ack", default_value = "quorum", value_parser = levels())]
    pub level: Ack,
}

fn levels() -> impl TypedValueParser<Value = Ack> {
    PossibleValuesParser::new(["quorum", "all"]).map(|name| Ack::parse(&name).unwrap_or_default())
}

impl AckFlag {
    pub fn query(self) -> [(&'static str, &'static str); 1] {
        [("ack", self.level.as_str())]
    }
}

/// Returns a parser of durations from `min` to `max`. Its error quotes them, and a `min` of `0s` is left out.
pub fn duration_between(min: &'static str, max: &'static str) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    move |text| {
        let parse = |text: &str| kvfleet_units::duration::parse(text.trim()).map_err(|error| error.to_string());
        match parse(text)? {
            duration if (parse(min)?..=parse(max)?).contains(&duration) => Ok(duration),
            _ if min == "0s" => Err(format!("use at most {max}")),
            _ => Err(format!("use {min} to {max}")),
        }
    }
}
