//! A duration in a manifest: the text as written, judged when it is used. Absent: what a duration looks like (`kvfleet-units`).

use std::{borrow::Cow, time};

use kvfleet_units::UnitError;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// A duration as a person wrote it.
///
/// Deserialising accepts any text: an object that was stored under older rules must not break the
/// listing of all others. [`Duration::get`] is where a value is judged.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Duration(String);

impl Duration {
    /// The duration as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The length of time.
    ///
    /// # Errors
    /// When the text is no duration.
    pub fn get(&self) -> Result<time::Duration, UnitError> {
        kvfleet_units::duration::parse(&self.0)
    }

    /// The same duration in the syntax that members of every release read. A text that is in that syntax already is kept as it is.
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
        // The length bounds what the API server must assume a CEL rule on this field costs.
        json_schema!({ "type": "string", "maxLength": 32 })
    }
}
