//! Listings with sizes, and the fallback for members that do not support them.

use kvfleet_api::Code;
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    connect::TenantConnection,
    error::{Error, Result},
};

pub const SIZES_UNAVAILABLE: &str =
    "Sizes are unavailable, because a member runs release 0.6.0 or earlier. Upgrade the cluster to see them.";

/// The detail that a listing requests for each record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    Sizes,
    KeysOnly,
}

impl Detail {
    pub fn parameter(self) -> (&'static str, Option<String>) {
        let name = match self {
            Detail::Sizes => "sizes",
            Detail::KeysOnly => "keys_only",
        };
        (name, Some("true".to_owned()))
    }

    /// Changes to `KeysOnly` if `error` rejects the parameter `sizes`. Returns whether to repeat the request.
    pub fn fall_back(&mut self, error: &Error) -> bool {
        let pointer = error.problem.as_ref().and_then(|problem| problem.pointer.as_deref());
        let is_rejected = *self == Detail::Sizes && error.has_code(Code::InvalidParameter) && pointer == Some("sizes");
        if is_rejected {
            *self = Detail::KeysOnly;
        }
        is_rejected
    }

    /// Reads one page within `--request-timeout`, with backoff after a 429 or 503.
    pub async fn read_page<T: DeserializeOwned>(&mut self, tenant: &TenantConnection, query: &[(&str, Option<String>)]) -> Result<T> {
        loop {
            let query = [query, &[self.parameter()]].concat();
            match tenant.read_json("keys", &query).await {
                Err(error) if self.fall_back(&error) => {}
                result => return result,
            }
        }
    }
}

/// A page of a listing without values.
#[derive(Deserialize)]
pub struct KeyPage {
    pub items: Vec<ListedKey>,
    #[serde(default)]
    pub prefixes: Vec<ListedFolder>,
    pub cursor: Option<String>,
}

#[derive(Deserialize)]
pub struct ListedKey {
    pub key: String,
    pub kind: String,
    pub expires_at: Option<String>,
    /// `None` with [`Detail::KeysOnly`].
    pub quota_bytes: Option<u64>,
}

#[derive(Deserialize)]
pub struct ListedFolder {
    pub prefix: String,
}
