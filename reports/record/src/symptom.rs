//! A symptom: the name under which users expect or tolerate a failure, such as `lost-write`.

use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use splitbrain_history::verdict::AnomalyKind;

use super::CheckName;

/// A way in which a store fails: the name of an anomaly or of a gate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String")]
pub enum Symptom {
    /// An anomaly of this kind.
    Anomaly(AnomalyKind),
    /// This check fails.
    Check(CheckName),
    /// Any of the above. A replay looks for this if the original run did not fail.
    Anything,
}

impl Symptom {
    /// Returns the anomaly kind, if this symptom is an anomaly.
    pub fn anomaly(&self) -> Option<AnomalyKind> {
        if let Symptom::Anomaly(kind) = self { Some(*kind) } else { None }
    }
}

impl fmt::Display for Symptom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Symptom::Anomaly(kind) => write!(f, "{kind}"),
            Symptom::Check(name) => write!(f, "{name}"),
            Symptom::Anything => f.write_str("any violation"),
        }
    }
}

impl FromStr for Symptom {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Symptom, Infallible> {
        let mut named =
            AnomalyKind::ALL.into_iter().map(Symptom::Anomaly).chain([Symptom::Anything]);
        match named.find(|symptom| symptom.to_string() == text) {
            Some(symptom) => Ok(symptom),
            None => text.parse().map(Symptom::Check),
        }
    }
}

serde_as_string!(Symptom);
