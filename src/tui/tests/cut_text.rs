//! Text that does not fit ends with an ellipsis.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::support::screen::{Screen, buffer_text};
use crate::support::views;
use crate::tui::event::UiEvent;
use crate::tui::widgets::text::{fit_spans, span, spans_width, wrap_to_rows};
use crate::tui::widgets::writer::LineWriter;

/// Asserts that `shown` is all of `whole`, or its beginning and an ellipsis.
fn assert_whole_or_marked(shown: &str, whole: &str) {
    let is_marked = shown.trim_end().strip_suffix('…').is_some_and(|kept| whole.starts_with(kept.trim_end()));
    assert!(is_marked || shown.trim_end() == whole.trim_end(), "`{whole}` is shown as `{shown}`");
}

#[test]
fn line_of_several_spans_is_marked_wherever_it_is_cut() {
    let state = Screen::new(80, 24, views::healthy(3)).state;
    for parts in [["city = ", "Oslo", ""], ["n1 leads the cluster", "  ", "term 4"], ["東京", "大阪", " x"]] {
        let spans = parts.map(|part| span(part, Style::new()));
        for columns in 1..=spans_width(&spans) {
            let fitted = fit_spans(spans.to_vec(), columns, state.glyphs());
            assert!(spans_width(&fitted) <= columns);
            assert_whole_or_marked(&fitted.iter().map(|part| &*part.content).collect::<String>(), &parts.concat());

            let area = Rect::new(0, 0, columns, 1);
            let mut buffer = Buffer::empty(area);
            LineWriter::new(&mut buffer, area, 0, &state).spans(&spans);
            assert_whole_or_marked(&buffer_text(&buffer), &parts.concat());
        }
    }
}

#[test]
fn paragraph_with_too_few_rows_is_marked() {
    let state = Screen::new(80, 24, views::healthy(3)).state;
    let text = "The leader adds each write to its log and sends it to the others.";
    for columns in 10..70 {
        for rows in 1..4 {
            let lines = wrap_to_rows(text, columns, rows, state.glyphs());
            assert!(lines.len() <= rows);
            assert_whole_or_marked(&lines.join(" "), text);
        }
    }
}

#[test]
fn long_event_in_a_single_row_is_marked() {
    let mut screen = Screen::new(80, 24, views::healthy(5)).with_sample_events();
    let text = "n3 returns with term 4 and deposes n2, although n2 still reaches a majority; pre-vote prevents this";
    for event in &mut screen.state.events.lines {
        event.text = text.to_owned();
        event.milestone = Some(text.to_owned());
        event.count = 1;
    }
    screen.state.layout.show_diagram(true);
    for width in 80..100 {
        screen.event(UiEvent::Resize { width, height: 24 });
        let shown = screen.text();
        let row = shown.lines().nth(screen.state.areas().events.y.into()).unwrap();
        let (_, event) = row.trim_start().split_once(' ').unwrap();
        assert_whole_or_marked(event.trim_start(), text);
    }
}

#[test]
fn typed_line_is_marked_at_the_end_that_is_out_of_view() {
    for value in ["x", "東"] {
        let mut screen = Screen::new(80, 24, views::healthy(5));
        screen.keys(&format!("sSET city {}", value.repeat(90)));
        assert!(screen.shows(&["submit> …"]), "{}", screen.text());
        let text = screen.keys("<home>").text();
        assert!(text.trim_end().ends_with('…') && !text.contains("submit> …"), "{text}");
    }
}
