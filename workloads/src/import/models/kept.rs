//! What is kept of a file's operations while it is read.
//!
//! Registers, lists, transactions and banks have files of millions of operations, and each operation can
//! be understood by itself. So each becomes one of ours as soon as it has ended and the model is certain,
//! and the file takes no more memory than its recording. For the other models all operations are kept as
//! they were told. Called by [`super`] alone.

use bumpalo::Bump;

use super::register::Registers;
use super::{Keys, bank, has_step, list_append, model_of, rw_register};
use crate::history::{HistoryError, Operation, OperationId};
use crate::import::ModelName;
use crate::import::clients::Late;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::import::options::Choices;

/// What is kept.
pub(super) struct Kept<'f> {
    /// For what is kept as it was told.
    arena: &'f Bump,
    /// The model, once it is certain.
    model: Option<ModelName>,
    /// What was told before it was, or all of it.
    told: Vec<Told<'f>>,
    /// By their numbers.
    operations: Vec<Option<Operation>>,
    keys: Keys,
    choices: &'f Choices<'f>,
    registers: Registers,
    /// The first `:key` of a model that knows none.
    object: Option<Edn<'f>>,
    /// Whether a value was written and one was read, which together only registers have.
    wrote: bool,
    read: bool,
    /// Whether registers begin absent, as transactions with the short names of Elle and inserts say.
    is_elle: bool,
}

/// All operations of a file.
pub(super) struct All<'f> {
    pub(super) model: ModelName,
    /// As they were told, if the model looks at all of them at once.
    pub(super) told: Vec<Told<'f>>,
    /// Else as operations of ours.
    pub(super) operations: Vec<Operation>,
    pub(super) keys: Keys,
    /// Whether there are transactions with the short names of Elle.
    pub(super) is_elle: bool,
}

impl<'f> Kept<'f> {
    pub(super) fn new(choices: &'f Choices<'f>, arena: &'f Bump) -> Self {
        Kept {
            arena,
            model: choices.reading.model,
            told: Vec::new(),
            operations: Vec::new(),
            keys: Keys::new(),
            choices,
            registers: Registers::default(),
            object: None,
            wrote: false,
            read: false,
            is_elle: false,
        }
    }

    /// Takes an operation that has ended, or that never will.
    pub(super) fn take(&mut self, told: &Told<'_>) -> Result<(), HistoryError> {
        if self.model.is_none() {
            self.model = self.model_by(told);
        }
        self.is_elle = self.is_elle || told.function == "insert" || has_step(told, &["r", "w"]);
        if !self.is_single() {
            self.told.push(told.copied_to(self.arena));
            return Ok(());
        }
        for told in std::mem::take(&mut self.told) {
            self.encode(&told)?;
        }
        self.encode(told)
    }

    /// Everything, once the file was read.
    pub(super) fn finish(mut self, late: &Late) -> Result<All<'f>, HistoryError> {
        self.told.sort_by_key(|told| told.number);
        let model = match self.model {
            Some(model) => model,
            None => model_of(&self.told)?,
        };
        self.model = Some(model);
        if self.is_single() {
            for told in std::mem::take(&mut self.told) {
                self.encode(&told)?;
            }
        }
        for told in &mut self.told {
            late.correct(told.number, &mut told.client);
        }
        self.registers.finish(self.choices)?;
        // In the memory where they are.
        let operations = self.operations.into_iter();
        let operations = operations.map(|it| it.expect("every number was given to one operation"));
        let mut operations: Vec<Operation> = operations.collect();
        for (number, operation) in operations.iter_mut().enumerate() {
            late.correct(number, &mut operation.client);
        }
        // Without invocations, operations are numbered by their ends.
        self.told.sort_by_key(|told| told.began);
        if !operations.is_sorted_by_key(|operation| operation.invoked.seq) {
            operations.sort_by_key(|operation| operation.invoked.seq);
            for (operation, id) in operations.iter_mut().zip(0..) {
                operation.id = OperationId(id);
            }
        }
        Ok(All { model, told: self.told, operations, keys: self.keys, is_elle: self.is_elle })
    }

    /// The model that an operation leaves no doubt of, whatever else the file has.
    fn model_by(&mut self, told: &Told<'_>) -> Option<ModelName> {
        let is_value = |edn: &Edn<'_>| !matches!(edn, Edn::Nil | Edn::Sequence(_) | Edn::Map(_));
        match (told.function, &told.end) {
            ("txn", _) if has_step(told, &["append"]) => Some(ModelName::ListAppend),
            ("init", _) => Some(ModelName::Predicate),
            ("txn", _) if has_step(told, &["rp"]) => Some(ModelName::Predicate),
            ("txn", _) if has_step(told, &["w", "write"]) => Some(ModelName::MultiRegister),
            ("insert", _) => Some(ModelName::MultiRegister),
            ("transfer", _) => Some(ModelName::Bank),
            ("read" | "write", end) => {
                self.wrote |= told.function == "write" && is_value(&told.asked);
                self.read |=
                    matches!(end, End::Ok(seen) if told.function == "read" && is_value(seen));
                (self.wrote && self.read).then_some(ModelName::Register)
            }
            _ => None,
        }
    }

    /// Whether the operations are understood one by one.
    fn is_single(&self) -> bool {
        use ModelName::{Bank, BankWithDebts, ListAppend, MultiRegister, Register};
        matches!(self.model, Some(Register | ListAppend | MultiRegister | Bank | BankWithDebts))
    }

    fn encode(&mut self, told: &Told<'_>) -> Result<(), HistoryError> {
        if let (Some(key), Some(model)) = (told.key, self.model)
            && model != ModelName::Register
        {
            let first = self.object.get_or_insert_with(|| key.copied_to(self.arena));
            if *first != key {
                return Err(super::objects::several(told, model, first, &key));
            }
        }
        let keys = &mut self.keys;
        let encoded = match self.model {
            Some(ModelName::ListAppend) => list_append::operation(told, keys)?,
            Some(ModelName::MultiRegister) => {
                rw_register::operation(told, keys, self.choices.get())?
            }
            Some(ModelName::Bank | ModelName::BankWithDebts) => bank::operation(told, keys)?,
            _ => self.registers.operation(told, keys, self.choices.get())?,
        };
        if self.operations.len() <= told.number {
            self.operations.resize_with(told.number + 1, || None);
        }
        self.operations[told.number] = Some(super::operation(told, encoded));
        Ok(())
    }
}
