//! A tenant's share of contended capacity.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, de};

/// A tenant's weight, from 1 to 100. Tenants that compete for a member's CPU or the shard's write path get capacity in proportion to their
/// weights. It is not a limit, and has no effect without contention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub struct Weight(u32);

impl Weight {
    /// The default, which is also the lowest weight.
    pub const DEFAULT: Weight = Weight(1);
    /// The highest weight.
    pub const MAX: Weight = Weight(100);
    /// Describes the valid values in error messages.
    pub const EXPECTED: &str = "a whole number from 1 to 100; 1 is the smallest weight and the default";

    /// Returns `None` if `value` is out of range.
    pub fn new(value: u64) -> Option<Weight> {
        let weight = Weight(u32::try_from(value).ok()?);
        (Weight::DEFAULT..=Weight::MAX).contains(&weight).then_some(weight)
    }

    /// Returns the weight as a number.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Whether this is the default.
    pub fn is_default(&self) -> bool {
        *self == Weight::DEFAULT
    }
}

impl Default for Weight {
    fn default() -> Self {
        Weight::DEFAULT
    }
}

impl fmt::Display for Weight {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl<'de> Deserialize<'de> for Weight {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = serde_json::Value::deserialize(deserializer)?;
        let weight = value.as_u64().and_then(Weight::new);
        weight.ok_or_else(|| de::Error::custom(format_args!("weight must be {}", Weight::EXPECTED)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weight_is_a_json_number_from_1_to_100() {
        for text in ["1", "7", "100"] {
            let weight: Weight = serde_json::from_str(text).expect(text);
            assert_eq!(serde_json::to_string(&weight).expect(text), text);
        }
        for text in ["0", "101", "-1", "1.5", "4294967297", "\"high\""] {
            let message = serde_json::from_str::<Weight>(text).expect_err(text).to_string();
            assert!(message.contains("from 1 to 100; 1 is the smallest"), "{text}: {message}");
        }
    }
}
