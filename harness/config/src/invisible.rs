//! Names the characters that look like a space, or like nothing. They come from text that was
//! copied from a web page, and make a line that looks right mean something else.

use std::fmt;

/// A character that a user can't see in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invisible {
    character: char,
    name: &'static str,
}

impl Invisible {
    /// Returns the first invisible character in `text`.
    pub fn first_in(text: &str) -> Option<Invisible> {
        text.chars().find_map(Invisible::new)
    }

    fn new(character: char) -> Option<Invisible> {
        let name = match character {
            '\u{a0}' | '\u{2007}' | '\u{202f}' => "a no-break space",
            '\u{feff}' => "a byte order mark",
            '\u{ad}' => "a soft hyphen",
            '\u{200b}'..='\u{200f}' | '\u{2060}' => "a zero-width character",
            _ if character.is_whitespace() && !character.is_ascii() => "a special space",
            _ => return None,
        };
        Some(Invisible { character, name })
    }
}

impl fmt::Display for Invisible {
    /// Formats as "a no-break space (U+00A0)".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (U+{:04X})", self.name, u32::from(self.character))
    }
}
