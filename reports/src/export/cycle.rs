//! Draws a dependency cycle below a run's plot, with one row for each transaction:
//!
//! ```text
//!          +-> o  c9: append 230 to l1, read l0
//!          |   |  rw l0
//!   rw l1  |   v
//!          +-- o  c13: append 233 to l0, read l1
//! ```

use plotters::prelude::*;
use splitbrain_history::History;
use splitbrain_history::verdict::Edge;

use super::svg::{Area, Drawn, FONT};
use crate::text::layout::table::shortened;

// Lengths are in pixels.
const TITLE: i32 = 40;
const ROW: i32 = 56;
const RADIUS: i32 = 6;
/// The horizontal positions of the transactions, and of the edge that closes the cycle.
const NODES: i32 = 190;
const RETURN: i32 = 150;

/// How many characters of a transaction fit beside it.
const TEXT_MAX: usize = 100;

const EDGE: RGBColor = RGBColor(207, 34, 46);

/// Returns the height that a cycle needs, which is zero if it has no edges.
pub(super) fn height(cycle: &[Edge]) -> u32 {
    if cycle.is_empty() { 0 } else { (TITLE + ROW * cycle.len() as i32) as u32 }
}

pub(super) fn draw(area: &Area<'_>, cycle: &[Edge], history: &History) -> Drawn {
    let Some((last, others)) = cycle.split_last() else { return Ok(()) };
    let title = "Each transaction must come before the next (ww: overwritten by, wr: read by, rw: missed a write of)";
    area.draw(&Text::new(title, (80, 10), FONT))?;

    let rows = || (TITLE + ROW / 4..).step_by(ROW as usize);
    for (y, edge) in rows().zip(cycle) {
        let transaction = history.operation(edge.from);
        let text = shortened(&format!("{}: {}", transaction.client, transaction.op), TEXT_MAX);
        area.draw(&Circle::new((NODES, y), RADIUS, BLACK.filled()))?;
        area.draw(&Text::new(text, (NODES + 3 * RADIUS, y - RADIUS), FONT))?;
    }

    for (y, edge) in rows().zip(others) {
        arrow(area, &[(NODES, y + RADIUS), (NODES, y + ROW - RADIUS)])?;
        label(area, edge, (NODES + 3 * RADIUS, y + ROW / 2))?;
    }

    let top = TITLE + ROW / 4;
    let bottom = top + ROW * others.len() as i32;
    arrow(
        area,
        &[(NODES - RADIUS, bottom), (RETURN, bottom), (RETURN, top), (NODES - RADIUS, top)],
    )?;
    label(area, last, (RETURN - 75, top.midpoint(bottom)))
}

fn label(area: &Area<'_>, edge: &Edge, (x, y): (i32, i32)) -> Drawn {
    let style = FONT.into_font().color(&EDGE);
    Ok(area.draw(&Text::new(edge.label.as_str(), (x, y - RADIUS), style))?)
}

/// Draws a path whose last segment is horizontal or vertical, with a head at its end.
fn arrow(area: &Area<'_>, path: &[(i32, i32)]) -> Drawn {
    let [.., (from_x, from_y), (x, y)] = *path else { return Ok(()) };
    let (dx, dy) = (5 * (x - from_x).signum(), 5 * (y - from_y).signum());
    let (base_x, base_y) = (x - 2 * dx, y - 2 * dy);
    let head = vec![(x, y), (base_x + dy, base_y + dx), (base_x - dy, base_y - dx)];

    area.draw(&PathElement::new(path.to_vec(), EDGE.stroke_width(2)))?;
    Ok(area.draw(&Polygon::new(head, EDGE.filled()))?)
}
