//! Decides which transactions took effect, and gives each value that they installed a version.

use super::{LongestRead, MicroOp, Node, Object, Parser, Version, VersionInfo};
use crate::operation::Value;

impl Parser<'_> {
    pub(super) fn find_longest_reads(&mut self) {
        for node in 0..self.is_included.len() {
            if !self.is_included[node] {
                continue;
            }

            for (object, step) in &self.steps[self.starts[node]..self.starts[node + 1]] {
                let MicroOp::List(values) = *step else { continue };
                let longest = &mut self.objects[*object as usize].longest;
                if longest.is_none_or(|longest| longest.values.len() < values.len()) {
                    *longest = Some(LongestRead { reader: node as Node, values });
                }
            }
        }
    }

    /// Includes the transactions of unknown outcome whose writes were read. Also notes if a read saw
    /// a value that has several writers.
    pub(super) fn include_observed_writers(&mut self) {
        // Most histories have nothing to find, and looking up every read takes long.
        let is_unknown =
            |node: usize| !self.is_included[node] && !self.steps_of(node as Node).is_empty();
        if !self.has_repeated && !(0..self.is_included.len()).any(is_unknown) {
            return;
        }

        let mut observed = self.observed_values();
        while let Some((object, value)) = observed.pop() {
            let Some(writer) = self.written[object as usize].get(&value) else { continue };

            if writer.is_repeated {
                let key = self.objects[object as usize].key;
                self.ambiguity.get_or_insert_with(|| {
                    format!(
                        "several operations wrote {key}={value}, so it is not known which of them a \
                         read saw"
                    )
                });
            } else if !writer.failed && !self.is_included[writer.by as usize] {
                // The writer took effect, so what it read must have been written too.
                self.is_included[writer.by as usize] = true;
                self.collect_values_read(writer.by, &mut observed);
            }
        }
    }

    /// Returns the values that the included transactions read, each with its object.
    fn observed_values(&self) -> Vec<(u32, Value)> {
        let mut observed = Vec::new();
        for (index, object) in (0..).zip(&self.objects) {
            if let Some(longest) = object.longest {
                observed.extend(longest.values.iter().map(|value| (index, *value)));
            }
        }

        for node in 0..self.is_included.len() {
            if self.is_included[node] {
                self.collect_values_read(node as Node, &mut observed);
            }
        }
        observed
    }

    /// Collects the values that a transaction read, except those in the longest read of a list.
    fn collect_values_read(&self, node: Node, observed: &mut Vec<(u32, Value)>) {
        for (object, step) in self.steps_of(node) {
            match step {
                MicroOp::Read(Some(value)) => observed.push((*object, *value)),
                MicroOp::List(values) if !self.is_prefix_of_longest(*object, values) => {
                    observed.extend(values.iter().map(|value| (*object, *value)));
                }
                _ => {}
            }
        }
    }

    fn is_prefix_of_longest(&self, object: u32, values: &[Value]) -> bool {
        let longest = self.objects[object as usize].longest;
        longest.is_some_and(|longest| longest.values.starts_with(values))
    }

    /// Assigns a version to each installed value, and returns the writes of each transaction in
    /// step order.
    pub(super) fn number_versions(&mut self) -> Vec<(Node, Version)> {
        self.number_longest_reads();

        let mut writes = Vec::new();
        for node in 0..self.is_included.len() {
            if !self.is_included[node] {
                continue;
            }

            for index in self.starts[node]..self.starts[node + 1] {
                if let Some(version) = self.number_write(node as Node, index) {
                    writes.push((node as Node, version));
                }
            }
        }
        writes
    }

    /// Numbers the elements of each list in the order of its longest read. That order is certain.
    fn number_longest_reads(&mut self) {
        for (object, written) in self.objects.iter_mut().zip(&mut self.written) {
            let Some(longest) = object.longest else { continue };

            for value in longest.values {
                match written.get_mut(value) {
                    Some(writer) if writer.failed => {}
                    Some(writer) if writer.version.is_none() => {
                        let version = add_version(&mut self.versions, object, writer.by, *value);
                        writer.version = Some(version);
                    }
                    // The element was never written, or occurs twice.
                    _ => object.is_incompatible = true,
                }
            }
            object.known = object.order.len();
        }
    }

    /// Returns the version that `node` installs with the step at `index` in `steps`, and creates it if
    /// needed. Every append installs one, but only a transaction's last write of a register does.
    fn number_write(&mut self, node: Node, index: usize) -> Option<Version> {
        let (object_index, step) = self.steps[index];
        let (MicroOp::Append(value) | MicroOp::Write(value)) = step else { return None };
        let object = &mut self.objects[object_index as usize];
        let writer = self.written[object_index as usize].get_mut(&value);
        let writer = writer.expect("every write has been taken in");

        // Another transaction wrote the same value before, so `writer` does not describe this write.
        if writer.by != node {
            let later_steps = &self.steps[index + 1..self.starts[node as usize + 1]];
            let is_overwritten = later_steps
                .iter()
                .any(|(other, step)| *other == object_index && matches!(step, MicroOp::Write(_)));
            if is_overwritten {
                return None;
            }
            return Some(add_version(&mut self.versions, object, node, value));
        }

        // The transaction overwrote this value of a register, or wrote it twice and has installed it
        // already.
        if !object.is_list && (writer.is_intermediate || writer.version.is_some()) {
            return None;
        }

        // An element of the longest read already has its version.
        if writer.version.is_none() {
            writer.version = Some(add_version(&mut self.versions, object, node, value));
        }
        writer.version
    }

    /// Orders the writes of the first `count` transactions, the initial state, before all others.
    pub(super) fn order_initial_writes_first(&mut self, count: Node) {
        for object in self.objects.iter_mut().filter(|object| !object.is_list) {
            let is_initial = |version: &Version| self.versions[*version as usize].by < count;
            if object.order.get(1).is_some_and(is_initial) {
                object.known = 2;
            }
        }
    }
}

/// Creates a version, and appends it to the version order of its object.
fn add_version(
    versions: &mut Vec<VersionInfo>,
    object: &mut Object<'_>,
    by: Node,
    value: Value,
) -> Version {
    let version = versions.len() as Version;
    let object_index = versions[object.order[0] as usize].object;
    versions.push(VersionInfo { object: object_index, by, value: Some(value) });
    object.order.push(version);
    version
}
