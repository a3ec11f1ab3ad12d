//! Presents figures as tables of medians, and as line charts in SVG for light and dark pages.

use std::collections::BTreeSet;
use std::ops::Range;
use std::{fmt, io};

use plotters::chart::ChartBuilder;
use plotters::coord::Shift;
use plotters::coord::ranged1d::{DefaultFormatting, KeyPointHint, Ranged};
use plotters::prelude::{
    DrawingArea, IntoDrawingArea as _, LineSeries, PathElement, RGBColor, SVGBackend, Text,
};
use plotters::style::{Color as _, IntoFont as _};

/// A table whose first column names the rows.
pub(crate) struct Table {
    head: Vec<String>,
    rows: Vec<Vec<String>>,
}

/// A figure of both libraries. Less is better.
pub(crate) struct Row {
    pub(crate) what: String,
    pub(crate) swim: Figure,
    pub(crate) foca: Figure,
}

/// A measured value.
#[derive(Clone, Copy)]
pub(crate) enum Figure {
    Is(f64),
    /// The measurement was aborted at this value.
    MoreThan(f64),
    Skipped,
}

impl Table {
    pub(crate) fn new(head: &[&str]) -> Self {
        Self { head: head.iter().copied().map(String::from).collect(), rows: Vec::new() }
    }

    /// Creates a table for [`push_row`](Self::push_row).
    pub(crate) fn of_both() -> Self {
        Self::new(&["", "swim", "foca", "ratio"])
    }

    pub(crate) fn push_row(&mut self, row: Row) {
        let ratio = row.ratio();
        self.push([row.what, row.swim.to_string(), row.foca.to_string(), ratio]);
    }

    pub(crate) fn push(&mut self, row: impl IntoIterator<Item = String>) {
        self.rows.push(row.into_iter().collect());
    }

    /// Adds a row whose cells are computed from the successful runs, or one with the first error if all failed.
    pub(crate) fn push_runs<T, C: IntoIterator<Item = String>>(
        &mut self,
        name: &str,
        runs: &[io::Result<T>],
        cells: impl FnOnce(&[&T]) -> C,
    ) {
        match succeeded(runs) {
            Ok(values) => self.push([name.to_owned()].into_iter().chain(cells(&values))),
            Err(why) => self.push_missing(name, &why),
        }
    }

    /// Returns the table, or one with the error as its only row.
    pub(crate) fn or_missing(what: &str, measured: io::Result<Self>) -> Self {
        measured.unwrap_or_else(|error| {
            let mut table = Self::new(&["", ""]);
            table.push_missing(what, &error.to_string());
            table
        })
    }

    /// Adds a row with the first line of an error.
    pub(crate) fn push_missing(&mut self, what: &str, why: &str) {
        let why = why.lines().next().unwrap_or_default().trim_end_matches(':');
        let none = std::iter::repeat_n("–", self.head.len().saturating_sub(2));
        self.push([what, why].into_iter().chain(none).map(String::from));
    }

    /// Returns the width of each column in characters.
    fn widths(&self) -> Vec<usize> {
        let width = |row: &Vec<String>, column: usize| row.get(column).map_or(0, |cell| cell.chars().count());
        let rows = || std::iter::once(&self.head).chain(&self.rows);
        (0..self.head.len()).map(|at| rows().map(|row| width(row, at)).max().unwrap_or(0)).collect()
    }
}

impl FromIterator<Row> for Table {
    fn from_iter<I: IntoIterator<Item = Row>>(rows: I) -> Self {
        let mut table = Self::of_both();
        rows.into_iter().for_each(|row| table.push_row(row));
        table
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let widths = self.widths();
        for row in std::iter::once(&self.head).chain(&self.rows) {
            let mut line = String::new();
            for (at, (cell, &width)) in row.iter().zip(&widths).enumerate() {
                line += &if at == 0 { format!("{cell:<width$}") } else { format!("  {cell:>width$}") };
            }
            writeln!(f, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

/// Values below this are printed as 0, so a ratio to them would be misleading.
const RATIO_MIN: f64 = 0.005;

impl Row {
    pub(crate) fn new(what: impl Into<String>, swim: f64, foca: f64) -> Self {
        Self { what: what.into(), swim: Figure::Is(swim), foca: Figure::Is(foca) }
    }

    pub(crate) fn alone(what: impl Into<String>, swim: f64) -> Self {
        Self { what: what.into(), swim: Figure::Is(swim), foca: Figure::Skipped }
    }

    /// Returns the figure of swim divided by that of foca.
    fn ratio(&self) -> String {
        match (self.swim, self.foca) {
            (Figure::Is(swim), Figure::Is(foca)) if foca >= RATIO_MIN => share(swim / foca),
            (Figure::Is(swim), Figure::MoreThan(foca)) => format!("< {}", share(swim / foca)),
            _ => "–".into(),
        }
    }
}

impl Figure {
    pub(crate) fn within(limit: f64, value: Option<f64>) -> Self {
        value.map_or(Self::MoreThan(limit), Self::Is)
    }

    /// Returns the median of values. `None` means that the measurement was aborted at `limit`.
    pub(crate) fn middle(limit: f64, values: impl IntoIterator<Item = Option<f64>>) -> Self {
        let middle = median(values.into_iter().map(|value| value.unwrap_or(f64::INFINITY)).collect());
        Self::within(limit, Some(middle).filter(|value| value.is_finite()))
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Is(value) => f.pad(&digits(value)),
            Self::MoreThan(value) => f.pad(&format!("> {}", digits(value))),
            Self::Skipped => f.pad("–"),
        }
    }
}

/// Formats a value with three significant digits, since measurements are not more precise.
pub(crate) fn digits(value: f64) -> String {
    match value {
        0.0 => "0".into(),
        v if v < 10.0 => format!("{v:.2}"),
        v if v < 100.0 => format!("{v:.1}"),
        v => grouped(v),
    }
}

fn share(value: f64) -> String {
    match value {
        0.0 => "0".into(),
        v if v < 0.01 => format!("{v:.4}"),
        v => format!("{v:.2}"),
    }
}

/// Formats a number with spaces between groups of three digits.
fn grouped(value: f64) -> String {
    let plain = format!("{value:.0}");
    let mut text = String::new();
    for (i, digit) in plain.chars().enumerate() {
        if i > 0 && (plain.len() - i).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// Returns the results of the successful runs, or the first error if all failed.
pub(crate) fn succeeded<T, E: fmt::Display>(runs: &[Result<T, E>]) -> Result<Vec<&T>, String> {
    let values: Vec<&T> = runs.iter().flatten().collect();
    match runs.iter().find_map(|run| run.as_ref().err()) {
        Some(error) if values.is_empty() => Err(error.to_string()),
        _ => Ok(values),
    }
}

/// Returns the median, or the upper one of an even number of values.
pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Returns the median of one figure of each run.
pub(crate) fn median_of<T>(runs: &[T], figure: impl Fn(&T) -> f64) -> f64 {
    median(runs.iter().map(figure).collect())
}

/// Panels side by side, with common axes and legend.
pub(crate) struct Plot<'a> {
    pub(crate) title: &'a str,
    pub(crate) x: Axis<'a>,
    pub(crate) y: Axis<'a>,
    pub(crate) panels: Vec<Panel>,
}

/// A panel with a line for each system.
pub(crate) struct Panel {
    pub(crate) title: String,
    pub(crate) lines: Vec<Line>,
}

pub(crate) struct Line {
    pub(crate) name: &'static str,
    pub(crate) color: RGBColor,
    pub(crate) points: Vec<(f64, f64)>,
}

impl Panel {
    pub(crate) fn of_both(title: String, swim: Vec<(f64, f64)>, foca: Vec<(f64, f64)>) -> Self {
        let lines = [("swim", SWIM, swim), ("foca", FOCA, foca)];
        Self { title, lines: lines.map(|(name, color, points)| Line { name, color, points }).into() }
    }
}

#[derive(Clone)]
pub(crate) struct Axis<'a> {
    pub(crate) title: &'a str,
    pub(crate) scale: Scale,
    /// Labelled values. The first and the last are the ends of the axis.
    pub(crate) marks: Vec<(f64, String)>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Scale {
    Linear,
    Log,
}

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Drawn = Result<(), Box<dyn std::error::Error>>;

const PANEL: (u32, u32) = (330, 300);
const HEAD: u32 = 58;
pub(crate) const SWIM: RGBColor = RGBColor(0x2f, 0x81, 0xf7);
pub(crate) const SWIM_TUNED: RGBColor = RGBColor(0x2d, 0xa4, 0x4e);
pub(crate) const FOCA: RGBColor = RGBColor(0xdb, 0x6d, 0x28);
pub(crate) const SERF: RGBColor = RGBColor(0xa3, 0x71, 0xf7);
const INK: RGBColor = RGBColor(0x1f, 0x23, 0x28);
const GRID: RGBColor = RGBColor(0xd1, 0xd9, 0xe0);

/// Colors for dark pages, on which those of a light page are not visible.
const DARK: &str = r##"<style>
@media (prefers-color-scheme: dark) {
  [fill="#1F2328"] { fill: #d1d7e0 }
  [stroke="#1F2328"] { stroke: #9198a1 }
  [stroke="#D1D9E0"] { stroke: #3d444d }
}
</style>
"##;

impl Plot<'_> {
    /// Returns the plot as SVG.
    pub(crate) fn svg(&self) -> String {
        let mut svg = String::new();
        let width = PANEL.0 * u32::try_from(self.panels.len()).unwrap_or(1);
        let root = SVGBackend::with_string(&mut svg, (width, HEAD + PANEL.1)).into_drawing_area();
        self.draw(&root).expect("writing into a string cannot fail");
        drop(root);
        let body = svg.find('>').map_or(0, |end| end + 2);
        svg.insert_str(body, DARK);
        svg
    }

    fn draw(&self, root: &Area<'_>) -> Drawn {
        let (head, body) = root.split_vertically(HEAD);
        self.draw_head(&head)?;
        for (area, panel) in body.split_evenly((1, self.panels.len())).iter().zip(&self.panels) {
            self.draw_panel(area, panel)?;
        }
        Ok(root.present()?)
    }

    fn draw_head(&self, area: &Area<'_>) -> Drawn {
        let title = ("sans-serif", 17).into_font().color(&INK);
        area.draw(&Text::new(self.title.to_owned(), (14, 10), title))?;
        let (mut at, mut named) = (14, BTreeSet::new());
        let lines = self.panels.iter().flat_map(|panel| &panel.lines);
        for &Line { name, color, .. } in lines.filter(|line| named.insert(line.name)) {
            area.draw(&PathElement::new(vec![(at, 44), (at + 18, 44)], color.stroke_width(3)))?;
            let text = ("sans-serif", 14).into_font().color(&INK);
            area.draw(&Text::new(name, (at + 24, 37), text))?;
            at += 46 + 6 * i32::try_from(name.len())?;
        }
        Ok(())
    }

    fn draw_panel(&self, area: &Area<'_>, panel: &Panel) -> Drawn {
        let small = || ("sans-serif", 12).into_font().color(&INK);
        let mut chart = ChartBuilder::on(area)
            .margin_right(18)
            .margin_top(6)
            .caption(&panel.title, ("sans-serif", 14).into_font().color(&INK))
            .x_label_area_size(42)
            .y_label_area_size(62)
            .build_cartesian_2d(self.x.clone(), self.y.clone())?;
        chart
            .configure_mesh()
            .light_line_style(RGBColor(0, 0, 0).mix(0.0))
            .bold_line_style(GRID)
            .axis_style(INK)
            .label_style(small())
            .x_desc(self.x.title)
            .y_desc(self.y.title)
            .x_label_formatter(&|value| self.x.text_at(*value))
            .y_label_formatter(&|value| self.y.text_at(*value))
            .draw()?;
        for Line { points, color, .. } in panel.lines.iter().rev() {
            chart
                .draw_series(LineSeries::new(points.iter().copied(), color.stroke_width(2)).point_size(0))?;
        }
        Ok(())
    }
}

impl Axis<'_> {
    fn scaled(&self, value: f64) -> f64 {
        match self.scale {
            Scale::Linear => value,
            Scale::Log => value.log10(),
        }
    }

    fn text_at(&self, value: f64) -> String {
        let mark = self.marks.iter().find(|&&(marked, _)| (marked - value).abs() < 1e-9);
        mark.map_or_else(String::new, |(_, text)| text.clone())
    }
}

impl Ranged for Axis<'_> {
    type FormatOption = DefaultFormatting;
    type ValueType = f64;

    fn map(&self, value: &f64, (low, high): (i32, i32)) -> i32 {
        let Range { start, end } = self.range();
        let share = (self.scaled(*value) - self.scaled(start)) / (self.scaled(end) - self.scaled(start));
        let pixels = f64::from(high - low) * share;
        #[allow(clippy::cast_possible_truncation, reason = "pixels")]
        let pixels = pixels.round() as i32;
        low + pixels
    }

    fn key_points<Hint: KeyPointHint>(&self, _: Hint) -> Vec<f64> {
        self.marks.iter().map(|&(value, _)| value).collect()
    }

    fn range(&self) -> Range<f64> {
        let ends = self.marks.first().zip(self.marks.last());
        ends.map_or(0.0..1.0, |(&(start, _), &(end, _))| start..end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_the_figure_of_swim_divided_by_that_of_foca() {
        let row = |swim, foca| Row { what: String::new(), swim, foca }.ratio();
        assert_eq!(row(Figure::Is(1.0), Figure::Is(4.0)), "0.25");
        assert_eq!(row(Figure::Is(1.0), Figure::Is(1_000.0)), "0.0010");
        assert_eq!(row(Figure::Is(0.0), Figure::Is(4.0)), "0");
        assert_eq!(row(Figure::Is(5.0), Figure::MoreThan(200.0)), "< 0.03");
        assert_eq!(row(Figure::Is(1.0), Figure::Is(0.0)), "–");
        assert_eq!(row(Figure::MoreThan(1.0), Figure::Is(1.0)), "–");
    }

    #[test]
    fn a_failed_measurement_has_a_row_with_the_reason() {
        let mut table = Table::new(&["", "a", "b", "c"]);
        table.push_missing("peer", "not built:\nno such file");
        assert_eq!(table.to_string(), "              a  b  c\npeer  not built  –  –\n");
    }

    #[test]
    fn figures_have_three_digits_and_grouped_thousands() {
        let figures = [0.0, 0.123, 12.34, 123.4, 1_234.0, 1_234_567.0].map(digits);
        assert_eq!(figures, ["0", "0.12", "12.3", "123", "1 234", "1 234 567"]);
    }

    #[test]
    fn the_median_of_mostly_aborted_runs_is_more_than_the_limit() {
        assert_eq!(Figure::middle(9.0, [Some(1.0), None, None]).to_string(), "> 9.00");
        assert_eq!(Figure::middle(9.0, [Some(1.0), Some(2.0), None]).to_string(), "2.00");
    }

    #[test]
    fn a_logarithmic_axis_has_equal_distances_for_equal_factors() {
        let marks = [1.0, 10.0, 100.0].map(|value| (value, value.to_string()));
        let axis = |scale| Axis { title: "", scale, marks: marks.clone().into() };
        assert_eq!([1.0, 10.0, 100.0].map(|value| axis(Scale::Log).map(&value, (0, 200))), [0, 100, 200]);
        assert_eq!([1.0, 10.0, 100.0].map(|value| axis(Scale::Linear).map(&value, (0, 99))), [0, 9, 99]);
        assert_eq!(axis(Scale::Log).text_at(10.0), "10");
    }

    #[test]
    fn a_plot_has_other_colors_on_a_dark_page() {
        let axis =
            || Axis { title: "x", scale: Scale::Linear, marks: vec![(0.0, "0".into()), (1.0, "1".into())] };
        let line = vec![(0.0, 0.0), (1.0, 1.0)];
        let panels = vec![Panel::of_both("a".into(), line.clone(), line)];
        let svg = Plot { title: "t", x: axis(), y: axis(), panels }.svg();
        for colored in ["fill=\"#1F2328\"", "stroke=\"#1F2328\"", "stroke=\"#D1D9E0\""] {
            assert!(svg.matches(colored).count() > 1, "the plot does not use {colored}");
        }
    }
}
