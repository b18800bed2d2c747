//! A history of whichever tool, with the model that it is judged by, and what is said of it when it
//! is not a history of registers: those have checkers of their own.
//!
//! Read by [`crate::history::open`]; [`crate::judge`] picks the checkers for it.

mod observed;
mod phantoms;

use std::str::FromStr;

use crate::checker::consistency::{self, Standing};
use crate::checker::counter::additions::{self, Contradiction};
use crate::checker::final_state::lost_write;
use crate::checker::linearizable::Shown;
use crate::checker::search::{self, Budget, Decision, Overrun, Refusal};
use crate::checker::truncated;
use crate::checker::{
    bank, insertion_order, linearizable, queue as queue_checker, rw_register, transactions,
    unique_ids,
};
use crate::history::History;
use crate::import::events::line;
use crate::model::counter::Counter;
use crate::model::key_value::KeyValue;
use crate::model::mutex::Mutex;
use crate::model::queue::{self, Queue};
use crate::model::set::Set;
use crate::model::{CallOf, Model};
use crate::operation::Key;
use crate::verdict::{Judgement, Verdict};

pub use observed::Observed;

/// The workload of a bank of another tool that lets nobody overdraw an account.
pub(crate) const SOLVENT_BANK: &str = "solvent-bank";

/// The models that a history of another tool can be judged by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelName {
    /// [`crate::model::register`].
    Register,
    /// [`crate::model::key_value`].
    KeyValue,
    /// [`rw_register`].
    MultiRegister,
    /// [`rw_register`], of which transactions read several by a condition.
    Predicate,
    /// [`crate::model::mutex`].
    Mutex,
    /// [`linearizable::check_set`], or [`crate::model::set`].
    Set,
    /// [`list`] and [`transactions`].
    ListAppend,
    /// [`bank`], of which no account may be overdrawn.
    Bank,
    /// [`bank`].
    BankWithDebts,
    /// [`crate::model::counter`].
    Counter,
    /// [`rw_register`], of counters that only grow and of which several are read at once.
    Monotonic,
    /// [`crate::checker::queue`], first in, first out.
    FifoQueue,
    /// [`crate::model::queue`], in any order.
    UnorderedQueue,
    /// [`unique_ids`].
    UniqueIds,
    /// [`insertion_order`].
    InsertionOrder,
    /// [`crate::checker::streams::log`].
    Log,
    /// [`crate::checker::streams::jobs`].
    Jobs,
    /// [`crate::checker::streams::watches`].
    Watch,
}

impl ModelName {
    /// Every model.
    pub const ALL: [ModelName; 18] = [
        ModelName::Register,
        ModelName::KeyValue,
        ModelName::MultiRegister,
        ModelName::Predicate,
        ModelName::Mutex,
        ModelName::Set,
        ModelName::ListAppend,
        ModelName::Bank,
        ModelName::BankWithDebts,
        ModelName::Counter,
        ModelName::Monotonic,
        ModelName::FifoQueue,
        ModelName::UnorderedQueue,
        ModelName::UniqueIds,
        ModelName::InsertionOrder,
        ModelName::Log,
        ModelName::Jobs,
        ModelName::Watch,
    ];

    /// The names that other tools have for some of them.
    pub const ALIASES: [(&'static str, ModelName); 9] = [
        ("cas-register", ModelName::Register),
        ("kv", ModelName::KeyValue),
        ("rw-register", ModelName::MultiRegister),
        ("closed-predicate", ModelName::Predicate),
        ("set-full", ModelName::Set),
        ("append", ModelName::ListAppend),
        ("queue", ModelName::UnorderedQueue),
        ("causal-reverse", ModelName::InsertionOrder),
        ("kafka", ModelName::Log),
    ];

    /// The name.
    pub fn name(self) -> &'static str {
        match self {
            ModelName::Register => "register",
            ModelName::KeyValue => "key-value",
            ModelName::MultiRegister => "multi-register",
            ModelName::Predicate => "predicate",
            ModelName::Mutex => "mutex",
            ModelName::Set => "set",
            ModelName::ListAppend => "list-append",
            ModelName::Bank => "bank",
            ModelName::BankWithDebts => "bank-with-debts",
            ModelName::Counter => "counter",
            ModelName::Monotonic => "monotonic",
            ModelName::FifoQueue => "fifo-queue",
            ModelName::UnorderedQueue => "unordered-queue",
            ModelName::UniqueIds => "unique-ids",
            ModelName::InsertionOrder => "insertion-order",
            ModelName::Log => "log",
            ModelName::Jobs => "jobs",
            ModelName::Watch => "watch",
        }
    }
}

impl FromStr for ModelName {
    type Err = String;

    /// Takes the names that other tools have for them as well.
    fn from_str(text: &str) -> Result<Self, String> {
        let own = ModelName::ALL.into_iter().map(|model| (model.name(), model));
        let mut known = own.chain(ModelName::ALIASES);
        known.find(|(name, _)| *name == text).map(|(_, model)| model).ok_or_else(|| {
            let names = ModelName::ALL.map(ModelName::name).join(", ");
            format!("expected one of {names}, got \"{text}\"")
        })
    }
}

/// A history and how it is to be judged.
#[derive(Clone, Debug)]
pub enum Recording {
    /// Operations of our own vocabulary.
    Operations(History),
    /// Strings under keys.
    KeyValue(Calls<KeyValue>),
    /// A lock.
    Mutex(Calls<Mutex>),
    /// Sets of which elements come and go.
    Set(Calls<Set>),
    /// Counters.
    Counter(Calls<Counter>),
    /// A queue in any order.
    UnorderedQueue(Calls<Queue>),
    /// Operations of a model with a checker of its own.
    Observed(Observed),
}

/// The calls of a model.
#[derive(Clone, Debug)]
pub struct Calls<M: Model> {
    /// The model, with its initial state.
    pub model: M,
    /// What was called, without what certainly did not happen and what says nothing.
    pub calls: Vec<CallOf<M>>,
    /// How many operations the history has, those included.
    pub operations: usize,
    /// Why the calls say less than the history, so that an order of them is no proof.
    pub doubt: Option<String>,
}

/// Why no order exists, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The few calls that prove it, by order of beginning.
    pub calls: Vec<ExplainedCall>,
    /// What is wrong, in sentences.
    pub sentences: Vec<String>,
}

/// One call of an explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplainedCall {
    /// Who called: `c3`.
    pub client: String,
    /// What was asked and answered.
    pub text: String,
    /// Its beginning: a line of the file, if no two events share one.
    pub began: u64,
    /// Its certain end.
    pub ended: Option<u64>,
    /// Whether it is the one that could not have been answered so.
    pub is_refused: bool,
}

impl Recording {
    /// The name of the model.
    pub fn model(&self) -> ModelName {
        match self {
            Recording::Operations(history) => match history.header.workload.as_str() {
                "set" => ModelName::Set,
                "append" => ModelName::ListAppend,
                "bank" => ModelName::BankWithDebts,
                SOLVENT_BANK => ModelName::Bank,
                "unique-ids" => ModelName::UniqueIds,
                insertion_order::NAME => ModelName::InsertionOrder,
                "queue" => ModelName::FifoQueue,
                rw_register::NAME => ModelName::MultiRegister,
                _ => ModelName::Register,
            },
            Recording::KeyValue(_) => ModelName::KeyValue,
            Recording::Mutex(_) => ModelName::Mutex,
            Recording::Set(_) => ModelName::Set,
            Recording::Counter(_) => ModelName::Counter,
            Recording::UnorderedQueue(_) => ModelName::UnorderedQueue,
            Recording::Observed(it) => it.model(),
        }
    }

    /// The same of a file that ends too early, which proves what is wrong in it and nothing else. `None` of a
    /// model that only judges whole histories.
    pub(crate) fn cut_off(self) -> Option<Self> {
        Some(match self {
            Recording::Operations(history) => Recording::Operations(history.cut_off()),
            Recording::KeyValue(calls) => Recording::KeyValue(calls.cut_off()),
            Recording::Mutex(calls) => Recording::Mutex(calls.cut_off()),
            Recording::Set(calls) => Recording::Set(calls.cut_off()),
            Recording::Counter(calls) => Recording::Counter(calls.cut_off()),
            Recording::UnorderedQueue(calls) => Recording::UnorderedQueue(calls.cut_off()),
            Recording::Observed(_) => return None,
        })
    }

    /// How many operations it has.
    pub fn operations(&self) -> usize {
        match self {
            Recording::Operations(history) => history.asked(),
            Recording::KeyValue(calls) => calls.operations,
            Recording::Mutex(calls) => calls.operations,
            Recording::Set(calls) => calls.operations,
            Recording::Counter(calls) => calls.operations,
            Recording::UnorderedQueue(calls) => calls.operations,
            Recording::Observed(it) => it.operations(),
        }
    }

    /// Whether an order exists, of a bank whether every read has the same sum. Of operations of our
    /// own vocabulary that is all that is said here; why not, says [`Recording::judge`].
    pub fn decide(&self, budget: Budget) -> Decision {
        match self {
            Recording::Operations(history)
                if self.model() == ModelName::Register && history.complete =>
            {
                linearizable::decide_registers(history, budget)
            }
            Recording::Operations(_) | Recording::Observed(_) => decided(&self.judge()),
            Recording::KeyValue(it) => it.decide(budget),
            Recording::Mutex(it) => it.decide(budget),
            Recording::Set(it) => it.decide(budget),
            Recording::Counter(it) => it.decide_by(additions::decide, budget),
            Recording::UnorderedQueue(it) => it.decide(budget),
        }
    }

    /// Why no order exists, after [`Recording::decide`] said so. `None` where [`Recording::judge`] says it.
    ///
    /// # Panics
    ///
    /// If the refusal is not of this recording.
    pub fn explain(&self, refusal: &Refusal) -> Option<Explanation> {
        match self {
            Recording::Operations(_) | Recording::Observed(_) => None,
            Recording::KeyValue(it) => Some(it.explain(refusal)),
            Recording::Mutex(it) => Some(it.explain(refusal)),
            Recording::Set(it) => Some(it.explain(refusal)),
            Recording::Counter(it) => match additions::explain(&it.model, &it.calls, refusal) {
                Some(Contradiction { calls, refused, sentences }) => {
                    Some(Explanation { calls: it.told(&calls, refused, u64::MAX), sentences })
                }
                None => Some(it.explain(refusal)),
            },
            Recording::UnorderedQueue(it) => {
                let mut explanation = it.explain(refusal);
                explanation.sentences.extend(lost_element(&it.calls, refusal.refused));
                Some(explanation)
            }
        }
    }

    /// What [`Recording::judge`] says, and which levels of consistency the history keeps. Transactions are read
    /// once for both.
    pub fn judge_with_levels(&self) -> (Vec<Judgement>, Option<Standing>) {
        let history = match self {
            Recording::Operations(history) if history.complete => history,
            _ => return (self.judge(), None),
        };
        let (judgements, read) = match self.model() {
            ModelName::ListAppend => transactions::check_lists(history),
            ModelName::MultiRegister => {
                let (judgement, read) = rw_register::check_and_keep(history);
                (vec![judgement], read)
            }
            _ => (self.judge(), None),
        };
        let standing = consistency::standing_of(history, &judgements, read);
        (judgements, standing)
    }

    /// What the checkers of the model say, if it has any. A history in which nothing was answered that
    /// they could judge is undecided.
    pub fn judge(&self) -> Vec<Judgement> {
        let history = match self {
            Recording::Operations(history) => history,
            Recording::Observed(it) => return vec![it.judge()],
            _ => return Vec::new(),
        };
        if let Some(beginning) = truncated::as_whole(history) {
            let judgements = Recording::Operations(beginning).judge();
            return judgements.into_iter().map(truncated::of_beginning).collect();
        }
        match self.model() {
            ModelName::Set => vec![linearizable::check_set(history)],
            ModelName::ListAppend => transactions::check_lists(history).0,
            ModelName::Bank => vec![bank::check_solvent(history)],
            ModelName::BankWithDebts => vec![bank::check(history)],
            ModelName::FifoQueue => vec![queue_checker::check(history)],
            ModelName::UniqueIds => vec![unique_ids::check(history)],
            ModelName::InsertionOrder => vec![insertion_order::check(history)],
            ModelName::MultiRegister => vec![rw_register::check(history)],
            _ => {
                // Without reads after the load it knows nothing, and other tools have none.
                let has_final_reads = history.operations.iter().any(|it| it.is_final);
                let lost = has_final_reads.then(|| lost_write::check_registers(history));
                let lost = lost.filter(|it| it.verdict == Verdict::Fail);
                [linearizable::check_registers(history)].into_iter().chain(lost).collect()
            }
        }
    }
}

/// A decision, if there is anything to decide.
fn or_doubt(decision: Decision, doubt: Option<&str>) -> Decision {
    match (decision, doubt) {
        (Decision::Possible, Some(why)) => undecided(why.to_string()),
        (decision, _) => decision,
    }
}

fn undecided(why: String) -> Decision {
    Decision::Undecided(Overrun { from: 0, to: 0, why })
}

/// A decision of what checkers said.
fn decided(judgements: &[Judgement]) -> Decision {
    let culprits = judgements.iter().flat_map(|judgement| judgement.culprits.values().flatten());
    if let Some(first) = culprits.min() {
        let refused = first.0 as usize;
        return Decision::Impossible(Refusal { refused, since: None, last: Vec::new(), states: 0 });
    }
    let unknown = judgements.iter().find(|judgement| judgement.verdict == Verdict::Unknown);
    unknown.map_or(Decision::Possible, |judgement| undecided(judgement.summary.clone()))
}

/// That an element was lost, if a queue was found empty although nobody can have taken the element.
fn lost_element(calls: &[CallOf<Queue>], refused: usize) -> Option<String> {
    let found = &calls[refused];
    let queue::Input::Dequeue(missed) = &found.input else { return None };
    if found.output != Some(queue::Output::Took(None)) {
        return None;
    }
    let is_taken = |element: &Key| {
        calls.iter().any(|call| match (&call.input, &call.output) {
            (_, Some(queue::Output::Took(taken))) => taken.as_ref() == Some(element),
            (queue::Input::Dequeue(taken), None) => taken.as_ref().is_none_or(|it| it == element),
            _ => false,
        })
    };
    let added = calls.iter().filter(|call| call.ended.is_some_and(|ended| ended < found.began));
    let mut added = added.filter_map(|call| match &call.input {
        queue::Input::Enqueue(element) => Some(element),
        _ => None,
    });
    let is_missed = |element: &&Key| missed.as_ref().is_none_or(|missed| missed == *element);
    let lost = added.find(|element| is_missed(element) && !is_taken(element))?;
    Some(format!(
        "This is a lost write: {lost} was added, nobody took it, and then the queue was empty."
    ))
}

impl<M: Model> Calls<M> {
    fn cut_off(self) -> Self {
        let why = "no violation was found before the file ends too early".to_string();
        Calls { doubt: Some(why), ..self }
    }

    fn decide(&self, budget: Budget) -> Decision {
        self.decide_by(search::decide, budget)
    }

    /// Decides by the search, or by what decides faster.
    fn decide_by(
        &self,
        decide: impl Fn(&M, &[CallOf<M>], Budget) -> Decision,
        budget: Budget,
    ) -> Decision {
        let mut shown = Shown::default();
        for call in &self.calls {
            let output = call.output.as_ref();
            let only_looks = self.model.only_looks(&call.input, output);
            let tells = only_looks || self.model.needs(&call.input, output).is_some();
            shown.take(only_looks, call.ended.is_some() && output.is_some(), tells);
        }
        let decision = or_doubt(decide(&self.model, &self.calls, budget), self.doubt.as_deref());
        or_doubt(decision, shown.doubt())
    }

    fn show(&self, index: usize) -> String {
        let call = &self.calls[index];
        let output = call.output.as_ref().filter(|_| call.ended.is_some());
        self.model.show_call(&call.input, output)
    }

    /// The calls of an explanation. What ended after `until` counts as never answered in it.
    fn told(&self, calls: &[usize], refused: usize, until: u64) -> Vec<ExplainedCall> {
        let told = calls.iter().map(|index| ExplainedCall {
            client: self.calls[*index].client.to_string(),
            text: self.show(*index),
            began: line(self.calls[*index].began),
            ended: self.calls[*index].ended.filter(|ended| *ended <= until).map(line),
            is_refused: *index == refused,
        });
        told.collect()
    }

    fn explain(&self, refusal: &Refusal) -> Explanation {
        let core = search::core(&self.model, &self.calls, refusal);
        let refusal = &core.refusal;
        let show = |index: usize| self.show(index);
        let calls = self.told(&core.calls, refusal.refused, core.until);
        let refused = &self.calls[refusal.refused];
        let line = line(refused.ended.unwrap_or(refused.began));
        let mut explanation = vec![format!(
            "No order explains these operations: {}'s \"{}\" must take effect before line {line}, \
             and cannot.",
            refused.client,
            show(refusal.refused)
        )];
        for last in &refusal.last {
            let refused: Vec<String> = last
                .refuses
                .iter()
                .map(|index| format!("{}'s \"{}\"", self.calls[*index].client, show(*index)))
                .collect();
            if !refused.is_empty() {
                let state = &last.state;
                let are = if refused.len() == 1 { "is" } else { "are" };
                let refused = refused.join(" and ");
                explanation.push(format!("In the state {state}, {refused} {are} impossible."));
            }
        }
        if refusal.states > refusal.last.len() {
            let more = refusal.states - refusal.last.len();
            explanation.push(format!("{more} more states exclude it as well."));
        }
        if !core.is_minimal {
            let what = "Perhaps not all of these operations are needed; finding out would take too \
                        long.";
            explanation.push(what.to_string());
        }
        Explanation { calls, sentences: explanation }
    }
}
