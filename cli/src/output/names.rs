//! Lists names in messages.

use super::text::escape;

const LISTED_NAMES: usize = 10;

/// Joins the first ten names, and counts the rest.
pub fn names(names: &[String]) -> String {
    let listed: Vec<_> = names.iter().take(LISTED_NAMES).map(|name| escape(name)).collect();
    match names.len() - listed.len() {
        0 => listed.join(", "),
        rest => format!("{} and {rest} more", listed.join(", ")),
    }
}

/// Returns the remedy for a name that does not exist. The most similar names come first.
pub fn alternatives(typed: &str, existing: impl IntoIterator<Item = String>) -> String {
    let mut existing = Vec::from_iter(existing);
    existing.sort();
    existing.dedup();
    existing.sort_by_cached_key(|name| strsim::osa_distance(typed, name));
    match existing.as_slice() {
        [] => "there are none".to_owned(),
        [only] => format!("the only one is {}", escape(only)),
        _ => format!("choose one of {}", names(&existing)),
    }
}
