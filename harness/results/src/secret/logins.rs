//! The tokens that stores have issued at a login.
//!
//! Every client of every run gets its own, so a search must not take longer with each of them. We look
//! tokens up by their last bytes, since signed tokens all begin alike.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::LazyLock;

use parking_lot::RwLock;

/// The name that stands for a token in a masked text.
pub(super) const LABEL: &str = "{login}";

/// How many bytes we look up. A shorter token would match ordinary text.
const SUFFIX: usize = 8;

type Tokens = HashMap<[u8; SUFFIX], Vec<Vec<u8>>>;

static TOKENS: LazyLock<RwLock<Tokens>> = LazyLock::new(RwLock::default);

/// Masks a token from now on.
pub fn remember_login(token: &str) {
    let Some(suffix) = token.as_bytes().last_chunk() else { return };

    let mut tokens = TOKENS.write();
    let alike = tokens.entry(*suffix).or_default();
    if !alike.iter().any(|known| known == token.as_bytes()) {
        alike.push(token.into());
    }
}

/// Returns where `text` has a token.
pub(super) fn find(text: &[u8]) -> Vec<Range<usize>> {
    let tokens = TOKENS.read();
    if tokens.is_empty() {
        return Vec::new();
    }

    let mut found = Vec::new();
    for (window, end) in text.windows(SUFFIX).zip(SUFFIX..) {
        let candidates = tokens.get(window).into_iter().flatten();
        let whole = candidates.filter(|token| text[..end].ends_with(token));
        found.extend(whole.map(|token| end - token.len()..end));
    }
    found
}
