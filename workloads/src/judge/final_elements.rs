//! The final reads of imported sets with removals or repeated additions. At every level, they must show an
//! acknowledged update of an element unless an opposite update may have come after it.

use std::collections::BTreeMap;

use crate::checker::counter::additions::Contradiction;
use crate::import::Calls;
use crate::model::set::{Action, Output, Set};
use crate::operation::Value;
use crate::verdict::AnomalyKind;

/// Finds an update that the last final read of some client does not show.
pub(super) fn find_loss(history: &Calls<Set>) -> Option<(AnomalyKind, Contradiction)> {
    let mut last = BTreeMap::new();
    for read in history.finals.iter().copied() {
        let call = &history.calls[read];
        if let Some(Output::Held(held)) = &call.output {
            last.insert((&call.input.key, call.client), (read, held));
        }
    }
    last.into_values().find_map(|(read, held)| check_read(history, read, held))
}

/// Finds an update of a set that the final read at the index `read`, which returned `held`, must show but
/// does not.
///
/// An update *agrees* with the read if it adds an element that the read has, or removes one that the read
/// lacks. Otherwise it *contradicts* the read.
fn check_read(
    history: &Calls<Set>,
    read: usize,
    held: &[Value],
) -> Option<(AnomalyKind, Contradiction)> {
    let mut held = held.to_vec();
    held.sort_unstable();
    let final_read = &history.calls[read];

    // For each element, the last contradicting update that was acknowledged before the read began.
    let mut contradicting: BTreeMap<Value, usize> = BTreeMap::new();
    // For each element, the time until which an agreeing update may have taken effect.
    let mut agreeing: BTreeMap<Value, u64> = BTreeMap::new();
    for (index, call) in history.calls.iter().enumerate() {
        let (Action::Add(element) | Action::Remove(element)) = call.input.action else { continue };
        if call.input.key != final_read.input.key {
            continue;
        }

        let ended = call.ended.unwrap_or(u64::MAX);
        let is_add = matches!(call.input.action, Action::Add(_));
        let is_held = held.binary_search(&element).is_ok();
        let agrees = is_add == is_held;
        if agrees {
            let until = agreeing.entry(element).or_default();
            *until = ended.max(*until);
        } else if ended < final_read.began {
            contradicting.insert(element, index);
        }
    }

    // The read is wrong only if no agreeing update can have taken effect after the contradicting one.
    let is_never_undone = |(element, update): &(Value, usize)| {
        agreeing.get(element).is_none_or(|until| *until < history.calls[*update].began)
    };
    let (element, update) = contradicting.into_iter().find(is_never_undone)?;
    let (kind, sentence) = describe_loss(&history.calls[update].input.action, element);
    let proof =
        Contradiction { calls: vec![update, read], refused: read, sentences: vec![sentence] };
    Some((kind, proof))
}

/// Names and explains the anomaly of a final read that does not show an update of `element`.
fn describe_loss(update: &Action, element: Value) -> (AnomalyKind, String) {
    if matches!(update, Action::Add(_)) {
        let sentence = format!(
            "The final read lacks {element}, although no removal can have followed its addition."
        );
        (AnomalyKind::LostWrite, sentence)
    } else {
        let sentence = format!(
            "The final read has {element}, although no addition can have followed its removal."
        );
        (AnomalyKind::Resurrected, sentence)
    }
}
