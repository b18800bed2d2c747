//! Protected resources: values that are written with a fencing token.
//!
//! A resource stands for whatever a lock protects, such as a file server. It knows nothing about
//! locks, and just refuses tokens below the highest that it has seen. For example, after a write
//! with token 15, a paused former holder can't overwrite the value with token 12.
//!
//! We replicate resources because the check is only safe if the highest token is never forgotten.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::command::{Answer, Refusal};
use super::pages::{HeapSize, Pages};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResourceWrite {
    pub(crate) name: Arc<str>,
    pub(crate) value: Arc<str>,
    /// The fencing token, or `None` to skip the check. With `resource-tokens=ignored`, the leader
    /// removes all tokens.
    pub(crate) token: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Resource {
    value: Arc<str>,
    /// The highest token seen so far.
    greatest: Option<u64>,
}

impl HeapSize for Resource {
    fn heap_size(&self) -> usize {
        self.value.len()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Resources(Pages<Arc<str>, Resource>);

impl Resources {
    pub(super) fn bytes(&self) -> usize {
        self.0.bytes()
    }

    pub(super) fn write(&mut self, write: ResourceWrite) -> Answer {
        let ResourceWrite { name, value, token } = write;
        let mut resource = self.0.get(&name).cloned().unwrap_or_default();
        if let Some(token) = token
            && let Some(greatest) = resource.greatest
            && token < greatest
        {
            return Answer::Refused(Refusal::StaleToken { token, greatest });
        }

        resource.value = value;
        resource.greatest = resource.greatest.max(token);
        self.0.insert(name, resource);
        Answer::Written
    }

    pub(super) fn read(&self, name: &str) -> Answer {
        let resource = self.0.get(name);
        Answer::Resource {
            value: resource.map(|resource| Arc::clone(&resource.value)),
            greatest: resource.and_then(|resource| resource.greatest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(resources: &mut Resources, value: &str, token: Option<u64>) -> Answer {
        resources.write(ResourceWrite { name: "r".into(), value: value.into(), token })
    }

    #[test]
    fn a_lower_token_is_refused_and_an_equal_one_is_accepted() {
        let mut resources = Resources::default();
        for token in [3, 3, 7] {
            let value = token.to_string();
            assert_eq!(write(&mut resources, &value, Some(token)), Answer::Written);
        }
        let refused = Refusal::StaleToken { token: 3, greatest: 7 };
        assert_eq!(write(&mut resources, "late", Some(3)), Answer::Refused(refused));
        let seven = Answer::Resource { value: Some("7".into()), greatest: Some(7) };
        assert_eq!(resources.read("r"), seven);
    }

    #[test]
    fn a_write_that_is_not_checked_overwrites() {
        let mut resources = Resources::default();
        write(&mut resources, "7", Some(7));
        assert_eq!(write(&mut resources, "late", None), Answer::Written);
        let late = Answer::Resource { value: Some("late".into()), greatest: Some(7) };
        assert_eq!(resources.read("r"), late);
        let nothing = Answer::Resource { value: None, greatest: None };
        assert_eq!(resources.read("another"), nothing);
    }
}
