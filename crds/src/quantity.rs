//! A quantity of bytes in a manifest: the text as written, string or integer, judged when it is used. Absent: what a quantity looks like
//! (`kvfleet-units`).

use std::{borrow::Cow, fmt};

use kvfleet_units::{UnitError, quantity};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de};

/// A number of bytes as a person wrote it.
///
/// Deserialising accepts any text: an object that was stored under older rules must not break the
/// listing of all others. [`Quantity::bytes`] is where a value is judged.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct Quantity(String);

impl Quantity {
    /// The quantity as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The number of bytes.
    ///
    /// # Errors
    /// When the text is no non-negative quantity that fits 64 bits.
    pub fn bytes(&self) -> Result<u64, UnitError> {
        quantity::parse(&self.0)
    }

    /// The same quantity in the syntax that members of every release read. A text that is in that syntax already is kept as it is.
    #[must_use]
    pub fn portable(&self) -> Self {
        match self.bytes() {
            Ok(bytes) if self.0.contains(['.', '+']) => bytes.into(),
            _ => self.clone(),
        }
    }
}

impl From<&str> for Quantity {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

/// Writes bytes with the largest binary unit that divides them: 1073741824 becomes `1Gi`.
impl From<u64> for Quantity {
    fn from(bytes: u64) -> Self {
        Self(quantity::format(bytes))
    }
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct IntegerOrString;
        impl de::Visitor<'_> for IntegerOrString {
            type Value = Quantity;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a quantity such as 64Ki, 10Gi or 65536")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Quantity, E> {
                Ok(Quantity(text.to_owned()))
            }

            fn visit_u64<E: de::Error>(self, number: u64) -> Result<Quantity, E> {
                Ok(Quantity(number.to_string()))
            }

            fn visit_i64<E: de::Error>(self, number: i64) -> Result<Quantity, E> {
                Ok(Quantity(number.to_string()))
            }
        }
        deserializer.deserialize_any(IntegerOrString)
    }
}

impl JsonSchema for Quantity {
    fn schema_name() -> Cow<'static, str> {
        "Quantity".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        // The length bounds the digits that the API server parses.
        json_schema!({ "x-kubernetes-int-or-string": true, "maxLength": 32 })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn integers_and_strings_are_both_read() {
        let read = |json| serde_json::from_str::<Quantity>(json).unwrap();
        assert_eq!(read("65536").bytes(), Ok(65_536));
        assert_eq!(read("\"64Ki\"").bytes(), Ok(65_536));
        assert_eq!(read("\"1e9\"").bytes(), Ok(1_000_000_000));
        assert!(read("-1").bytes().is_err(), "kept as written, refused when used");
    }
}
