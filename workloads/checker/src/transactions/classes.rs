//! Classifies and names dependency cycles (A. Adya, "Weak Consistency", 1999, with Elle's variants
//! for session order and real time).
//!
//! For example, a cycle with only ww edges is G0, and a cycle with exactly one rw edge is G-single.
//! If that cycle also needs a real-time edge, it is G-single-realtime.

use splitbrain_history::level::{Cycles, Order, RwEdges};
use splitbrain_history::verdict::AnomalyKind::{self, *};

use super::graph::{Dependency, Step};

/// For each class, whether it allows wr edges, and which rw edges it allows. The most severe class
/// comes first, and each class includes the classes before it.
const BY_SEVERITY: [(bool, RwEdges); 5] = [
    (false, RwEdges::None),
    (true, RwEdges::None),
    (true, RwEdges::One),
    (true, RwEdges::Apart),
    (true, RwEdges::Any),
];

fn severity(class: Cycles) -> usize {
    let position = BY_SEVERITY.iter().position(|edges| *edges == (class.reads, class.rw_edges));
    position.expect("a class with rw edges has wr edges")
}

/// Returns whether every cycle in the class `inner` is also in `outer`.
pub(super) fn includes(outer: Cycles, inner: Cycles) -> bool {
    severity(inner) <= severity(outer) && inner.order <= outer.order
}

/// Returns the classes that `forbidden` includes: first the classes with dependencies alone, then
/// with session order, then with real time. Each group is sorted by severity.
pub(super) fn within(forbidden: Cycles) -> impl Iterator<Item = Cycles> {
    let orders = [Order::Dependencies, Order::Sessions, Order::RealTime];
    let all = orders
        .into_iter()
        .flat_map(|order| BY_SEVERITY.map(|(reads, rw_edges)| Cycles { reads, rw_edges, order }));
    all.filter(move |class| includes(forbidden, *class))
}

/// Returns the most severe class to which a cycle belongs.
pub(super) fn classify(steps: &[Step]) -> Cycles {
    let has = |how: fn(&Dependency) -> bool| steps.iter().any(|step| how(&step.how));
    let successors = steps.iter().cycle().skip(1);
    let are_adjacent =
        steps.iter().zip(successors).any(|(step, next)| step.is_rw() && next.is_rw());

    let rw_edges = match steps.iter().filter(|step| step.is_rw()).count() {
        // Whichever of the two writes came first, a reader missed one.
        0 if has(|how| matches!(how, Dependency::Superseded { .. })) => RwEdges::One,
        0 => RwEdges::None,
        1 => RwEdges::One,
        _ if are_adjacent => RwEdges::Any,
        _ => RwEdges::Apart,
    };
    let reads = rw_edges != RwEdges::None || has(|how| matches!(how, Dependency::Wr(_)));

    let order = if has(|how| *how == Dependency::RealTime) {
        Order::RealTime
    } else if has(|how| *how == Dependency::Session) {
        Order::Sessions
    } else {
        Order::Dependencies
    };
    Cycles { reads, rw_edges, order }
}

/// Returns a class's anomaly name.
pub(super) fn anomaly(class: Cycles) -> AnomalyKind {
    let names = match class.order {
        Order::Dependencies => [G0, G1c, GSingle, GNonadjacent, G2],
        Order::Sessions => [G0Process, G1cProcess, GSingleProcess, GNonadjacentProcess, G2Process],
        Order::RealTime => {
            [G0RealTime, G1cRealTime, GSingleRealTime, GNonadjacentRealTime, G2RealTime]
        }
    };
    names[severity(class)]
}
