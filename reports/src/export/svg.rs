//! The timeline of a run as an SVG image, for `report --format svg`.

use splitbrain_history::Micros;
use splitbrain_judge::measure::cluster::NodeState;
use splitbrain_judge::measure::timeline::{Column, Difference, Timeline};
use splitbrain_record::{RunRecord, units};
use svg::Document;
use svg::node::element::{Group, Line, Polyline, Rectangle, Text, Title};

use crate::text::{RunDetail, anomaly_columns, words};

/// Lengths are in pixels.
const WIDTH: f64 = 1000.0;
const LEFT: f64 = 90.0;
const RIGHT: f64 = 90.0;
const ROW: f64 = 16.0;
const PLOT: f64 = 90.0;

/// The number of timeline columns, about three pixels each.
const COLUMNS: usize = 270;

const FAULT: &str = "#cf222e";
const INK: &str = "#1f2328";
const FAINT: &str = "#d0d7de";

/// Draws a run.
pub fn run(run: &RunRecord, detail: &RunDetail) -> String {
    let window = crate::text::load_and_heal(run);
    let timeline = Timeline::new(&detail.history, &detail.events, &run.faults, window, COLUMNS);
    let mut canvas = Canvas { timeline: &timeline, top: 30.0, all: Group::new() };

    let title = format!("{}  {}: {}", words::result(run.result), run.name, words::finding(run));
    canvas.text(8.0, 20.0, &title, "start");

    draw_faults(&mut canvas, &timeline);
    draw_nodes(&mut canvas, &timeline);
    draw_differences(&mut canvas, &timeline);
    draw_throughput(&mut canvas, &timeline);
    draw_latency(&mut canvas, &timeline);
    draw_anomalies(&mut canvas, anomaly_columns(run, detail, &timeline, |_| true));

    canvas.axis();
    canvas.finish()
}

fn draw_faults(canvas: &mut Canvas<'_>, timeline: &Timeline) {
    for span in &timeline.faults {
        let name = format!("{} {}", span.fault.0, span.kind);
        let bar = Bar { first: span.first, last: span.last, color: FAULT, meaning: "in force" };
        canvas.bars(&name, &[bar]);
    }
}

/// Draws a row with the states of each node, and their legend.
fn draw_nodes(canvas: &mut Canvas<'_>, timeline: &Timeline) {
    for (node, states) in &timeline.nodes {
        let mut bars = Vec::new();
        let mut first = 0;
        for same in states.chunk_by(|state, next| state == next) {
            let (color, meaning) = color(same[0]);
            bars.push(Bar { first, last: first + same.len() - 1, color, meaning });
            first += same.len();
        }
        canvas.bars(&node.to_string(), &bars);
    }

    let states = timeline.nodes.iter().flat_map(|(_, states)| states).copied();
    canvas.legend(states.collect());
}

/// Plots the share of the keys on which the nodes differed, if they were compared.
fn draw_differences(canvas: &mut Canvas<'_>, timeline: &Timeline) {
    if timeline.differences.is_empty() {
        return;
    }

    let mut heights = Vec::new();
    for difference in &timeline.differences {
        heights.push(match difference {
            Difference::Share(share) => Some(*share),
            Difference::None => Some(0.0),
            Difference::NotCompared | Difference::Unknown => None,
        });
    }
    canvas.plot("keys differ", "100 %", &[(FAULT, heights)]);
}

fn draw_throughput(canvas: &mut Canvas<'_>, timeline: &Timeline) {
    let most = timeline.columns.iter().filter_map(|column| column.ok).max().unwrap_or(0).max(1);
    let rate = |column: &Column| Some(column.ok? as f64 / most as f64);
    canvas.plot("ok/s", &units::rate(most, timeline.column), &[(INK, shares(timeline, rate))]);
}

/// Plots the p50 and the p99 on one logarithmic scale.
fn draw_latency(canvas: &mut Canvas<'_>, timeline: &Timeline) {
    let latencies = timeline.columns.iter().flat_map(|column| [column.p50, column.p99]).flatten();
    let micros: Vec<f64> = latencies.map(|time| time.0.max(1) as f64).collect();
    let least = micros.iter().copied().fold(f64::MAX, f64::min) / 2.0;
    let most = micros.iter().copied().fold(1.0, f64::max);

    // An outage takes a thousand times as long as an ordinary answer.
    let log = |time: Micros| (time.0.max(1) as f64 / least).ln() / (most / least).ln();
    let p50 = shares(timeline, |column| column.p50.map(log));
    let p99 = shares(timeline, |column| column.p99.map(log));

    let scale = format!("{} (log)", units::duration(Micros(most as u64)));
    canvas.plot("p50, p99", &scale, &[("#8c959f", p50), (INK, p99)]);
}

/// Draws a row with a mark in each of `columns`, unless there are none.
fn draw_anomalies(canvas: &mut Canvas<'_>, mut columns: Vec<usize>) {
    if columns.is_empty() {
        return;
    }
    columns.sort_unstable();
    columns.dedup();

    let mark = |at: usize| Bar { first: at, last: at, color: FAULT, meaning: "an anomaly" };
    let bars: Vec<Bar> = columns.into_iter().map(mark).collect();
    canvas.bars("anomalies", &bars);
}

/// Computes the height (0 to 1) of a plot in each column.
fn shares(timeline: &Timeline, share: impl Fn(&Column) -> Option<f64>) -> Vec<Option<f64>> {
    timeline.columns.iter().map(share).collect()
}

/// Returns the color and label of a node state.
fn color(state: NodeState) -> (&'static str, &'static str) {
    match state {
        NodeState::Unknown => ("white", "not known"),
        NodeState::Down => ("#424a53", "down"),
        NodeState::Paused => ("#8250df", "paused"),
        NodeState::Silent => ("#eac54f", "silent"),
        NodeState::Up => ("#b6e3ff", "up"),
        NodeState::Follower => ("#ddf4ff", "follows"),
        NodeState::Candidate => ("#80ccff", "candidate"),
        NodeState::Leader => ("#0969da", "leads"),
        NodeState::CutOff => ("#ffb77c", "cut off"),
        NodeState::CutOffLeader => ("#bc4c00", "cut off but still leads"),
    }
}

/// A colored stretch of a row.
struct Bar {
    /// Its first column.
    first: usize,
    /// Its last column.
    last: usize,
    color: &'static str,
    /// The text of its tooltip.
    meaning: &'static str,
}

/// The image under construction. Rows are added from top to bottom.
struct Canvas<'t> {
    timeline: &'t Timeline,
    /// The y coordinate of the next row.
    top: f64,
    /// Everything that has been drawn.
    all: Group,
}

impl Canvas<'_> {
    fn add(&mut self, node: impl Into<Box<dyn svg::Node>>) {
        let all = std::mem::take(&mut self.all);
        self.all = all.add(node);
    }

    fn text(&mut self, x: f64, y: f64, text: &str, anchor: &str) {
        let text = Text::new(text).set("x", x).set("y", y).set("text-anchor", anchor);
        self.add(text.set("fill", INK));
    }

    /// Returns the left edge of a column.
    fn x(&self, column: usize) -> f64 {
        LEFT + (WIDTH - LEFT - RIGHT) * column as f64 / self.timeline.columns.len().max(1) as f64
    }

    /// Adds a row of bars.
    fn bars(&mut self, name: &str, bars: &[Bar]) {
        self.text(LEFT - 6.0, self.top + 12.0, name, "end");
        for bar in bars {
            let from = self.x(bar.first);
            let to = self.x(bar.last + 1);
            let rectangle = Rectangle::new()
                .set("x", from)
                .set("y", self.top + 2.0)
                .set("width", to - from + 0.3)
                .set("height", ROW - 3.0)
                .set("fill", bar.color);
            self.add(rectangle.add(Title::new(bar.meaning)));
        }
        self.top += ROW;
    }

    fn legend(&mut self, mut states: Vec<NodeState>) {
        states.sort_unstable();
        states.dedup();

        let mut x = LEFT;
        for state in states.into_iter().rev().filter(|state| *state != NodeState::Unknown) {
            let (color, meaning) = color(state);
            let swatch = Rectangle::new().set("x", x).set("y", self.top + 5.0).set("fill", color);
            self.add(swatch.set("width", 10).set("height", 10));
            self.text(x + 14.0, self.top + 14.0, meaning, "start");
            x += 30.0 + 7.0 * meaning.len() as f64;
        }
        self.top += 24.0;
    }

    /// Adds a line plot of heights from 0 to 1. `whole` labels the top of the scale.
    fn plot(&mut self, name: &str, whole: &str, lines: &[(&str, Vec<Option<f64>>)]) {
        let top = self.top + 6.0;
        let bottom = self.top + PLOT;

        self.text(LEFT - 6.0, bottom, name, "end");
        self.text(WIDTH - RIGHT + 6.0, top + 10.0, whole, "start");
        for y in [top, bottom] {
            let line =
                Line::new().set("x1", LEFT).set("x2", WIDTH - RIGHT).set("y1", y).set("y2", y);
            self.add(line.set("stroke", FAINT));
        }

        for (color, shares) in lines {
            self.curve(color, shares, top, bottom);
        }
        self.top += PLOT + 8.0;
    }

    /// Draws one line of a plot, with the height 0 at `bottom` and 1 at `top`.
    fn curve(&mut self, color: &str, shares: &[Option<f64>], top: f64, bottom: f64) {
        let mut points: Vec<Option<String>> = Vec::new();
        for (column, share) in shares.iter().enumerate() {
            let y = share.map(|share| bottom - share * (bottom - top));
            points.push(y.map(|y| format!("{:.1},{y:.1}", self.x(column))));
        }

        // Columns without requests leave a gap.
        for piece in points.split(Option::is_none).filter(|piece| !piece.is_empty()) {
            let piece: Vec<&str> = piece.iter().flatten().map(String::as_str).collect();
            let line = Polyline::new().set("points", piece.join(" ")).set("fill", "none");
            self.add(line.set("stroke", color).set("stroke-width", 1.3));
        }
    }

    /// Adds the time axis, with about ten labels at whole seconds.
    fn axis(&mut self) {
        let second = (1_000_000 / self.timeline.column.0).max(1) as usize;
        let columns = self.timeline.columns.len();
        for column in (0..columns).step_by(second * columns.div_ceil(10 * second).max(1)) {
            let at = self.timeline.window_of(column).from.as_secs_f64();
            self.text(self.x(column), self.top + 14.0, &format!("{at} s"), "middle");
        }
        self.top += 20.0;
    }

    /// Returns the text of the image, on a white background as high as its rows.
    fn finish(self) -> String {
        let height = self.top + 10.0;
        let background =
            Rectangle::new().set("width", WIDTH).set("height", height).set("fill", "white");
        let document = Document::new()
            .set("viewBox", (0, 0, WIDTH, height))
            .set("font-family", "sans-serif")
            .set("font-size", 12)
            .add(background)
            .add(self.all);
        format!("{document}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn the_image_shows_the_run_its_fault_and_its_leader() {
        let (suite, details) = samples::lost_write_on_raft();
        let failed = &suite.runs[0];
        let picture = run(failed, &details[&failed.name]);
        for part in ["<svg", "FAIL  leader-killed: 1 lost write", "1 kill", "leads", "an anomaly"] {
            assert!(picture.contains(part), "no {part} in\n{picture}");
        }
    }
}
