//! The descriptions that a suite can use by name.

use std::sync::{Arc, LazyLock};

use crate::description::Description;

/// Target descriptions by name. We parse each one on first use, because a command needs only a few,
/// and parsing them all would take longer than the rest of its startup.
#[derive(Clone, Default)]
pub struct KnownTargets(Vec<(String, Arc<LazyDescription>)>);

type LazyDescription = LazyLock<Description, Box<dyn FnOnce() -> Description + Send>>;

impl KnownTargets {
    /// Adds the description that `load` returns, replacing any with the same name.
    pub fn insert(&mut self, name: &str, load: impl FnOnce() -> Description + Send + 'static) {
        let description = Arc::new(LazyDescription::new(Box::new(load)));
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, replaced)) => *replaced = description,
            None => self.0.push((name.to_string(), description)),
        }
    }

    /// Returns the description with this name, if there is one.
    pub fn get(&self, name: &str) -> Option<&Description> {
        let (_, description) = self.0.iter().find(|(known, _)| known == name)?;
        Some(description)
    }

    /// Returns the names in insertion order, without parsing anything.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// Returns the descriptions in insertion order.
    pub fn iter(&self) -> impl Iterator<Item = &Description> {
        self.0.iter().map(|(_, description)| LazyLock::force(description))
    }
}

impl FromIterator<Description> for KnownTargets {
    fn from_iter<I: IntoIterator<Item = Description>>(descriptions: I) -> KnownTargets {
        let mut targets = KnownTargets::default();
        for description in descriptions {
            targets.insert(&description.name(), || description);
        }
        targets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_description_that_is_used_is_loaded() {
        let mut targets = KnownTargets::default();
        targets.insert("unused", || panic!("it was loaded"));
        targets.insert("kv", || panic!("it was replaced"));
        targets.insert("kv", || Description::parse("{ name: kv, run: kv }").unwrap());

        assert_eq!(targets.get("kv").unwrap().name(), "kv");
        assert!(targets.get("other").is_none());
        assert_eq!(targets.names().collect::<Vec<_>>(), ["unused", "kv"]);
    }
}
