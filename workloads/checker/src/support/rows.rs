//! Compressed sparse rows, which store many short lists in one allocation. With a million
//! transactions, a separate `Vec` for each would cost more than the check itself.
//!
//! For example, the rows `[a b]`, `[]` and `[c]` are stored as the items `[a b c]`, with the
//! offsets `[0 2 2 3]`.

/// A list of items for each row number.
#[derive(Debug, Default)]
pub(crate) struct Rows<T> {
    /// Each row's offset in `items`, followed by the total length.
    starts: Vec<u32>,
    items: Vec<T>,
}

impl<T: Copy> Rows<T> {
    /// Groups `(row, item)` pairs by row, and keeps their order within a row.
    ///
    /// # Panics
    ///
    /// Panics if there are 2^32 items or more, or if a row number is not below `rows`.
    pub(crate) fn from_pairs(rows: usize, pairs: &[(u32, T)]) -> Rows<T> {
        Rows::collect(rows, pairs.iter().copied())
    }

    /// Like [`Rows::from_pairs`], but iterates over the pairs twice instead of storing them.
    pub(crate) fn collect(rows: usize, pairs: impl Iterator<Item = (u32, T)> + Clone) -> Rows<T> {
        // Store each row's count two places to the right. After summing, `starts[row + 1]` is where
        // `row` starts.
        let mut starts = vec![0_u32; rows + 2];
        pairs.clone().for_each(|(row, _)| starts[row as usize + 2] += 1);
        for row in 2..starts.len() {
            starts[row] = starts[row].checked_add(starts[row - 1]).expect("fewer than 2^32 items");
        }

        // Filling a row advances `starts[row + 1]` to its end, which is where the next row starts.
        let count = starts[rows + 1] as usize;
        let mut items = pairs.clone().next().map_or_else(Vec::new, |(_, first)| vec![first; count]);
        pairs.for_each(|(row, item)| {
            let next = &mut starts[row as usize + 1];
            items[*next as usize] = item;
            *next += 1;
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
        let rows = Rows::from_pairs(4, &[(2, 'a'), (0, 'b'), (2, 'c')]);
        let all: Vec<String> = (0..4).map(|row| rows.get(row).iter().collect()).collect();
        assert_eq!(all, ["b", "", "ac", ""]);
        assert_eq!((rows.len(), Rows::<char>::from_pairs(1, &[]).get(0).len()), (4, 0));
    }
}
