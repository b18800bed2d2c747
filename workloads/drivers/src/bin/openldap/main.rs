//! A driver for OpenLDAP. Each key is an entry below `o=test`, with its value in `description`.
//!
//! With `--sets values`, a whole set is instead one multi-valued entry, like a group with its
//! members. For example, writing 7 to `s/7` adds the value 7 to the entry `cn=s`. A server handles
//! every request from its own database, so all reads are local.

use std::collections::HashSet;

use ldap3::{Ldap, LdapConnAsync, LdapResult, Mod, Scope, SearchEntry, SearchResult};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{OpError, Operation, Store, integer, password, serve, usage};

const SUFFIX: &str = "o=test";
const VALUE: &str = "description";

// Result codes (RFC 4511, appendix A).
const SUCCESS: u32 = 0;
const NO_SUCH_OBJECT: u32 = 32;
const ENTRY_ALREADY_EXISTS: u32 = 68;

struct OpenLdap {
    /// Whether the key `SET/ELEMENT` is stored as a value in the entry `SET`.
    elements_are_values: bool,
}

impl Store for OpenLdap {
    type Connection = Ldap;

    async fn connect(&self, node: &str) -> Result<Ldap, OpError> {
        let (connection, mut ldap) = LdapConnAsync::new(&format!("ldap://{node}")).await?;
        // This task ends when the connection closes, after which requests fail.
        tokio::spawn(connection.drive());
        let password = password().unwrap_or_default();
        ldap.simple_bind(&format!("cn=admin,{SUFFIX}"), &password).await?.success()?;
        Ok(ldap)
    }

    async fn execute(&self, ldap: &mut Ldap, operation: Operation) -> Result<Json, OpError> {
        Ok(match operation {
            Operation::Read { key, .. } => {
                let values = search(ldap, &dn(&key), Scope::Base, "(cn=*)").await?;
                match values[..] {
                    [] | [_] => json!({ "value": values.first() }),
                    _ => return Err(OpError::Malformed(format!("several values: {values:?}"))),
                }
            }
            Operation::Write { key, value } => {
                self.write(ldap, &key, value).await?;
                json!({})
            }
            Operation::Delete { key } => {
                // `succeeded` returns `false` if this server doesn't have the key. Another server
                // may still have it, so this must not count as a delete.
                let existed = succeeded(ldap.delete(&dn(&key)).await?, NO_SUCH_OBJECT)?;
                if !existed {
                    return Err(OpError::absent());
                }
                json!({})
            }
            Operation::List { prefix, .. } => {
                // The prefix is `SET/`. The set is either the one entry `SET`, or an entry per element.
                let filter = if self.elements_are_values {
                    format!("(cn={})", prefix.trim_end_matches('/'))
                } else {
                    format!("(cn={prefix}*)")
                };
                json!({ "values": search(ldap, SUFFIX, Scope::OneLevel, &filter).await? })
            }
            Operation::Status {} => {
                // `contextCSN` is the replication position: the latest change from each provider.
                let (entries, _) =
                    ldap.search(SUFFIX, Scope::Base, "(o=*)", ["contextCSN"]).await?.success()?;
                let entry = entries.into_iter().next().map(SearchEntry::construct);
                json!(entry.map(|entry| entry.attrs).unwrap_or_default())
            }
            other => {
                return Err(OpError::unsupported(other));
            }
        })
    }
}

impl OpenLdap {
    /// Updates a key's entry, or creates it if it's absent.
    async fn write(&self, ldap: &mut Ldap, key: &str, value: i64) -> Result<(), OpError> {
        let value = value.to_string();
        let values = HashSet::from([value.as_str()]);
        let (dn, change) = match key.split_once('/') {
            Some((set, _)) if self.elements_are_values => {
                (dn(set), Mod::Add(VALUE, values.clone()))
            }
            _ => (dn(key), Mod::Replace(VALUE, values.clone())),
        };

        // LDAP has no upsert, so try to modify the entry first, and add it if it's missing.
        if succeeded(ldap.modify(&dn, vec![change]).await?, NO_SUCH_OBJECT)? {
            return Ok(());
        }

        let attributes = vec![("objectClass", ["device"].into()), (VALUE, values)];
        if !succeeded(ldap.add(&dn, attributes).await?, ENTRY_ALREADY_EXISTS)? {
            return Err(OpError::Failed("created-meanwhile".to_string()));
        }
        Ok(())
    }
}

fn dn(key: &str) -> String {
    format!("cn={},{SUFFIX}", ldap3::dn_escape(key))
}

/// Returns `true` for success and `false` for the result code `refusal`. After any other code the
/// outcome is unknown.
fn succeeded(result: LdapResult, refusal: u32) -> Result<bool, OpError> {
    match result.rc {
        SUCCESS => Ok(true),
        code if code == refusal => Ok(false),
        _ => Err(result.into()),
    }
}

/// Runs a search, and returns all the values that it finds, sorted.
async fn search(
    ldap: &mut Ldap,
    base: &str,
    scope: Scope,
    filter: &str,
) -> Result<Vec<i64>, OpError> {
    let SearchResult(entries, result) = ldap.search(base, scope, filter, [VALUE]).await?;
    succeeded(result, NO_SUCH_OBJECT)?;

    let mut values = Vec::new();
    for entry in entries {
        for text in SearchEntry::construct(entry).attrs.into_values().flatten() {
            values.push(integer(text.as_bytes())?);
        }
    }
    values.sort_unstable();
    Ok(values)
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let elements_are_values = match args[..] {
        [] | ["--sets", "entries"] => false,
        ["--sets", "values"] => true,
        _ => usage("splitbrain-openldap [--sets entries|values]"),
    };
    serve(OpenLdap { elements_are_values }).await;
}
