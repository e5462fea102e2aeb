//! The flag `--ack`, for writes of records and of accounts.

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
