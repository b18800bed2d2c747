//! Collects operations while a file is being read.
//!
//! Register, list, transaction and bank files can have millions of operations, which can be
//! converted independently. To save memory, we convert them as soon as the model is certain. For
//! example, we buffer a file's reads until the first `:transfer` shows that it's a bank. We then
//! convert the buffer, and each later operation as it arrives. The other models need all raw
//! operations at once.

use bumpalo::Bump;
use splitbrain_history::{HistoryError, Operation, OperationId};

use super::register::RegisterConverter;
use super::{Keys, bank, has_step, infer_model, list_append, rw_register};
use crate::ModelName;
use crate::clients::ClientRenumbering;
use crate::edn::Edn;
use crate::events::RawOperation;
use crate::options::Choices;

/// The operations read so far.
pub(super) struct Collector<'f> {
    /// Storage for the forms in `raw`.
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
    /// Whether we've seen a scalar write, and a scalar read. Only register histories have both.
    wrote_scalar: bool,
    read_scalar: bool,
    /// Whether the file uses Elle's short step names or inserts. If so, registers start out absent.
    is_elle: bool,
}

/// All operations in a file.
pub(super) struct CollectedOperations<'f> {
    pub(super) model: ModelName,
    /// The raw operations, if the model converts them all at once.
    pub(super) raw: Vec<RawOperation<'f>>,
    /// The converted operations, if the model converts them one at a time.
    pub(super) operations: Vec<Operation>,
    pub(super) keys: Keys,
    /// Whether the file uses Elle's short step names or inserts.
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
            wrote_scalar: false,
            read_scalar: false,
            is_elle: false,
        }
    }

    /// Adds an operation that has completed or never will.
    pub(super) fn add(&mut self, raw: &RawOperation<'_>) -> Result<(), HistoryError> {
        if self.model.is_none() {
            self.model = self.model_implied_by(raw);
        }
        self.is_elle = self.is_elle || raw.function == "insert" || has_step(raw, &["r", "w"]);

        if !self.converts_eagerly() {
            self.raw.push(raw.copied_to(self.arena));
            return Ok(());
        }
        self.encode_buffered()?;
        self.encode(raw)
    }

    /// Infers the model if no operation determined it, and returns all operations in invocation
    /// order, with their final client IDs from `renumbering`. They're in `operations` if the model
    /// converts them one at a time, and otherwise still unconverted in `raw`.
    pub(super) fn finish(
        mut self,
        renumbering: &ClientRenumbering,
    ) -> Result<CollectedOperations<'f>, HistoryError> {
        // We added the operations as they completed. Sort them by their first event instead.
        self.raw.sort_by_key(|raw| raw.number);
        let model = match self.model {
            Some(model) => model,
            None => infer_model(&self.raw)?,
        };
        self.model = Some(model);
        // If the model converts one operation at a time, catch up on any that we buffered.
        if self.converts_eagerly() {
            self.encode_buffered()?;
        }
        // For a register file, run the whole-file checks, e.g. that either all operations have a
        // key or none do.
        self.registers.finish(self.choices)?;

        for raw in &mut self.raw {
            renumbering.correct(raw.number, &mut raw.client);
        }
        // In a file without invocations, an operation's first event is its completion, so sort
        // again by the inferred invocations.
        self.raw.sort_by_key(|raw| raw.began);

        let operations = in_invocation_order(self.operations, renumbering);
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
        match raw.function {
            "txn" if has_step(raw, &["append"]) => Some(ModelName::ListAppend),
            "txn" if has_step(raw, &["w", "write"]) => Some(ModelName::MultiRegister),
            "insert" => Some(ModelName::MultiRegister),
            "transfer" => Some(ModelName::Bank),
            "read" | "write" => {
                self.wrote_scalar |= raw.function == "write" && raw.argument.is_scalar();
                self.read_scalar |=
                    raw.function == "read" && raw.answer().is_some_and(|seen| seen.is_scalar());
                (self.wrote_scalar && self.read_scalar).then_some(ModelName::Register)
            }
            _ => None,
        }
    }

    /// Returns whether the model is known and converts operations one at a time.
    fn converts_eagerly(&self) -> bool {
        use ModelName::{Bank, BankWithDebts, ListAppend, MultiRegister, Register};
        matches!(self.model, Some(Register | ListAppend | MultiRegister | Bank | BankWithDebts))
    }

    /// Converts the operations that were read before the model was certain.
    fn encode_buffered(&mut self) -> Result<(), HistoryError> {
        for raw in std::mem::take(&mut self.raw) {
            self.encode(&raw)?;
        }
        Ok(())
    }

    /// Converts an operation according to the model, and stores it under its number. Only call this
    /// for models that convert one operation at a time.
    fn encode(&mut self, raw: &RawOperation<'_>) -> Result<(), HistoryError> {
        self.expect_same_object(raw)?;

        let keys = &mut self.keys;
        let encoded = match self.model {
            Some(ModelName::ListAppend) => list_append::operation(raw, keys)?,
            Some(ModelName::MultiRegister) => {
                rw_register::operation(raw, keys, self.choices.get())?
            }
            Some(ModelName::Bank | ModelName::BankWithDebts) => bank::operation(raw, keys)?,
            // The only remaining eager model is `Register`.
            _ => self.registers.operation(raw, keys, self.choices.get())?,
        };

        keys.expect_one_form(raw)?;

        // Operations arrive as they complete, so earlier slots may still be empty.
        if self.operations.len() <= raw.number {
            self.operations.resize_with(raw.number + 1, || None);
        }
        self.operations[raw.number] = Some(super::operation(raw, encoded));
        Ok(())
    }

    /// Fails if the operation's `:key` differs from earlier operations'. `:key` names an
    /// independent object, and only the register model supports several.
    fn expect_same_object(&mut self, raw: &RawOperation<'_>) -> Result<(), HistoryError> {
        if let Some(key) = raw.key
            && let Some(model) = self.model
            && model != ModelName::Register
        {
            let first = self.object.get_or_insert_with(|| key.copied_to(self.arena));
            if *first != key {
                return Err(super::objects::several(raw, model, first, &key));
            }
        }
        Ok(())
    }
}

/// Gives the converted operations their final clients and IDs, and sorts them by invocation.
fn in_invocation_order(
    by_number: Vec<Option<Operation>>,
    renumbering: &ClientRenumbering,
) -> Vec<Operation> {
    // This `collect` reuses the allocation.
    let mut operations: Vec<Operation> = by_number
        .into_iter()
        .map(|slot| slot.expect("every number was given to one operation"))
        .collect();
    for (number, operation) in operations.iter_mut().enumerate() {
        renumbering.correct(number, &mut operation.client);
    }

    if !operations.is_sorted_by_key(|operation| operation.invoked.seq) {
        operations.sort_by_key(|operation| operation.invoked.seq);
        for (operation, id) in operations.iter_mut().zip(0..) {
            operation.id = OperationId(id);
        }
    }
    operations
}
