//! Formats keys so that white space and invisible characters can be seen.

use std::{
    borrow::Cow,
    io::{self, IsTerminal},
    sync::LazyLock,
};

use icu_properties::{
    CodePointMapData, CodePointSetData,
    props::{DefaultIgnorableCodePoint, GeneralCategory, GeneralCategoryGroup},
};

use super::text::escape;

/// Whether the character has no glyph, or could be taken for a space.
pub fn is_invisible(character: char) -> bool {
    if character.is_ascii() {
        return character.is_control();
    }
    // Fonts leave these symbols empty: the blank Braille pattern, the object replacement character and the null notehead.
    matches!(character, '\u{2800}' | '\u{FFFC}' | '\u{1D159}')
        || GeneralCategoryGroup::Other.contains(CodePointMapData::<GeneralCategory>::new().get(character))
        || character.is_whitespace()
        || CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(character)
}

/// Puts text in quotes, and escapes invisible characters, quotes and backslashes.
pub fn quoted(text: &str) -> String {
    let mut result = String::from('"');
    for character in text.chars() {
        if is_invisible(character) || matches!(character, '"' | '\\') {
            result.extend(character.escape_default());
        } else {
            result.push(character);
        }
    }
    result + "\""
}

/// Returns a key or a prefix as it is, or [`quoted`] if it could be taken for another.
pub fn key(text: &str) -> Cow<'_, str> {
    let is_ambiguous = text.starts_with([' ', '"']) || text.ends_with(' ') || text.contains(is_invisible);
    if is_ambiguous { quoted(text).into() } else { text.into() }
}

/// Like [`key`] on a terminal. A pipe gets no quotes, so that a script can pass the key to another command.
pub fn key_for_stdout(text: &str) -> Cow<'_, str> {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
    if *IS_TERMINAL { key(text) } else { escape(text) }
}
