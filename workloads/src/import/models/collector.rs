//! Collects a file's operations while it is read.
//!
//! Files of registers, lists, transactions and banks can have millions of operations, each of which
//! can be converted on its own. To save memory, they are converted as soon as the model is certain.
//! The other models need all raw operations at once.

use bumpalo::Bump;

use super::register::RegisterConverter;
use super::{Keys, bank, has_step, list_append, model_of, rw_register};
use crate::history::{HistoryError, Operation, OperationId};
use crate::import::ModelName;
use crate::import::clients::ClientRenumbering;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::import::options::Choices;

/// The operations read so far.
pub(super) struct Collector<'f> {
    /// Holds the forms of `raw`.
    arena: &'f Bump,
    /// The model, once it is certain.
    model: Option<ModelName>,
    /// The operations that are not yet converted.
    raw: Vec<RawOperation<'f>>,
    /// The converted operations, indexed by number.
    operations: Vec<Option<Operation>>,
    keys: Keys,
    choices: &'f Choices<'f>,
    registers: RegisterConverter,
    /// The first `:key`, for models that support only one object.
    object: Option<Edn<'f>>,
    /// Whether a scalar was written, and whether one was read. Only registers have both.
    wrote: bool,
    read: bool,
    /// Whether Elle's short step names or inserts occur, which implies that registers are initially
    /// absent.
    is_elle: bool,
}

/// All operations of a file.
pub(super) struct CollectedOperations<'f> {
    pub(super) model: ModelName,
    /// The raw operations, if the model converts them all at once.
    pub(super) raw: Vec<RawOperation<'f>>,
    /// Otherwise, the converted operations.
    pub(super) operations: Vec<Operation>,
    pub(super) keys: Keys,
    /// Whether Elle's short step names or inserts occur.
    pub(super) is_elle: bool,
}

impl<'f> Collector<'f> {
    pub(super) fn new(choices: &'f Choices<'f>, arena: &'f Bump) -> Self {
        Collector {
            arena,
            model: choices.options.model,
            raw: Vec::new(),
            operations: Vec::new(),
            keys: Keys::new(),
            choices,
            registers: RegisterConverter::default(),
            object: None,
            wrote: false,
            read: false,
            is_elle: false,
        }
    }

    /// Adds an operation that has completed or never will.
    pub(super) fn take(&mut self, raw: &RawOperation<'_>) -> Result<(), HistoryError> {
        if self.model.is_none() {
            self.model = self.model_implied_by(raw);
        }
        self.is_elle = self.is_elle || raw.function == "insert" || has_step(raw, &["r", "w"]);
        if !self.converts_eagerly() {
            self.raw.push(raw.copied_to(self.arena));
            return Ok(());
        }
        for raw in std::mem::take(&mut self.raw) {
            self.encode(&raw)?;
        }
        self.encode(raw)
    }

    /// Determines the model if necessary, and returns all operations.
    pub(super) fn finish(
        mut self,
        renumbering: &ClientRenumbering,
    ) -> Result<CollectedOperations<'f>, HistoryError> {
        self.raw.sort_by_key(|raw| raw.number);
        let model = match self.model {
            Some(model) => model,
            None => model_of(&self.raw)?,
        };
        self.model = Some(model);
        if self.converts_eagerly() {
            for raw in std::mem::take(&mut self.raw) {
                self.encode(&raw)?;
            }
        }
        for raw in &mut self.raw {
            renumbering.correct(raw.number, &mut raw.client);
        }
        self.registers.finish(self.choices)?;
        // This `collect` reuses the allocation.
        let operations = self.operations.into_iter();
        let operations =
            operations.map(|slot| slot.expect("every number was given to one operation"));
        let mut operations: Vec<Operation> = operations.collect();
        for (number, operation) in operations.iter_mut().enumerate() {
            renumbering.correct(number, &mut operation.client);
        }
        // In a completions-only history, operations are numbered in completion order.
        self.raw.sort_by_key(|raw| raw.began);
        if !operations.is_sorted_by_key(|operation| operation.invoked.seq) {
            operations.sort_by_key(|operation| operation.invoked.seq);
            for (operation, id) in operations.iter_mut().zip(0..) {
                operation.id = OperationId(id);
            }
        }
        Ok(CollectedOperations {
            model,
            raw: self.raw,
            operations,
            keys: self.keys,
            is_elle: self.is_elle,
        })
    }

    /// Returns the model if this operation determines it, regardless of the rest of the file.
    fn model_implied_by(&mut self, raw: &RawOperation<'_>) -> Option<ModelName> {
        let is_value = |edn: &Edn<'_>| !matches!(edn, Edn::Nil | Edn::Sequence(_) | Edn::Map(_));
        match (raw.function, &raw.end) {
            ("txn", _) if has_step(raw, &["append"]) => Some(ModelName::ListAppend),
            ("init", _) => Some(ModelName::Predicate),
            ("txn", _) if has_step(raw, &["rp"]) => Some(ModelName::Predicate),
            ("txn", _) if has_step(raw, &["w", "write"]) => Some(ModelName::MultiRegister),
            ("insert", _) => Some(ModelName::MultiRegister),
            ("transfer", _) => Some(ModelName::Bank),
            ("read" | "write", end) => {
                self.wrote |= raw.function == "write" && is_value(&raw.argument);
                self.read |=
                    matches!(end, Completion::Ok(seen) if raw.function == "read" && is_value(seen));
                (self.wrote && self.read).then_some(ModelName::Register)
            }
            _ => None,
        }
    }

    /// Returns whether the model is known and converts operations one at a time.
    fn converts_eagerly(&self) -> bool {
        use ModelName::{Bank, BankWithDebts, ListAppend, MultiRegister, Register};
        matches!(self.model, Some(Register | ListAppend | MultiRegister | Bank | BankWithDebts))
    }

    fn encode(&mut self, raw: &RawOperation<'_>) -> Result<(), HistoryError> {
        if let (Some(key), Some(model)) = (raw.key, self.model)
            && model != ModelName::Register
        {
            let first = self.object.get_or_insert_with(|| key.copied_to(self.arena));
            if *first != key {
                return Err(super::objects::several(raw, model, first, &key));
            }
        }
        let keys = &mut self.keys;
        let encoded = match self.model {
            Some(ModelName::ListAppend) => list_append::operation(raw, keys)?,
            Some(ModelName::MultiRegister) => {
                rw_register::operation(raw, keys, self.choices.get())?
            }
            Some(ModelName::Bank | ModelName::BankWithDebts) => bank::operation(raw, keys)?,
            _ => self.registers.operation(raw, keys, self.choices.get())?,
        };
        if self.operations.len() <= raw.number {
            self.operations.resize_with(raw.number + 1, || None);
        }
        self.operations[raw.number] = Some(super::operation(raw, encoded));
        Ok(())
    }
}
