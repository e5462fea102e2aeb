//! A duration in a manifest, stored as text and parsed on use. `kvfleet-units` defines the syntax.

use std::{borrow::Cow, time};

use kvfleet_units::UnitError;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// A duration as written in the manifest.
///
/// Deserializing accepts any string, so that an object stored under older rules cannot break the listing of all others. [`Duration::get`]
/// validates the value.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Duration(String);

impl Duration {
    /// Returns the duration as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Parses the duration.
    ///
    /// # Errors
    /// Fails if the text is not a valid duration.
    pub fn get(&self) -> Result<time::Duration, UnitError> {
        kvfleet_units::duration::parse(&self.0)
    }

    /// Converts to the syntax that members of every release accept. Text that is already in that syntax is unchanged.
    #[must_use]
    pub fn portable(&self) -> Self {
        match kvfleet_units::duration::milliseconds(&self.0) {
            Ok(millis) if self.0.contains(['.', 'd', 'w']) => Self(kvfleet_units::duration::format(millis)),
            _ => self.clone(),
        }
    }
}

impl From<&str> for Duration {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl JsonSchema for Duration {
    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        // The length limit bounds the API server's cost estimate for CEL rules on this field.
        json_schema!({ "type": "string", "maxLength": 32 })
    }
}
