//! Decides which transactions took effect, and assigns a version to each value that they installed.
//!
//! For example, suppose T1 timed out after writing `x=1` and then `x=2`. If a read saw 2, T1 must
//! have committed, so we include it. Only 2 gets a version, because 1 was an intermediate value.

use splitbrain_history::operation::Value;

use super::{LongestRead, MicroOp, Node, Object, Parser, Version, VersionInfo};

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

    /// Includes each transaction with an unknown outcome whose write was read, because the read
    /// proves that it took effect. If a read saw a value that has several writers, it proves
    /// nothing about any of them, and we note that in `self.ambiguity`.
    pub(super) fn include_observed_writers(&mut self) {
        // Most histories have nothing to find, and looking up every read is slow.
        let may_find_any = self.has_repeated || self.has_unknown_outcomes();
        if !may_find_any {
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

    /// Returns whether any operation has steps but is not included. Its outcome must be unknown,
    /// because we dropped the failed operations' steps.
    fn has_unknown_outcomes(&self) -> bool {
        (0..self.is_included.len())
            .any(|node| !self.is_included[node] && !self.steps_of(node as Node).is_empty())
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

    /// Collects the values that a transaction read, except for values in a list's longest read.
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

    /// Assigns a version to each installed value, and returns each transaction's writes in step
    /// order.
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

    /// Numbers each list's elements in the order its longest read shows them. That order is
    /// certain.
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

    /// Returns the version that the transaction `node` installs with its step at `index` in
    /// `self.steps`, if any. Installing a value means leaving it for other transactions to read. A
    /// transaction installs each element that it appends, but only the last value that it writes to
    /// a register.
    fn number_write(&mut self, node: Node, index: usize) -> Option<Version> {
        let (object, step) = self.steps[index];
        match step {
            MicroOp::Append(value) => Some(self.number_append(node, object, value)),
            // `self.written` has one record per value, which describes its first writer.
            MicroOp::Write(value) if self.written[object as usize][&value].by == node => {
                self.number_write_of_first_writer(node, object, value)
            }
            MicroOp::Write(value) => self.number_write_of_later_writer(node, index, value),
            MicroOp::Read(_) | MicroOp::List(_) => None,
        }
    }

    /// Returns the version of an element that `node` appended. If the list's longest read has the
    /// element, [`Parser::number_longest_reads`] already created the version. Otherwise we create
    /// it now.
    ///
    /// The element has no other writer, because we left out the lists with repeated elements.
    fn number_append(&mut self, node: Node, list: u32, value: Value) -> Version {
        let object = &mut self.objects[list as usize];
        let writer = self.written[list as usize].get_mut(&value);
        let writer = writer.expect("every write has been taken in");
        *writer.version.get_or_insert_with(|| add_version(&mut self.versions, object, node, value))
    }

    /// Creates the version for a value that `node` was the first to write to a register, and stores
    /// it in the value's record, where reads will find it. Returns `None` if `node` went on to
    /// leave a different value there, or if it wrote this value twice and its earlier step already
    /// created the version.
    fn number_write_of_first_writer(
        &mut self,
        node: Node,
        register: u32,
        value: Value,
    ) -> Option<Version> {
        let writer = self.written[register as usize].get_mut(&value);
        let writer = writer.expect("every write has been taken in");
        if writer.is_intermediate || writer.version.is_some() {
            return None;
        }

        let object = &mut self.objects[register as usize];
        writer.version = Some(add_version(&mut self.versions, object, node, value));
        writer.version
    }

    /// Creates an additional version for a value that another transaction wrote to the register
    /// before `node` did, with its step at `index`. Returns `None` if `node` writes the register
    /// again. The value's record only tracks that for the first writer, so we have to search the
    /// later steps.
    fn number_write_of_later_writer(
        &mut self,
        node: Node,
        index: usize,
        value: Value,
    ) -> Option<Version> {
        let (register, _) = self.steps[index];
        let later_steps = &self.steps[index + 1..self.starts[node as usize + 1]];
        let is_overwritten = later_steps
            .iter()
            .any(|(object, step)| *object == register && matches!(step, MicroOp::Write(_)));
        if is_overwritten {
            return None;
        }

        let object = &mut self.objects[register as usize];
        Some(add_version(&mut self.versions, object, node, value))
    }

    /// Orders the writes from the first `count` transactions (the initial state) before all others.
    pub(super) fn order_initial_writes_first(&mut self, count: Node) {
        for object in self.objects.iter_mut().filter(|object| !object.is_list) {
            let is_initial = |version: &Version| self.versions[*version as usize].by < count;
            if object.order.get(1).is_some_and(is_initial) {
                object.known = 2;
            }
        }
    }
}

/// Creates a version, and appends it to its object's version order.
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
