//! Shows keys and prefixes, with a mark for each character that could not be seen.

use icu_normalizer::ComposingNormalizerBorrowed;
use maud::{Html, html};

use crate::output::is_invisible;

/// Returns each character, and whether it needs a mark.
fn characters(text: &str) -> impl Iterator<Item = (char, bool)> {
    let inner = text.len() - text.trim_start().len()..text.trim_end().len();
    let mut previous = ' ';
    text.char_indices().map(move |(index, character)| {
        // `e` with a combining accent is drawn like `é`.
        let is_composed = || ComposingNormalizerBorrowed::new_nfc().is_normalized(&String::from_iter([previous, character]));
        let is_marked = match character {
            ' ' => !inner.contains(&index),
            '!'..='~' => false,
            _ => is_invisible(character) || !is_composed(),
        };
        if !is_marked {
            previous = character;
        }
        (character, is_marked)
    })
}

/// Marks spaces at either end, and shows invisible characters as highlighted escapes.
pub fn marked(text: &str) -> Html {
    html! { @for (character, is_marked) in characters(text) {
        @if is_marked {
            span.invisible.space[character == ' '] title=(format!("U+{:04X}", u32::from(character))) {
                (character.escape_default().to_string())
            }
        } @else { (character) }
    } }
}

/// Returns the text of [`marked`], which a user can type.
pub fn escaped(text: &str) -> String {
    let spell = |(character, is_marked): (char, bool)| {
        if is_marked {
            character.escape_default().to_string()
        } else {
            character.to_string()
        }
    };
    characters(text).map(spell).collect()
}
