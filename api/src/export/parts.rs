//! Splits the JSON of a collection into parts, and joins them again. Each part is a valid value of the same type, and every element keeps
//! its text.

use serde::Deserialize;
use serde_json::value::RawValue;

/// The size of a part's value, unless one element is larger. In base64 it fits a request of 1 MiB.
pub const PART_BYTES: usize = 256 << 10;

/// The largest collection that an import accepts on one line, for every tenant. No REST write can store a longer text.
pub const MAX_WHOLE_BYTES: usize = 12 << 20;

/// The JSON structure of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shape {
    /// A list or a set.
    Array,
    /// A hash or a sorted set.
    Object,
    /// An object with the objects `entries` and `state`.
    Stream,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StreamSections<'a> {
    #[serde(borrow)]
    entries: &'a RawValue,
    #[serde(borrow)]
    state: &'a RawValue,
}

impl Shape {
    /// Returns `None` for a record that is not a collection.
    pub fn of(kind: &str, content_type: Option<&str>) -> Option<Shape> {
        let media = content_type.and_then(|text| text.split(';').next()).unwrap_or_default();
        match (kind, media.trim().to_ascii_lowercase().as_str()) {
            ("list", _) | ("json", "application/vnd.kv.set+json") => Some(Shape::Array),
            ("json", "application/vnd.kv.hash+json" | "application/vnd.kv.zset+json") => Some(Shape::Object),
            ("json", "application/vnd.kv.stream+json") => Some(Shape::Stream),
            _ => None,
        }
    }

    /// Splits valid JSON into at least one part, each of at most `max_elements` and [`PART_BYTES`]. `None` if it has another shape.
    pub fn split(self, json: &[u8], max_elements: usize) -> Option<impl Iterator<Item = Vec<u8>>> {
        let mut rest = Some(self.sections(json)?);
        Some(std::iter::from_fn(move || {
            let [mut first, mut second] = rest?;
            let part = if first.is_empty() {
                self.wrap(&[], take(&mut second, max_elements))
            } else {
                self.wrap(take(&mut first, max_elements), &[])
            };
            rest = (!first.is_empty() || !second.is_empty()).then_some([first, second]);
            Some(part)
        }))
    }

    /// Joins parts in their order. `None` if one has another shape.
    pub fn join(self, parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Option<Vec<u8>> {
        let mut joined = [Vec::new(), Vec::new()];
        for part in parts {
            for (all, section) in joined.iter_mut().zip(self.sections(part.as_ref())?) {
                if !all.is_empty() && !section.is_empty() {
                    all.push(b',');
                }
                all.extend_from_slice(section);
            }
        }
        let [first, second] = joined;
        Some(self.wrap(&first, &second))
    }

    /// Returns the elements without their brackets. Only a stream has a second section.
    fn sections(self, json: &[u8]) -> Option<[&[u8]; 2]> {
        fn inside(json: &[u8], [open, close]: [u8; 2]) -> Option<&[u8]> {
            Some(json.trim_ascii().strip_prefix(&[open])?.strip_suffix(&[close])?.trim_ascii())
        }
        Some(match self {
            Shape::Array => [inside(json, *b"[]")?, &[]],
            Shape::Object => [inside(json, *b"{}")?, &[]],
            Shape::Stream => {
                let StreamSections { entries, state } = serde_json::from_slice(json).ok()?;
                [inside(entries.get().as_bytes(), *b"{}")?, inside(state.get().as_bytes(), *b"{}")?]
            }
        })
    }

    fn wrap(self, first: &[u8], second: &[u8]) -> Vec<u8> {
        match self {
            Shape::Array => [b"[", first, b"]"].concat(),
            Shape::Object => [b"{", first, b"}"].concat(),
            Shape::Stream => [br#"{"entries":{"#, first, br#"},"state":{"#, second, b"}}"].concat(),
        }
    }
}

/// Removes the elements of one part from the start of comma-separated elements.
fn take<'a>(elements: &mut &'a [u8], max_elements: usize) -> &'a [u8] {
    let mut end = element_length(elements);
    for _ in 1..max_elements {
        match elements.get(end + 1..).map(|rest| end + 1 + element_length(rest)) {
            Some(next) if next <= PART_BYTES => end = next,
            _ => break,
        }
    }
    let (taken, rest) = elements.split_at(end);
    *elements = rest.get(1..).unwrap_or_default();
    taken
}

/// Returns the number of bytes before the first comma that is outside strings and brackets.
fn element_length(elements: &[u8]) -> usize {
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut bytes = elements.iter().enumerate();
    while let Some((offset, byte)) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b',' if depth == 0 => return offset,
            _ => {}
        }
    }
    elements.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_valid_json_and_join_to_the_same_bytes() {
        let large = format!(r#"["a","{}","b"]"#, "x".repeat(PART_BYTES));
        for (shape, json, count) in [
            (Shape::Array, "[]", 1),
            (Shape::Array, r#"["a,","\"],","\\","","\u00e9"]"#, 3),
            (Shape::Array, large.as_str(), 3),
            (Shape::Object, r#"{"{":1.50,",":"inf","c":1e300}"#, 2),
            (Shape::Stream, r#"{"entries":{},"state":{"a":{"b":1,"c":2}}}"#, 1),
            (
                Shape::Stream,
                r#"{"entries":{"1-0":["a","b"],"2-0":["c","d"],"3-0":["e","f"]},"state":{"a":1}}"#,
                3,
            ),
        ] {
            let parts: Vec<_> = shape.split(json.as_bytes(), 2).unwrap().collect();
            assert_eq!(parts.len(), count, "{json:.80}");
            assert!(parts.iter().all(|part| serde_json::from_slice::<&RawValue>(part).is_ok()));
            assert_eq!(shape.join(parts).unwrap(), json.as_bytes());
        }
        assert!(Shape::Array.split(b"{}", 2).is_none() && Shape::Stream.join(["{}"]).is_none());
    }
}
