//! Fencing tokens and lock holder names.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::ClientId;

/// A fencing token. Each time a lock is granted, it gets a higher token than before, so that the
/// protected resource can reject a former holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Token(pub u64);

impl Token {
    /// Stores' tokens are signed 64-bit integers, so they never have this bit.
    const LABEL: u64 = 1 << 63;

    /// Returns a stand-in for a lock that has no tokens. It tells grants apart, but does not order them.
    pub fn label(number: u32) -> Token {
        Token(Token::LABEL | u64::from(number))
    }

    /// The inverse of [`Token::label`].
    pub fn as_label(self) -> Option<u32> {
        u32::try_from(self.0.checked_sub(Token::LABEL)?).ok()
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.as_label() {
            Some(label) => write!(f, "#{label}"),
            None => self.0.fmt(f),
        }
    }
}

/// Returns the name under which a client holds locks. A client with a new ID is a new holder, like
/// a restarted process.
pub fn holder_name(client: ClientId) -> String {
    client.to_string()
}

/// Returns the client with this [`holder_name`], if there is one.
pub fn holder_of(name: &str) -> Option<ClientId> {
    name.strip_prefix('c')?.parse().ok().map(ClientId)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holder_names_round_trip() {
        assert_eq!(holder_of(&holder_name(ClientId(7))), Some(ClientId(7)));
        assert_eq!(holder_of("n7"), None);
        assert_eq!(holder_of("c"), None);
    }
}
