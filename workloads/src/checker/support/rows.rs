//! Lists of small things by number, one behind the other in memory: a million transactions have a few
//! reads each, and a `Vec` for each would take longer to make than all the rest.

/// For each number from zero on, some items.
#[derive(Debug, Default)]
pub(crate) struct Rows<T> {
    /// Where the items of each row begin, and where the last one ends.
    starts: Vec<u32>,
    items: Vec<T>,
}

impl<T: Copy> Rows<T> {
    /// Sorts items by their rows, and leaves those of a row in their order.
    ///
    /// # Panics
    ///
    /// If there are 2^32 items, or an item of a row that is none.
    pub(crate) fn of(rows: usize, pairs: &[(u32, T)]) -> Rows<T> {
        Rows::collect(rows, pairs.iter().copied())
    }

    /// The same without a copy of the pairs, which are iterated twice.
    pub(crate) fn collect(rows: usize, pairs: impl Iterator<Item = (u32, T)> + Clone) -> Rows<T> {
        let mut starts = vec![0_u32; rows + 2];
        pairs.clone().for_each(|(row, _)| starts[row as usize + 2] += 1);
        for row in 2..starts.len() {
            starts[row] = starts[row].checked_add(starts[row - 1]).expect("fewer than 2^32 items");
        }
        let count = starts[rows + 1] as usize;
        let mut items = pairs.clone().next().map_or_else(Vec::new, |(_, first)| vec![first; count]);
        pairs.for_each(|(row, item)| {
            let place = &mut starts[row as usize + 1];
            items[*place as usize] = item;
            *place += 1;
        });
        starts.pop();
        Rows { starts, items }
    }

    pub(crate) fn get(&self, row: u32) -> &[T] {
        let row = row as usize;
        &self.items[self.starts[row] as usize..self.starts[row + 1] as usize]
    }

    pub(crate) fn len(&self) -> usize {
        self.starts.len() - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_found_by_their_row_in_their_order() {
        let rows = Rows::of(4, &[(2, 'a'), (0, 'b'), (2, 'c')]);
        let all: Vec<String> = (0..4).map(|row| rows.get(row).iter().collect()).collect();
        assert_eq!(all, ["b", "", "ac", ""]);
        assert_eq!((rows.len(), Rows::<char>::of(1, &[]).get(0).len()), (4, 0));
    }
}
