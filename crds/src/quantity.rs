//! A byte quantity in a manifest, written as a string or an integer and parsed on use. `kvfleet-units` defines the syntax.

use std::{borrow::Cow, fmt};

use kvfleet_units::{UnitError, quantity};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de};

/// A number of bytes as written in the manifest.
///
/// Deserializing accepts any string, so that an object stored under older rules cannot break the listing of all others. [`Quantity::bytes`]
/// validates the value.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct Quantity(String);

impl Quantity {
    /// Returns the quantity as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Parses the quantity as a number of bytes.
    ///
    /// # Errors
    /// Fails unless the text is a non-negative quantity that fits in 64 bits.
    pub fn bytes(&self) -> Result<u64, UnitError> {
        quantity::parse(&self.0)
    }

    /// Writes bytes for people to read, with a binary unit and three significant digits: 10066320 becomes `9.6Mi`.
    pub fn approximate(bytes: u64) -> Self {
        let units = [(50, "Pi"), (40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")];
        let Some((shift, unit)) = units.into_iter().find(|(shift, _)| bytes >> shift > 0) else {
            return bytes.into();
        };

        let scale: u128 = match bytes >> shift {
            ..10 => 100,
            10..100 => 10,
            100.. => 1,
        };
        let digits = (u128::from(bytes) * scale + (1 << (shift - 1))) >> shift;
        if digits == 1024 {
            return (1_u64 << (shift + 10)).into();
        }
        Self(format!("{}{unit}", digits as f64 / scale as f64))
    }

    /// Converts to the syntax that members of every release accept. Text that is already in that syntax is unchanged.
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
mod tests {
    use super::*;

    #[test]
    fn approximation_has_three_digits_and_is_stable() {
        for (bytes, text) in [
            (0, "0"),
            (1_023, "1023"),
            (5_000, "4.88Ki"),
            (1_048_575, "1Mi"),
            (10_066_320, "9.6Mi"),
            (20_971_500, "20Mi"),
            (526_133_482, "502Mi"),
        ] {
            let quantity = Quantity::approximate(bytes);
            assert_eq!(quantity.as_str(), text);
            assert_eq!(Quantity::approximate(quantity.bytes().unwrap()), quantity);
        }
    }

    #[test]
    fn integers_and_strings_are_both_read() {
        let read = |json| serde_json::from_str::<Quantity>(json).unwrap();
        assert_eq!(read("65536").bytes(), Ok(65_536));
        assert_eq!(read("\"64Ki\"").bytes(), Ok(65_536));
        assert_eq!(read("\"1e9\"").bytes(), Ok(1_000_000_000));
        assert!(read("-1").bytes().is_err(), "kept as written, rejected on use");
    }
}
