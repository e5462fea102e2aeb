//! Lenient booleans in JSON bodies. Templates and shells often send `"True"` or `1`, so the spellings of a query parameter are accepted.

use serde::{Deserialize, Deserializer, de};

struct LenientBool(bool);

impl<'de> Deserialize<'de> for LenientBool {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BoolVisitor).map(LenientBool)
    }
}

struct BoolVisitor;

impl de::Visitor<'_> for BoolVisitor {
    type Value = bool;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("true or false")
    }

    fn visit_bool<E>(self, value: bool) -> Result<bool, E> {
        Ok(value)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<bool, E> {
        match number {
            0 | 1 => Ok(number == 1),
            _ => Err(E::invalid_value(de::Unexpected::Unsigned(number), &self)),
        }
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<bool, E> {
        kvfleet_units::boolean::parse(text).map_err(|_| E::invalid_value(de::Unexpected::Other("text"), &self))
    }
}

/// For `deserialize_with` on a `bool`.
pub(in crate::http) fn required<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Ok(LenientBool::deserialize(deserializer)?.0)
}

/// For `deserialize_with` on an `Option<bool>`.
pub(in crate::http) fn optional<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<bool>, D::Error> {
    Ok(Option::<LenientBool>::deserialize(deserializer)?.map(|lenient| lenient.0))
}
