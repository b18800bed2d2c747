//! A read's query parameters: `consistency` and its options.

use serde::Deserialize;

use super::error::ApiError;
use crate::request::Request;
use crate::state::Query;
use crate::types::{EntryId, Gtid};

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(super) struct ReadParameters {
    /// Only for lists.
    pub(super) prefix: Option<String>,
    consistency: Consistency,
    max_staleness_ms: Option<u64>,
    after: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Consistency {
    #[default]
    Linearizable,
    Bounded,
    Session,
    Local,
}

impl ReadParameters {
    /// Builds a read with the chosen consistency. Fails if an option is missing, or doesn't apply
    /// to that consistency.
    pub(super) fn into_request(self, query: Query) -> Result<Request, ApiError> {
        let Self { consistency, max_staleness_ms, after, .. } = self;
        if max_staleness_ms.is_some() && consistency != Consistency::Bounded {
            let message = "max-staleness-ms: only works with consistency=bounded";
            return Err(ApiError::bad_request(message));
        }
        if after.is_some() && consistency != Consistency::Session {
            return Err(ApiError::bad_request("after: only works with consistency=session"));
        }

        Ok(match consistency {
            Consistency::Linearizable => Request::Read(query),
            Consistency::Local => Request::ReadLocal(query),
            Consistency::Bounded => {
                let Some(max_staleness_ms) = max_staleness_ms else {
                    let message = "consistency=bounded: expected max-staleness-ms, got nothing";
                    return Err(ApiError::bad_request(message));
                };
                Request::ReadBounded { query, max_staleness_ms }
            }
            Consistency::Session => {
                Request::ReadAfter { query, after: parse_after(after.as_deref())? }
            }
        })
    }
}

/// The entry that a read with `consistency=session` must see.
fn parse_after(after: Option<&str>) -> Result<EntryId, ApiError> {
    let Some(text) = after else {
        let message =
            "consistency=session: expected after, the GTID in a write's response, got nothing";
        return Err(ApiError::bad_request(message));
    };

    match text.parse::<Gtid>() {
        Ok(Gtid(entry)) => Ok(entry),
        Err(why) => Err(ApiError::bad_request(format!("after: {why}"))),
    }
}
