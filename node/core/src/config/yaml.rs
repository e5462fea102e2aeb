//! Parses a YAML file that a person wrote.

use kvfleet_units::yaml::explain_tab;
use serde::de::DeserializeOwned;
use serde_path_to_error::{Deserializer, Track};
use serde_saphyr::{DuplicateKeyPolicy, Error, MergeKeyPolicy, Options, UserMessageFormatter};

/// Parses one document, and resolves the merge key `<<`. An error names the field and the line.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let mut track = Track::new();
    let parsed = serde_saphyr::with_deserializer_from_str_with_options(text, options(text.len()), |yaml| {
        T::deserialize(Deserializer::new(yaml, &mut track))
    });
    parsed.map_err(|error| {
        let message = error.render_with_formatter(&UserMessageFormatter);
        // The root is `.`, and a key that was not read is `?`.
        let path = track.path().to_string();
        let path = path.trim_end_matches(['.', '?']);
        match &error {
            _ if let Some(problem) = explain_no_break_space(text, &error) => problem,
            Error::ExternalMessage { location, .. } => explain_tab(text, location.line()).unwrap_or(format!("is not YAML: {message}")),
            _ if path.is_empty() => message,
            _ => format!("{path}: {message}"),
        }
    })
}

/// Text that was copied from a web page may have this character, which looks like the space that must follow a key.
fn explain_no_break_space(text: &str, error: &Error) -> Option<String> {
    let line = error.location()?.line();
    let (_, content) = (1..).zip(text.lines()).find(|(number, _)| *number == line)?;
    let problem = format!("line {line} has a no-break space (U+00A0) after a colon; replace it with a space");
    content.contains(":\u{a0}").then_some(problem)
}

/// With the `serde_yaml` preset, `no`, `010` and `1_000` are text.
fn options(file_bytes: usize) -> Options {
    // Thousands of tenants may merge one anchor, so the bound on what aliases expand to grows with the file.
    let max_events = 1_000_000 + 100 * file_bytes;
    serde_saphyr::serde_yaml! {
        merge_keys: MergeKeyPolicy::Merge,
        duplicate_keys: DuplicateKeyPolicy::Error,
        // A snippet could quote a password.
        with_snippet: false,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: max_events },
        budget: serde_saphyr::budget! {
            max_events: max_events,
            max_nodes: max_events,
            max_aliases: max_events,
            max_merge_keys: max_events,
            enforce_alias_anchor_ratio: false,
        },
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;
    use crate::config::Scalar;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Rule {
        prefix: String,
        size: Option<Scalar>,
    }

    #[test]
    fn text_keeps_its_spelling_with_and_without_a_merge() {
        for prefix in ["1.10", "007", "0x1F", "1e3", "no", "True", "null", "2030-01-01"] {
            let rules: Vec<Rule> = parse(&format!("- &a {{prefix: {prefix}}}\n- {{<<: *a, size: 1}}")).unwrap();
            assert_eq!([&rules[0].prefix, &rules[1].prefix], [prefix, prefix]);
        }
    }

    #[test]
    fn scalar_is_not_read_by_the_rules_of_yaml_1_1() {
        for text in ["no", "on", "y", "010", "1_000", "1:30"] {
            assert_eq!(parse(text), Ok(Scalar(text.to_owned())));
        }
    }

    #[test]
    fn own_field_wins_over_a_merge_and_the_earlier_source_over_the_later() {
        let fields: BTreeMap<String, u8> = parse("{a: 1, <<: [{a: 2, b: 2}, {b: 3, c: 3, d: 3}], d: 1}").unwrap();
        assert_eq!(fields.into_values().collect::<Vec<_>>(), [1, 2, 3, 1]);
    }

    #[test]
    fn error_names_its_line_and_quotes_no_other() {
        for (line, expected) in [
            ("  prefix: b", "[0]: duplicate mapping key `prefix`"),
            ("  szie: 1", "[0].szie: unknown field `szie`"),
            ("  <<: {szie: 1}", "[0].szie: unknown field `szie`"),
            ("  size: [1]", "[0].size: invalid type"),
            ("  size:\u{a0}1", "no-break space"),
            ("- prefix:\u{a0}a", "no-break space"),
            ("\tsize: 1", "indented with a tab"),
        ] {
            let message = parse::<Vec<Rule>>(&format!("- prefix: secret\n\n{line}\n")).unwrap_err();
            assert!(message.contains(expected) && message.contains("line 3"), "{message}");
            assert!(!message.contains("secret"), "{message}");
        }
    }

    #[test]
    fn thousands_of_entries_may_merge_one_anchor() {
        let rules: Vec<Rule> = parse(&format!("- &a {{prefix: a, size: 1}}\n{}", "- <<: *a\n".repeat(11_000))).unwrap();
        assert_eq!(rules.len(), 11_001);
        assert!(rules.iter().all(|rule| rule.prefix == "a" && rule.size.is_some()));
    }

    #[test]
    fn expansion_of_aliases_is_bounded() {
        // About 1 KB expands to two million events.
        let text = format!(
            "- [&a [{}]]\n- &b [{}]\n{}",
            "0,".repeat(100),
            "*a,".repeat(200),
            "- *b\n".repeat(100)
        );
        let message = parse::<Vec<Vec<Vec<u8>>>>(&text).map(drop).unwrap_err();
        assert!(message.contains("too large or too complex"), "{message}");
    }
}
