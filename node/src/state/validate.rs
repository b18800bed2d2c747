//! The limits on commands and queries. The HTTP API and the peer port apply the same checks.
//!
//! Every error is a message for the client that names the field, the limit and the actual value.

use super::{
    Change, Command, Configuration, Expression, IDEMPOTENCY_KEY_BYTES_MAX, InvalidRequest,
    KEY_BYTES_MAX, LockCommand, MEMBERS_MAX, NAME_BYTES_MAX, Operation, Query, Row, Statement,
    TRANSACTION_MAX, TTL_MAX, TTL_MIN, Transaction, VALUE_BYTES_MAX,
};

/// The maximum total size of keys and values in one transaction.
pub(crate) const TRANSACTION_BYTES_MAX: usize = 1 << 20;

impl Change {
    /// Checks a change that a client asks for.
    pub(crate) fn validate_request(&self) -> Result<(), InvalidRequest> {
        match self.command {
            Command::Noop
            | Command::Row { .. }
            | Command::Configuration(_)
            | Command::Lock(LockCommand::Expire { .. }) => Err(InvalidRequest::LeaderOnly),
            _ => self.validate(),
        }
    }

    /// Checks a change that a log entry holds.
    pub(crate) fn validate(&self) -> Result<(), InvalidRequest> {
        if let Some(key) = &self.key {
            check("idempotency-key", key, IDEMPOTENCY_KEY_BYTES_MAX)?;
        }

        match &self.command {
            Command::Noop => Ok(()),
            Command::Delete { key } | Command::Increment { key, .. } => check_key(key),
            Command::Put { key, value } | Command::Append { key, value } => {
                check_key(key).and(check_value(value))
            }
            Command::CompareAndSet { key, expect, value } => {
                check_key(key).and(check_value(value))?;
                check("expect", expect.as_deref().unwrap_or_default(), VALUE_BYTES_MAX)
            }
            Command::Transaction(transaction) => check_transaction(transaction),
            Command::Lock(command) => check_lock(command),
            Command::Resource(write) => check_name(&write.name).and(check_value(&write.value)),
            Command::Row { statement, row: Row::Value(value) } => {
                check_statement(statement).and(check_value(value))
            }
            Command::Statement(statement) | Command::Row { statement, .. } => {
                check_statement(statement)
            }
            Command::Configuration(configuration) => configuration.validate(),
            Command::Shard(command) => command.validate(),
        }
    }
}

impl Query {
    pub(crate) fn validate(&self) -> Result<(), InvalidRequest> {
        match self {
            Query::Get { key } | Query::Owner { key } => check_key(key),
            Query::Scope(scope) => scope.validate(),
            Query::List { prefix } | Query::Changes { prefix, .. } => {
                check("prefix", prefix, KEY_BYTES_MAX)
            }
            Query::Lock { name } | Query::Resource { name } => check_name(name),
        }
    }
}

impl Configuration {
    pub(super) fn validate(&self) -> Result<(), InvalidRequest> {
        let valid = self.voters().next().is_some()
            && self.members().count() <= MEMBERS_MAX
            && self.members().all(|(node, _)| node.0 > 0);
        if !valid {
            return Err(InvalidRequest::Members);
        }
        Ok(())
    }
}

/// Checks a lock's TTL in milliseconds, and converts it to the type that commands use.
pub(crate) fn checked_ttl(millis: u64) -> Result<u32, InvalidRequest> {
    let least = TTL_MIN.as_millis();
    let most = TTL_MAX.as_millis();
    match u32::try_from(millis) {
        Ok(ttl) if (least..=most).contains(&u128::from(ttl)) => Ok(ttl),
        _ => Err(InvalidRequest::Ttl { least, most, millis }),
    }
}

fn check_lock(command: &LockCommand) -> Result<(), InvalidRequest> {
    check_name(command.name())?;
    let holder = match command {
        LockCommand::Acquire { holder, ttl_ms, .. } => {
            checked_ttl((*ttl_ms).into())?;
            holder
        }
        LockCommand::Renew { holder, .. } | LockCommand::Release { holder, .. } => holder,
        LockCommand::Expire { .. } => return Ok(()),
    };

    if holder.is_empty() {
        return Err(InvalidRequest::NoHolder);
    }
    check("holder", holder, NAME_BYTES_MAX)
}

fn check_statement(statement: &Statement) -> Result<(), InvalidRequest> {
    check_key(&statement.key)?;
    match &statement.value {
        Expression::Literal(value) => check_value(value),
        _ => Ok(()),
    }
}

fn check_transaction(transaction: &Transaction) -> Result<(), InvalidRequest> {
    let Transaction { compare, success, failure } = transaction;
    check_count("compare", compare.len())?;
    check_count("success", success.len())?;
    check_count("failure", failure.len())?;

    let mut bytes = 0;
    for comparison in compare {
        bytes += check_entry(&comparison.key, comparison.value.as_deref().unwrap_or_default())?;
    }
    for operation in success.iter().chain(failure) {
        bytes += match operation {
            Operation::Get { key }
            | Operation::Delete { key }
            | Operation::Increment { key, .. } => check_entry(key, "")?,
            Operation::Put { key, value } | Operation::Append { key, value } => {
                check_entry(key, value)?
            }
        };
    }

    if bytes > TRANSACTION_BYTES_MAX {
        return Err(InvalidRequest::TooLong {
            field: "transaction",
            limit: TRANSACTION_BYTES_MAX,
            bytes,
        });
    }
    Ok(())
}

/// Checks how many comparisons or operations a transaction has in `field`.
fn check_count(field: &'static str, count: usize) -> Result<(), InvalidRequest> {
    if count > TRANSACTION_MAX {
        return Err(InvalidRequest::TooMany { field, limit: TRANSACTION_MAX, count });
    }
    Ok(())
}

/// Checks a key and its value, and returns their combined size.
pub(super) fn check_entry(key: &str, value: &str) -> Result<usize, InvalidRequest> {
    check_key(key)?;
    check_value(value)?;
    Ok(key.len() + value.len())
}

pub(crate) fn check_key(key: &str) -> Result<(), InvalidRequest> {
    check("key", key, KEY_BYTES_MAX)
}

pub(crate) fn check_value(value: &str) -> Result<(), InvalidRequest> {
    check("value", value, VALUE_BYTES_MAX)
}

fn check_name(name: &str) -> Result<(), InvalidRequest> {
    check("name", name, NAME_BYTES_MAX)
}

fn check(field: &'static str, string: &str, bytes_max: usize) -> Result<(), InvalidRequest> {
    if string.len() > bytes_max {
        return Err(InvalidRequest::TooLong { field, limit: bytes_max, bytes: string.len() });
    }
    Ok(())
}
