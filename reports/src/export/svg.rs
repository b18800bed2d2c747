//! Draws a run as an SVG image: latency, throughput and node roles over time, with the faults
//! shaded.
//!
//! For example, killing the leader shows up as a shaded band. Inside it, the throughput drops, the
//! failed operations get their own color, and another node's row changes to leader.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::ops::Range;

use plotters::coord::Shift;
use plotters::prelude::*;
use splitbrain_history::Micros;
use splitbrain_history::operation::Outcome;
use splitbrain_judge::measure::cluster::NodeState;
use splitbrain_judge::measure::timeline::Timeline;
use splitbrain_judge::violation::Violation;
use splitbrain_record::{ExecutionEnd, RunRecord, Window, units};

use crate::text::failure::milestones;
use crate::text::layout::{theme, words};
use crate::text::sections::commands;
use crate::text::{RunDetail, load_and_heal};

// Lengths are in pixels.
const WIDTH: u32 = 1000;
const AXIS: u32 = 80;
const LEGEND: u32 = 170;
const ROW: u32 = 18;
const PLOT: u32 = WIDTH - AXIS - LEGEND;

/// How many rows the fault labels use, and how many faults get a label at most.
const LABEL_ROWS: usize = 4;
const LABELS_MAX: usize = 8;

const FONT: (&str, u32) = ("sans-serif", 15);
const GRID: RGBColor = RGBColor(228, 231, 235);
const SHADE: RGBAColor = RGBAColor(110, 118, 129, 0.18);

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Drawn = Result<(), Box<dyn Error>>;

/// An operation's outcome. Later variants are drawn on top.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Ok,
    Failed,
    Unknown,
    Anomalous,
}

/// One operation, or one command execution.
struct Point {
    sent: Micros,
    took: Micros,
    class: Class,
}

struct Picture<'r> {
    run: &'r RunRecord,
    points: Vec<Point>,
    /// The legend's name for anomalous operations.
    anomaly: String,
    timeline: Timeline,
}

/// Draws a run.
pub fn run(run: &RunRecord, detail: &RunDetail) -> String {
    let violation = Violation::find(run, &detail.history, &detail.events);
    let points = points(detail, violation.as_ref());

    let mut window = load_and_heal(run);
    let anomalies = points.iter().filter(|point| point.class == Class::Anomalous);
    window.to = anomalies.map(|point| point.sent + point.took).fold(window.to, Micros::max);
    window.to = window.to.max(window.from + Micros(1_000_000));

    let picture = Picture {
        run,
        points: points.into_iter().filter(|point| window.contains(point.sent)).collect(),
        anomaly: violation.map(|violation| violation.label).unwrap_or_default(),
        timeline: Timeline::new(
            &detail.history,
            &detail.events,
            &run.faults,
            window,
            PLOT as usize,
        ),
    };
    let mut text = String::new();
    picture.draw(&mut text).expect("drawing into a string cannot fail");
    text
}

fn points(detail: &RunDetail, violation: Option<&Violation<'_>>) -> Vec<Point> {
    let anomalous = violation.into_iter().flat_map(|violation| &violation.operations);
    let anomalous: BTreeSet<_> = anomalous.map(|operation| operation.id).collect();

    let mut points = Vec::new();
    for operation in detail.history.operations.iter() {
        let class = match operation.outcome {
            _ if anomalous.contains(&operation.id) => Class::Anomalous,
            _ if !operation.is_load() => continue,
            Outcome::Ok(_) => Class::Ok,
            Outcome::Fail(_) => Class::Failed,
            Outcome::Info(_) => Class::Unknown,
        };
        let sent = operation.invoked.at;
        points.extend(operation.completed.map(|end| Point { sent, took: end.at - sent, class }));
    }

    for execution in commands::executions(&detail.events) {
        let class = match execution.end {
            ExecutionEnd::Exited(0) => Class::Ok,
            ExecutionEnd::Exited(_) => Class::Failed,
            ExecutionEnd::Killed
            | ExecutionEnd::Stopped
            | ExecutionEnd::Stuck
            | ExecutionEnd::TimedOut => Class::Unknown,
        };
        points.push(Point {
            sent: execution.began,
            took: execution.ended - execution.began,
            class,
        });
    }
    points
}

impl Picture<'_> {
    fn draw(&self, text: &mut String) -> Drawn {
        let header = 36 + ROW * self.run.faults.len().min(LABEL_ROWS) as u32;
        let roles = 50 + (24 * self.timeline.nodes.len() as u32).max(5 * ROW);
        let plots = header + 380 + roles;
        let root = SVGBackend::with_string(text, (WIDTH, plots)).into_drawing_area();
        root.fill(&WHITE)?;

        let title = format!(
            "{} {}: {}",
            words::result(self.run.result),
            self.run.name,
            words::finding(self.run)
        );
        root.draw(&Text::new(title, (AXIS as i32, 10), (FONT.0, 19)))?;
        self.draw_faults(&root, header as i32 + 380)?;

        let panels = root.split_by_breakpoints([0u32; 0], [header, header + 240, header + 380]);
        self.draw_latency(&panels[1])?;
        self.draw_throughput(&panels[2])?;
        self.draw_roles(&panels[3])?;
        Ok(root.present()?)
    }

    fn seconds(&self) -> Range<f64> {
        self.timeline.window.from.as_secs_f64()..self.timeline.window.to.as_secs_f64()
    }

    /// Converts a time to a horizontal position.
    fn x(&self, at: Micros) -> i32 {
        let Range { start, end } = self.seconds();
        let share = ((at.as_secs_f64() - start) / (end - start)).clamp(0.0, 1.0);
        AXIS as i32 + (share * f64::from(PLOT)) as i32
    }

    /// Shades each fault from its label down to `bottom`.
    fn draw_faults(&self, root: &Area<'_>, bottom: i32) -> Drawn {
        for (index, fault) in self.run.faults.iter().enumerate() {
            let Some(Window { from, to }) = Window::from_fault(fault) else { continue };
            let top = 36 + ROW as i32 * (index % LABEL_ROWS) as i32;
            root.draw(&Rectangle::new(
                [(self.x(from), top), (self.x(to) + 1, bottom)],
                SHADE.filled(),
            ))?;

            let label = if self.run.faults.len() <= LABELS_MAX {
                milestones::action(fault)
            } else {
                fault.id.0.to_string()
            };
            root.draw(&Text::new(label, (self.x(from) + 3, top + 4), FONT))?;
        }
        Ok(())
    }

    fn draw_latency(&self, area: &Area<'_>) -> Drawn {
        let micros = |point: &Point| point.took.0.max(100) as f64;
        let longest = self.points.iter().map(micros).fold(10_000.0, f64::max);
        let mut chart =
            panel(area).build_cartesian_2d(self.seconds(), (100.0..2.0 * longest).log_scale())?;
        let format = |micros: &f64| units::duration(Micros(micros.round() as u64));
        chart
            .configure_mesh()
            .max_light_lines(0)
            .bold_line_style(GRID)
            .label_style(FONT)
            .y_desc("latency")
            .y_label_formatter(&format)
            .draw()?;

        // Draw at most one dot every few pixels, to limit the file size.
        let mut dots = BTreeMap::new();
        for point in &self.points {
            let position = (point.sent.as_secs_f64(), micros(point));
            let (x, y) = chart.backend_coord(&position);
            dots.insert((point.class, x / 3, y / 3), position);
        }
        chart.draw_series(dots.iter().map(|((class, ..), position)| {
            Circle::new(*position, 2, self.style(*class).1.filled())
        }))?;

        let classes: BTreeSet<_> = self.points.iter().map(|point| point.class).collect();
        let fault = self.run.faults.first().map(|_| ("fault", RGBColor(222, 224, 227)));
        legend(area, classes.into_iter().map(|class| self.style(class)).chain(fault))
    }

    fn draw_throughput(&self, area: &Area<'_>) -> Drawn {
        const BUCKETS: usize = 60;

        let Range { start, end } = self.seconds();
        let step = (end - start) / BUCKETS as f64;
        let mut rates: BTreeMap<Class, [f64; BUCKETS]> = BTreeMap::new();
        for point in &self.points {
            // To its client, an anomalous operation looked like a success.
            let class = if point.class == Class::Anomalous { Class::Ok } else { point.class };
            let bucket = (((point.sent + point.took).as_secs_f64() - start) / step) as usize;
            if let Some(rate) = rates.entry(class).or_insert([0.0; BUCKETS]).get_mut(bucket) {
                *rate += 1.0 / step;
            }
        }

        let most = rates.values().flatten().copied().fold(5.0, f64::max);
        let mut chart = panel(area).build_cartesian_2d(self.seconds(), 0.0..1.1 * most)?;
        let format = |rate: &f64| units::count(*rate as u64);
        chart
            .configure_mesh()
            .max_light_lines(0)
            .bold_line_style(GRID)
            .label_style(FONT)
            .y_labels(5)
            .y_desc("operations/s")
            .y_label_formatter(&format)
            .draw()?;

        for (class, rates) in &rates {
            let line = (0..)
                .zip(rates)
                .map(|(bucket, rate)| (start + step * (f64::from(bucket) + 0.5), *rate));
            chart.draw_series(LineSeries::new(line, self.style(*class).1.stroke_width(2)))?;
        }
        legend(area, rates.keys().map(|class| self.style(*class)))
    }

    fn draw_roles(&self, area: &Area<'_>) -> Drawn {
        let nodes = &self.timeline.nodes;
        let mut chart = panel(area)
            .x_label_area_size(40)
            .build_cartesian_2d(self.seconds(), nodes.len().max(1) as f64..0.0)?;
        chart
            .configure_mesh()
            .disable_mesh()
            .disable_y_axis()
            .label_style(FONT)
            .x_desc("seconds since the start of the run")
            .draw()?;

        for (row, (node, states)) in (0..).map(f64::from).zip(nodes) {
            let label = EmptyElement::at((self.seconds().start, row + 0.5))
                + Text::new(node.to_string(), (-28, -5), FONT);
            chart.draw_series([label])?;

            let mut first = 0;
            for same in states.chunk_by(|state, next| state == next) {
                let from = self.timeline.window_of(first).from.as_secs_f64();
                first += same.len();
                let to = self.timeline.window_of(first - 1).to.as_secs_f64();
                chart.draw_series([Rectangle::new(
                    [(from, row + 0.1), (to, row + 0.9)],
                    color(same[0]).filled(),
                )])?;
            }
        }

        let states: BTreeSet<_> = nodes.iter().flat_map(|(_, states)| states).copied().collect();
        let known = states.into_iter().rev().filter(|state| *state != NodeState::Unknown);
        legend(area, known.map(|state| (theme::node(state).1, color(state))))
    }

    /// Returns a class's name and color.
    fn style(&self, class: Class) -> (&str, RGBColor) {
        match class {
            Class::Ok => ("ok", RGBColor(84, 174, 255)),
            Class::Failed => ("failed", RGBColor(87, 96, 106)),
            Class::Unknown => ("outcome unknown", RGBColor(230, 159, 0)),
            Class::Anomalous => (&self.anomaly, RGBColor(207, 34, 46)),
        }
    }
}

fn panel<'a, 'b>(area: &'a Area<'b>) -> ChartBuilder<'a, 'a, SVGBackend<'b>> {
    let mut builder = ChartBuilder::on(area);
    builder
        .margin_left(8)
        .y_label_area_size(AXIS - 8)
        .margin_right(LEGEND)
        .margin_top(6)
        .margin_bottom(8);
    builder
}

/// Draws a legend beside a panel, where it hides no data.
fn legend<'n>(area: &Area<'_>, entries: impl Iterator<Item = (&'n str, RGBColor)>) -> Drawn {
    let left = (WIDTH - LEGEND) as i32 + 12;
    for (top, (name, color)) in (8..).step_by(15).zip(entries) {
        area.draw(&Rectangle::new([(left, top), (left + 10, top + 10)], color.filled()))?;
        area.draw(&Text::new(name, (left + 16, top), FONT))?;
    }
    Ok(())
}

fn color(state: NodeState) -> RGBColor {
    match state {
        NodeState::Unknown => WHITE,
        NodeState::Down => RGBColor(66, 74, 83),
        NodeState::Paused => RGBColor(130, 80, 223),
        NodeState::Silent => RGBColor(234, 197, 79),
        NodeState::Up | NodeState::Follower => RGBColor(200, 232, 255),
        NodeState::Candidate => RGBColor(74, 194, 107),
        NodeState::Leader => RGBColor(9, 105, 218),
        NodeState::CutOff => RGBColor(255, 183, 124),
        NodeState::CutOffLeader => RGBColor(188, 76, 0),
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::samples;

    #[test]
    fn the_image_has_its_axes_its_fault_and_its_legends() {
        let (suite, details) = samples::lost_write_on_raft();
        let failed = &suite.runs[0];
        let picture = super::run(failed, &details[&failed.name]);
        for part in [
            "FAIL leader-killed: 1 lost write",
            "killed the leader",
            "latency",
            "operations/s",
            "follower",
            "<circle",
        ] {
            assert!(picture.contains(part), "no {part} in\n{picture}");
        }
    }
}
