//! Doubly linked lists whose items can be removed and restored in constant time, as long as they
//! are restored in reverse order (D. Knuth, "Dancing links", 2000). For example, when we take b
//! from a-b-c, b still points to a and c, so it knows where to go when we put it back.

/// Several circular lists over one set of numbered items.
pub(super) struct DancingLinks {
    /// Indexed by item; the list heads come after the last item.
    next: Vec<u32>,
    previous: Vec<u32>,
    /// The number of items.
    items: u32,
}

impl DancingLinks {
    /// Builds the lists by appending each (list, item) pair in order.
    pub(super) fn new(rings: usize, items: usize, pairs: &[(u32, u32)]) -> DancingLinks {
        let alone: Vec<u32> = (0..(items + rings) as u32).collect();
        let mut links = DancingLinks { next: alone.clone(), previous: alone, items: items as u32 };

        for (ring, item) in pairs {
            let head = links.items + ring;
            let last = links.previous[head as usize];
            links.link(last, *item);
            links.link(*item, head);
        }
        links
    }

    fn link(&mut self, first: u32, second: u32) {
        self.next[first as usize] = second;
        self.previous[second as usize] = first;
    }

    pub(super) fn first(&self, ring: u32) -> Option<u32> {
        self.after(self.items + ring)
    }

    pub(super) fn after(&self, item: u32) -> Option<u32> {
        Some(self.next[item as usize]).filter(|next| *next < self.items)
    }

    /// Removes an item. It keeps its own links, so that it can be restored.
    pub(super) fn take(&mut self, item: u32) {
        self.link(self.previous[item as usize], self.next[item as usize]);
    }

    /// Restores the most recently removed item.
    pub(super) fn put_back(&mut self, item: u32) {
        let previous = self.previous[item as usize];
        let next = self.next[item as usize];
        self.next[previous as usize] = item;
        self.previous[next as usize] = item;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_items_are_restored_in_place() {
        let mut links = DancingLinks::new(2, 5, &[(0, 3), (1, 0), (0, 1), (0, 4), (1, 2)]);
        let all = |links: &DancingLinks, ring| {
            let items = std::iter::successors(links.first(ring), |item| links.after(*item));
            items.collect::<Vec<u32>>()
        };
        assert_eq!((all(&links, 0), all(&links, 1)), (vec![3, 1, 4], vec![0, 2]));
        links.take(1);
        links.take(3);
        assert_eq!(all(&links, 0), [4]);
        links.put_back(3);
        links.put_back(1);
        assert_eq!(all(&links, 0), [3, 1, 4]);
    }
}
