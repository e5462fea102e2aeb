//! The value of a list: a JSON array of strings, of which only the elements count towards the quota.

use std::{borrow::Cow, fmt};

use serde::{
    Deserialize, Deserializer,
    de::{Error, SeqAccess, Visitor},
};

use crate::tenant::{TenantLimits, bounds};

/// Maximum list length for any tenant.
const MAX_ELEMENTS: usize = bounds::LIST_LENGTH_MAX as usize;
/// Maximum JSON text of a list written at once. Below the size limit of a command.
const MAX_TEXT_BYTES: u64 = 12 << 20;

/// Returns the limit on a list's JSON text, which allows for quotes, commas and escapes in addition to the elements.
pub fn text_limit(limits: &TenantLimits) -> u64 {
    limits.max_value_size.saturating_mul(2).clamp(64 << 10, MAX_TEXT_BYTES)
}

/// Returns the quota charge of a JSON array, or `None` if it is not an array of strings.
pub fn charge(json: &[u8]) -> Option<u64> {
    let mut bytes = 0;
    for_each(json, |element| bytes += element_charge(element)).ok()?;
    Some(bytes)
}

/// Returns the quota charge of an element. An empty element counts as one byte, because it takes space too.
pub fn element_charge(element: &str) -> u64 {
    element.len().max(1) as u64
}

/// Calls `visit` for each string of a JSON array.
///
/// # Errors
/// Fails if the input is not an array of strings or has too many elements. `visit` may already have been called by then.
pub fn for_each(json: &[u8], visit: impl FnMut(&str)) -> Result<(), serde_json::Error> {
    struct Strings<F>(F);

    impl<'de, F: FnMut(&str)> Visitor<'de> for Strings<F> {
        type Value = ();

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an array of strings")
        }

        fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
            #[derive(Deserialize)]
            struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

            let mut count = 0;
            while let Some(Text(element)) = items.next_element()? {
                count += 1;
                if count > MAX_ELEMENTS {
                    return Err(A::Error::custom(format_args!("a list has at most {MAX_ELEMENTS} elements")));
                }
                (self.0)(&element);
            }
            Ok(())
        }
    }

    let mut deserializer = serde_json::Deserializer::from_slice(json);
    deserializer.deserialize_seq(Strings(visit))?;
    deserializer.end()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_array_of_strings_is_a_list() {
        assert_eq!(charge(br#" ["a", "", "\u0041b"] "#), Some(4));
        assert_eq!(charge(b"[]"), Some(0));
        for other in [&b""[..], b"{}", b"[1]", b"[\"a\", null]", b"[\"a\"] x", b"\"a\"", b"[\"\xff\"]"] {
            assert_eq!(charge(other), None, "{other:?}");
        }
        let long = |elements: usize| format!("[{}]", vec!["\"\""; elements].join(","));
        assert!(charge(long(MAX_ELEMENTS).as_bytes()).is_some() && charge(long(MAX_ELEMENTS + 1).as_bytes()).is_none());
    }
}
