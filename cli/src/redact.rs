//! Keeps a token or password that was typed in the wrong place out of error messages.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Replaces each JWT in `text`.
pub fn tokens(text: &str) -> String {
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && !"-_.".contains(character);
    let hide = |part: &str| {
        if part.starts_with("eyJ") && part.matches('.').count() >= 2 {
            format!("<a token>{}", part.trim_start_matches(|character| !is_separator(character)))
        } else {
            part.to_owned()
        }
    };
    text.split_inclusive(is_separator).map(hide).collect()
}

/// Hides the argument that a usage error of `login` or `user` would quote, if it may be a password.
pub fn password(mut error: clap::Error) -> clap::Error {
    let argument = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let quoted = match error.kind() {
        ErrorKind::UnknownArgument if !argument.starts_with('-') => ContextKind::InvalidArg,
        ErrorKind::ValueValidation if !argument.starts_with('-') => ContextKind::InvalidValue,
        ErrorKind::TooManyValues => ContextKind::InvalidValue,
        _ => return error,
    };
    if std::env::args_os().any(|word| word == "login" || word == "user") {
        let tip = "type a password at the prompt, or pipe it to --password-stdin";
        error.insert(quoted, ContextValue::String("<hidden>".to_owned()));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}
