//! Doubly linked lists whose items can be removed and restored in constant time, if they are
//! restored in reverse order (D. Knuth, "Dancing links", 2000).

/// Several circular lists over one set of numbered items.
pub(super) struct DancingLinks {
    /// Indexed by item; the list heads follow after the last item.
    next: Vec<u32>,
    previous: Vec<u32>,
    /// The number of items.
    items: u32,
}

impl DancingLinks {
    /// Builds the lists by appending each (list, item) pair in order.
    pub(super) fn of(rings: usize, items: usize, pairs: &[(u32, u32)]) -> DancingLinks {
        let alone: Vec<u32> = (0..(items + rings) as u32).collect();
        let mut links = DancingLinks { next: alone.clone(), previous: alone, items: items as u32 };
        for (ring, item) in pairs {
            let head = links.items + ring;
            let last = std::mem::replace(&mut links.previous[head as usize], *item);
            links.next[last as usize] = *item;
            (links.previous[*item as usize], links.next[*item as usize]) = (last, head);
        }
        links
    }

    pub(super) fn first(&self, ring: u32) -> Option<u32> {
        self.after(self.items + ring)
    }

    pub(super) fn after(&self, item: u32) -> Option<u32> {
        Some(self.next[item as usize]).filter(|next| *next < self.items)
    }

    pub(super) fn take(&mut self, item: u32) {
        let [previous, next] = [self.previous[item as usize], self.next[item as usize]];
        (self.next[previous as usize], self.previous[next as usize]) = (next, previous);
    }

    /// Restores the most recently removed item.
    pub(super) fn put_back(&mut self, item: u32) {
        let [previous, next] = [self.previous[item as usize], self.next[item as usize]];
        (self.next[previous as usize], self.previous[next as usize]) = (item, item);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_items_are_restored_in_place() {
        let mut links = DancingLinks::of(2, 5, &[(0, 3), (1, 0), (0, 1), (0, 4), (1, 2)]);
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
