//! Works out which workloads can use a target's `transaction` request.
//!
//! For example, a request with `{then}` and a `write` step can write a batch. A transfer also needs
//! conditions, a `read` step and the steps' results.

use splitbrain_history::operation::Capability;

use super::request::Request;

/// Something that a `transaction` request can describe.
#[derive(Clone, Copy)]
enum Part {
    Placeholder(&'static str),
    Step(&'static str),
    Condition,
    Results,
}

/// The parts that each capability needs.
const NEEDS: [(Capability, &[Part]); 4] = {
    use Part::{Condition, Placeholder, Results, Step};
    [
        (Capability::Batch, &[Placeholder("then"), Step("write")]),
        (
            Capability::Transaction,
            &[
                Placeholder("conditions"),
                Placeholder("then"),
                Placeholder("else"),
                Condition,
                Step("read"),
                Step("write"),
                Results,
            ],
        ),
        (
            Capability::TransactionalAppend,
            &[Placeholder("then"), Step("append"), Step("read-list"), Results],
        ),
        (Capability::TransactionalDelete, &[Placeholder("then"), Step("delete")]),
    ]
};

impl Part {
    fn is_in(self, request: &Request) -> bool {
        match self {
            Part::Placeholder(name) => request.names().contains(&name),
            Part::Step(name) => request.steps.contains_key(name),
            Part::Condition => request.condition.is_some(),
            Part::Results => request.results.is_some(),
        }
    }

    /// Returns the part as a target spells it.
    fn name(self) -> String {
        match self {
            Part::Placeholder(name) => format!("`{{{name}}}`"),
            Part::Step(name) => format!("`steps.{name}`"),
            Part::Condition => "`condition`".to_string(),
            Part::Results => "`results`".to_string(),
        }
    }
}

/// Returns the capabilities whose parts are all in a `transaction` request.
pub(super) fn capabilities(request: &Request) -> impl Iterator<Item = Capability> {
    let described =
        NEEDS.into_iter().filter(|(_, parts)| parts.iter().all(|part| part.is_in(request)));
    described.map(|(capability, _)| capability)
}

/// Lists what a `transaction` request lacks for a capability, for messages. Returns `None` if it
/// lacks nothing, or if the capability is not about transactions.
pub fn lacking(request: &Request, capability: Capability) -> Option<String> {
    let (_, parts) = NEEDS.into_iter().find(|(own, _)| *own == capability)?;
    let lacking = parts.iter().filter(|part| !part.is_in(request));
    let names: Vec<String> = lacking.map(|part| part.name()).collect();
    if names.is_empty() { None } else { Some(names.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::Description;

    fn offered(keys: &str) -> Vec<Capability> {
        let target = format!("http: {{ transaction: {{ POST: /, {keys} }} }}");
        Description::parse(&target).unwrap().capabilities()
    }

    #[test]
    fn the_capabilities_follow_the_steps_and_conditions() {
        use Capability::{Batch, Transaction, TransactionalAppend};
        let conditional = "condition: c, results: /r, steps: { read: r, write: w }";

        assert_eq!(offered("body: '{then}', steps: { write: w }"), [Batch]);
        assert_eq!(offered("steps: { write: w }"), []);
        assert_eq!(
            offered(&format!("body: ['{{conditions}}', '{{then}}'], {conditional}")),
            [Batch]
        );
        assert_eq!(
            offered(&format!("body: ['{{conditions}}', '{{then}}', '{{else}}'], {conditional}")),
            [Batch, Transaction]
        );
        assert_eq!(
            offered("body: '{then}', results: /r, steps: { append: a, read-list: l }"),
            [TransactionalAppend]
        );
    }

    #[test]
    fn a_drivers_transactions_have_every_step() {
        let driver = Description::parse("driver: d\ncan: [transaction]").unwrap().capabilities();
        assert!(NEEDS.iter().all(|(capability, _)| driver.contains(capability)));
    }
}
