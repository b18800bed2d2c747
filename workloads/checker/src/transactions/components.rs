//! Finds strongly connected components in linear time (R. Tarjan, "Depth-first search and linear
//! graph algorithms", SIAM Journal on Computing 1, 1972).
//!
//! Every cycle lies within one component, so we only have to look for cycles there. For example,
//! the edges 1->2, 2->1 and 2->3 give the component {1, 2}, and we can ignore node 3.

use crate::support::rows::Rows;

/// The visit index of a node that the search has not reached.
const UNSEEN: u32 = u32::MAX;

/// Returns the components with more than one node.
pub(super) fn strongly_connected(edges: &Rows<u32>) -> Vec<Vec<u32>> {
    let count = edges.len();
    let mut tarjan = Tarjan {
        edges,
        index: vec![UNSEEN; count],
        low_link: vec![0; count],
        is_assigned: vec![false; count],
        next_index: 0,
        unassigned: Vec::new(),
        path: Vec::new(),
        components: Vec::new(),
    };

    for root in 0..count as u32 {
        if tarjan.index[root as usize] == UNSEEN {
            tarjan.search_from(root);
        }
    }
    tarjan.components
}

/// The depth-first search's state.
struct Tarjan<'e> {
    edges: &'e Rows<u32>,
    /// For each node, how many nodes were visited before it.
    index: Vec<u32>,
    /// For each node, the lowest index among the unassigned nodes that it is known to reach.
    low_link: Vec<u32>,
    /// For each node, whether its component is complete.
    is_assigned: Vec<bool>,
    next_index: u32,
    /// The visited nodes whose component is not complete, in visit order.
    unassigned: Vec<u32>,
    /// An explicit call stack, because recursion would overflow on long histories.
    path: Vec<Frame>,
    components: Vec<Vec<u32>>,
}

/// A node on the current search path.
struct Frame {
    node: u32,
    /// How many of the node's edges we have followed.
    followed: u32,
}

impl Tarjan<'_> {
    fn search_from(&mut self, root: u32) {
        self.enter(root);

        while let Some(frame) = self.path.last_mut() {
            let node = frame.node;
            let Some(to) = self.edges.get(node).get(frame.followed as usize).copied() else {
                self.leave(node);
                continue;
            };
            frame.followed += 1;

            if self.index[to as usize] == UNSEEN {
                self.enter(to);
            } else if !self.is_assigned[to as usize] {
                self.lower_link(node, self.index[to as usize]);
            }
        }
    }

    fn enter(&mut self, node: u32) {
        self.index[node as usize] = self.next_index;
        self.low_link[node as usize] = self.next_index;
        self.next_index += 1;

        self.unassigned.push(node);
        self.path.push(Frame { node, followed: 0 });
    }

    /// Returns from a node whose edges have all been followed.
    fn leave(&mut self, node: u32) {
        let low_link = self.low_link[node as usize];
        self.path.pop();
        if let Some(parent) = self.path.last().map(|frame| frame.node) {
            self.lower_link(parent, low_link);
        }

        // A node that reaches no earlier node is a component's root.
        if low_link == self.index[node as usize] {
            self.complete_component(node);
        }
    }

    fn lower_link(&mut self, node: u32, index: u32) {
        let low_link = &mut self.low_link[node as usize];
        *low_link = index.min(*low_link);
    }

    /// Forms a component from `root` and the unassigned nodes that were visited after it.
    fn complete_component(&mut self, root: u32) {
        let position = self.unassigned.iter().rposition(|node| *node == root);
        let component = self.unassigned.split_off(position.expect("a root is on the stack"));
        for member in &component {
            self.is_assigned[*member as usize] = true;
        }

        if component.len() > 1 {
            self.components.push(component);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_on_a_cycle_form_a_component() {
        let edges = [(0, 1), (1, 2), (2, 1), (2, 3), (4, 5), (5, 6), (6, 4), (6, 0)];
        let mut components = strongly_connected(&Rows::from_pairs(7, &edges));
        components.iter_mut().for_each(|component| component.sort_unstable());
        assert_eq!(components, [vec![1, 2], vec![4, 5, 6]]);
    }
}
