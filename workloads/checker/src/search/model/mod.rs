//! Sequential specifications for data types.
//!
//! A model knows nothing about time, clients or concurrency. It is a single function from a state,
//! an input and an output to the next state. For example, a register that holds 1 moves to 2 on
//! `write 2`, and rejects a read that returns 3. [`crate::search`] looks for a way to order
//! concurrent calls that the model allows.
//!
//! A new model only needs [`Model::initial`] and [`Model::step`]. The crate's users implement
//! [`crate::Model`] instead, which has no search hints.

pub mod counter;
pub mod guarded;
pub mod key_value;
pub mod multi_register;
pub mod mutex;
pub mod queue;
pub mod register;

use std::fmt;
use std::hash::Hash;

use splitbrain_history::operation::{ClientId, Key};

/// The key that we use when a history has a single, unnamed object.
pub const ONLY_KEY: &str = "register";

/// A sequential specification. It must be deterministic, defined for every input, and free of side
/// effects.
///
/// The provided methods speed up the search or shrink its counterexamples. Their defaults are
/// correct for every model.
pub trait Model {
    /// The object's state.
    type State: Clone + Eq + Hash + fmt::Debug;
    /// A call's request.
    type Input: Clone + Eq + Hash + fmt::Debug;
    /// A call's response.
    type Output: Clone + Eq + Hash + fmt::Debug;

    /// Returns the state before the first call.
    fn initial(&self) -> Self::State;

    /// Returns the state after a call, or `None` if the output is impossible in `state`. An
    /// `output` of `None` is unknown and matches any response.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State>;

    /// Returns the partition that a call accesses, if the object consists of independent
    /// partitions. Each is checked separately, from the initial state. Either all inputs must have
    /// a partition, or none.
    fn partition<'a>(&self, _input: &'a Self::Input) -> Option<&'a Key> {
        None
    }

    /// Returns whether a call with this output leaves every state unchanged. The search linearizes
    /// such calls as early as possible, without branching.
    fn is_read_only(&self, _input: &Self::Input, _output: Option<&Self::Output>) -> bool {
        false
    }

    /// Returns whether `cause` may have influenced the output of `seen`. If not, a legal order with
    /// both calls must stay legal without `cause`, so that a counterexample can omit it.
    fn explains(&self, _cause: CallView<'_, Self>, _seen: CallView<'_, Self>) -> bool {
        true
    }

    /// Returns whether the state after the call is independent of the state before it.
    fn overwrites(&self, _input: &Self::Input, _output: Option<&Self::Output>) -> bool {
        false
    }

    /// Returns whether calls that do not overwrite can lead from `state` to a state in which `seen`
    /// is legal. `false` lets the search prune a state that a later response rules out.
    fn may_become(&self, _state: &Self::State, _seen: CallView<'_, Self>) -> bool {
        true
    }

    /// Returns whether [`Model::may_become`] can ever return `false`.
    fn looks_ahead(&self) -> bool {
        false
    }

    /// Returns whether [`Model::required_state`], [`Model::written_state`] and
    /// [`Model::excluded_state`] describe every call completely, including all constraints on the
    /// state before the call, and every state change. If so, we can search long histories one
    /// window at a time.
    fn describes_states(&self) -> bool {
        false
    }

    /// Returns the only state in which this output is possible. For a call without an output,
    /// returns the only state that the call would change.
    fn required_state(
        &self,
        _input: &Self::Input,
        _output: Option<&Self::Output>,
    ) -> Option<Self::State> {
        None
    }

    /// Returns the state after the call, if the call changes the state.
    fn written_state(
        &self,
        _input: &Self::Input,
        _output: Option<&Self::Output>,
    ) -> Option<Self::State> {
        None
    }

    /// Returns the only state in which this output is impossible.
    fn excluded_state(
        &self,
        _input: &Self::Input,
        _output: Option<&Self::Output>,
    ) -> Option<Self::State> {
        None
    }

    /// Returns the state right after the call, if the output determines it. A counterexample can
    /// then start there and omit the earlier history.
    fn state_after(
        &self,
        _input: &Self::Input,
        _output: Option<&Self::Output>,
    ) -> Option<Self::State> {
        None
    }

    /// Formats a state for reports.
    fn show_state(&self, state: &Self::State) -> String {
        format!("{state:?}")
    }

    /// Formats a call and its output for reports: `read -> 4`.
    fn show_call(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        match output {
            Some(output) => format!("{input:?} -> {output:?}"),
            None => format!("{input:?} -> unknown"),
        }
    }
}

/// A call's input, and its output if known.
pub type CallView<'a, M> = (&'a <M as Model>::Input, Option<&'a <M as Model>::Output>);

/// One call in a model's history. Calls that definitely failed are not represented.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call<I, O> {
    /// The caller. Used only in reports.
    pub client: ClientId,
    /// The request.
    pub input: I,
    /// The response, if it is known.
    pub output: Option<O>,
    /// The invocation's position among all events. At equal positions, invocations precede
    /// completions.
    pub began: u64,
    /// The completion's position. If `None`, the call may take effect at any later time or never,
    /// and its output is ignored.
    pub ended: Option<u64>,
}

/// A [`Call`] with model `M`'s input and output types.
pub type CallOf<M> = Call<<M as Model>::Input, <M as Model>::Output>;

/// A history of calls to a sequential model.
#[derive(Clone, Debug)]
pub struct Calls<M: Model> {
    /// The model, with its initial state.
    pub model: M,
    /// The calls, except those that failed or carry no information.
    pub calls: Vec<CallOf<M>>,
    /// The calls that the file marks as final, by index.
    pub finals: Vec<usize>,
    /// If a final call got no response, explains why the final calls do not show every node's final
    /// state.
    pub final_doubt: Option<String>,
    /// The number of operations in the file, including any omitted from `calls`.
    pub operations: usize,
    /// Why a linearization of `calls` would not prove the whole history correct.
    pub no_pass_reason: Option<String>,
}
