//! Parses booleans in the spellings of programming languages, shells and YAML: `true`, `True`, `1`, `yes`, `on`.

use crate::UnitError;

/// Parses `text`, ignoring case.
///
/// # Errors
/// Fails for an unknown spelling, and for an empty text, which is usually an unset variable.
pub fn parse(text: &str) -> Result<bool, UnitError> {
    let is_one_of = |words: [&str; 6]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_one_of(["true", "t", "yes", "y", "on", "1"]) {
        Ok(true)
    } else if is_one_of(["false", "f", "no", "n", "off", "0"]) {
        Ok(false)
    } else {
        Err(UnitError {
            text: text.to_owned(),
            problem: "must be true or false",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_are_accepted() {
        for text in ["true", "True", "TRUE", "t", "1", "yes", "Y", "On"] {
            assert_eq!(parse(text), Ok(true), "{text}");
        }
        for text in ["false", "False", "FALSE", "F", "0", "No", "n", "OFF"] {
            assert_eq!(parse(text), Ok(false), "{text}");
        }
        for text in ["", "2", "-1", "null", "None", "tru", "true false"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
