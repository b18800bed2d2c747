//! Strongly connected components in linear time (R. Tarjan, "Depth-first search and linear graph
//! algorithms", SIAM Journal on Computing 1, 1972).

use crate::checker::support::rows::Rows;

/// Returns the components with more than one node.
pub(super) fn strongly_connected(edges: &Rows<u32>) -> Vec<Vec<u32>> {
    const UNSEEN: u32 = u32::MAX;
    let count = edges.len();
    let (mut index, mut low) = (vec![UNSEEN; count], vec![0; count]);
    let mut is_done = vec![false; count];
    let mut next = 0;
    let (mut stack, mut components) = (Vec::new(), Vec::new());
    // An explicit stack of (node, edges followed), because recursion would overflow on long
    // histories.
    let mut calls: Vec<(u32, u32)> = Vec::new();
    for root in 0..count as u32 {
        if index[root as usize] != UNSEEN {
            continue;
        }
        calls.push((root, 0));
        while let Some((node, followed)) = calls.last_mut() {
            let (node, at) = (*node, *node as usize);
            if index[at] == UNSEEN {
                (index[at], low[at]) = (next, next);
                next += 1;
                stack.push(node);
            }
            if let Some(to) = edges.get(node).get(*followed as usize) {
                *followed += 1;
                let to_at = *to as usize;
                if index[to_at] == UNSEEN {
                    calls.push((*to, 0));
                } else if !is_done[to_at] {
                    low[at] = low[at].min(index[to_at]);
                }
                continue;
            }
            calls.pop();
            if let Some((parent, _)) = calls.last() {
                low[*parent as usize] = low[*parent as usize].min(low[at]);
            }
            if low[at] == index[at] {
                let position = stack.iter().rposition(|other| *other == node);
                let component = stack.split_off(position.expect("a root is on the stack"));
                component.iter().for_each(|member| is_done[*member as usize] = true);
                if component.len() > 1 {
                    components.push(component);
                }
            }
        }
    }
    components
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_on_a_cycle_form_a_component() {
        let edges = [(0, 1), (1, 2), (2, 1), (2, 3), (4, 5), (5, 6), (6, 4), (6, 0)];
        let mut components = strongly_connected(&Rows::of(7, &edges));
        components.iter_mut().for_each(|component| component.sort_unstable());
        assert_eq!(components, [vec![1, 2], vec![4, 5, 6]]);
    }
}
