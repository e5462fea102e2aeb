//! Recognises a new JSON value that its sender may have meant as a patch.

use std::{borrow::Cow, fmt};

use serde::{
    Deserialize, Deserializer,
    de::{IgnoredAny, MapAccess, Visitor},
};
use serde_json::value::RawValue;

use crate::limits::scheduler;

/// An error quotes at most this many characters of a path.
const MAX_PATH_CHARS: usize = 100;

/// Describes what replacing `old` with `new` would do that a patch would not. Both are valid JSON.
pub(super) fn explain(old: &[u8], new: &[u8]) -> Option<String> {
    if is_json_patch(new) {
        return Some("the new value looks like a JSON Patch, and would replace the document".to_owned());
    }
    let path = removed_member(str::from_utf8(old).ok()?, str::from_utf8(new).ok()?)?;
    let path: String = path.chars().take(MAX_PATH_CHARS).collect();
    Some(format!("the new value would remove the field {path}"))
}

/// Whether `json` is an array of one or more steps of RFC 6902.
fn is_json_patch(json: &[u8]) -> bool {
    #[derive(Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Op {
        Add,
        Remove,
        Replace,
        Move,
        Copy,
        Test,
    }

    #[derive(Deserialize)]
    struct Step {
        #[serde(rename = "op")]
        _op: Op,
        #[serde(rename = "path")]
        _path: IgnoredAny,
    }

    serde_json::from_slice::<Vec<Step>>(json).is_ok_and(|steps| !steps.is_empty())
}

/// Returns the path of the first member of `old` that `new` lacks. Like a merge patch, it descends only where both have an object.
fn removed_member(old: &str, new: &str) -> Option<String> {
    let mut kept = Vec::new();
    each_member(new, |name, value| kept.push((name, value)));
    kept.sort_unstable();

    let mut removed = None;
    each_member(old, |name, old_value| {
        if removed.is_some() {
            return;
        }
        let found = kept.binary_search_by(|(other, _)| other.cmp(&name)).ok();
        let below = match found.and_then(|index| kept.get(index)) {
            None => Some(String::new()),
            Some((_, new_value)) if new_value.starts_with('{') => removed_member(old_value, new_value),
            Some(_) => None,
        };
        removed = below.map(|path| format!("/{name}{path}"));
    });
    removed
}

/// Passes the name and the JSON of each member to `visit`. A value that is not an object has none.
fn each_member<'j>(json: &'j str, visit: impl FnMut(Cow<'j, str>, &'j str)) {
    struct Members<F>(F);

    impl<'j, F: FnMut(Cow<'j, str>, &'j str)> Visitor<'j> for Members<F> {
        type Value = ();

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object")
        }

        fn visit_map<A: MapAccess<'j>>(mut self, mut object: A) -> Result<(), A::Error> {
            while let Some((name, value)) = object.next_entry::<&RawValue, &RawValue>()? {
                scheduler::checkpoint();
                (self.0)(unquote(name.get()), value.get());
            }
            Ok(())
        }
    }

    let _ = serde_json::Deserializer::from_str(json).deserialize_map(Members(visit));
}

/// A name with an unpaired surrogate keeps its escapes.
fn unquote(name: &str) -> Cow<'_, str> {
    if name.contains('\\') {
        serde_json::from_str::<String>(name).map_or(Cow::Borrowed(name), Cow::Owned)
    } else {
        Cow::Borrowed(name.trim_matches('"'))
    }
}
