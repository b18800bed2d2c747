//! What must be the same in two campaigns for one to resume the other, or to be merged with it.
//!
//! For example, two parts with different seeds don't add up to one suite. They must also have tested the same
//! [`Store`](splitbrain_record::Store).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_record::FileHashes;
use splitbrain_results::secret::masked_record;

/// We don't print values this long, because two hashes would not help the reader.
const HASH_LENGTH: usize = 12;

/// Named properties, such as `seed`, with the most telling ones first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Identity(Vec<(String, String)>);

impl Identity {
    pub(crate) fn add(&mut self, name: impl ToString, value: impl ToString) {
        // We compare with properties that were masked when they were saved.
        let property = (masked_record(&name.to_string()), masked_record(&value.to_string()));
        if !self.0.contains(&property) {
            self.0.push(property);
        }
    }

    /// Adds the files that `owner` uses. Their list counts too, so that we notice a new file.
    pub(crate) fn add_files(&mut self, owner: &str, files: &FileHashes) {
        for (name, hash) in files {
            self.add(format!("file {name} of {owner}"), hash);
        }
        self.add(format!("list of files of {owner}"), crate::fingerprint(files));
    }

    /// Describes the first property that differs. We ignore those that only one side has, since two
    /// parts of a suite may test different targets.
    pub(super) fn difference(&self, other: &Identity) -> Option<String> {
        for property @ (name, ours) in &self.0 {
            let Some((_, theirs)) = other.0.iter().find(|(known, _)| known == name) else {
                continue;
            };
            if other.0.contains(property) {
                continue;
            }

            if ours.len().min(theirs.len()) >= HASH_LENGTH {
                return Some(format!("the {name} differs"));
            }
            return Some(format!("the {name} is {ours} in one, and {theirs} in the other"));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(seed: &str, files: &[(&str, &str)]) -> Identity {
        let files = files.iter().map(|(name, hash)| (name.to_string(), hash.repeat(HASH_LENGTH)));
        let mut identity = Identity::default();
        identity.add("seed", seed);
        identity.add_files("kv", &files.collect());
        identity
    }

    #[test]
    fn the_first_difference_is_named() {
        let first = identity("0x7", &[("kv.py", "a")]);
        let difference = |other| first.difference(&other).unwrap_or_default();

        assert_eq!(difference(first.clone()), "");
        assert_eq!(difference(Identity::default()), "");
        assert_eq!(
            difference(identity("0x8", &[])),
            "the seed is 0x7 in one, and 0x8 in the other"
        );
        assert_eq!(difference(identity("0x7", &[("kv.py", "b")])), "the file kv.py of kv differs");
        assert_eq!(
            difference(identity("0x7", &[("kv.py", "a"), ("log.py", "a")])),
            "the list of files of kv differs"
        );
    }
}
