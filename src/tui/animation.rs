//! Plays scenes without a terminal, and saves the screens as one animated SVG image.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::capture::{svg_elements, svg_start};
use super::effect::Effect;
use super::event::{Key, KeyCode, UiEvent};
use super::panels::presentation::{Presentation, active_show};
use super::state::State;
use super::theme::Theme;
use super::update::update;
use super::view;
use crate::drill::scene::Scene;
use crate::session::Session;
use crate::util::time::{RealTime, Span};

const SCREEN: Rect = Rect { x: 0, y: 0, width: 104, height: 35 };
/// The number of rows at the bottom that hold notices and key hints. The image leaves them out.
const KEY_ROWS: u16 = 2;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const FRAME_INTERVAL: Duration = Duration::from_millis(100);
/// How long a scene's finished step stays on screen, so that the viewer can read it.
const READING_TIME: Duration = Duration::from_secs(3);
const STEP_TIMEOUT: Duration = Duration::from_mins(3);

/// The SVG elements of one screen: backgrounds and texts.
pub(super) type Frame = [Vec<String>; 2];

/// Plays the scenes on a session, and returns them as an animated SVG image. If a step of a scene
/// does not finish, the error says why.
pub(crate) async fn record(session: Session, scenes: Vec<Scene>, theme: &Theme) -> Result<String, String> {
    let mut state = State::new(session.latest(), session.capabilities);
    let views = session.view.clone();
    let mut channels = session.into_channels();
    state.presentation = Presentation::begin(scenes);
    state.layout.show_diagram(true);
    update(&mut state, UiEvent::Resize { width: SCREEN.width, height: SCREEN.height });
    let image = Rect { height: SCREEN.height - KEY_ROWS, ..SCREEN };
    let mut frames = Vec::new();
    let mut began = RealTime::ZERO;
    let mut ready_for = Duration::ZERO;
    while let Some(show) = active_show(&state) {
        let now = state.clock.now() + POLL_INTERVAL;
        let is_late = now > began + STEP_TIMEOUT;
        if let Some(reason) = show.error.clone().or_else(|| is_late.then(|| show.wait_reason(&state.view))) {
            return Err(reason);
        }
        // Start recording frames when the first step of the presentation is done. An image viewer
        // without animation shows only the first frame, so that frame should show a working
        // cluster.
        if now.as_micros().is_multiple_of(FRAME_INTERVAL.micros()) && (show.is_ready() || !frames.is_empty()) {
            let mut buffer = Buffer::empty(SCREEN);
            view::draw(&state, theme, SCREEN, &mut buffer);
            buffer.resize(image);
            frames.push(svg_elements(&buffer));
        }
        let mut events = vec![UiEvent::Tick { now }];
        ready_for = if show.is_ready() { ready_for + POLL_INTERVAL } else { Duration::ZERO };
        if ready_for > READING_TIME && show.is_over() {
            break;
        } else if ready_for > READING_TIME || show.is_asking() {
            events.push(UiEvent::Key(Key::plain(KeyCode::PageDown)));
            began = now;
            ready_for = Duration::ZERO;
        }
        events.extend(std::iter::from_fn(|| channels.observations.try_recv().ok()).map(UiEvent::Observed));
        events.push(UiEvent::View(views.borrow().clone()));
        for effect in events.into_iter().flat_map(|event| update(&mut state, event)) {
            if let Effect::Send(request) = effect {
                channels.requests.try_send(request).map_err(|_| "the cluster has stopped")?;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(to_svg(image, &frames))
}

pub(super) fn to_svg(image: Rect, frames: &[Frame]) -> String {
    format!("{}{}{}</svg>\n", svg_start(image), layer(frames, 0), layer(frames, 1))
}

/// Renders one SVG layer. Each distinct element is written once, in a group that is visible only
/// during the frames that contain the element.
fn layer(frames: &[Frame], layer: usize) -> String {
    let mut visibility: BTreeMap<&str, Vec<bool>> = BTreeMap::new();
    for (at, frame) in frames.iter().enumerate() {
        for element in &frame[layer] {
            visibility.entry(element).or_insert_with(|| vec![false; frames.len()])[at] = true;
        }
    }
    let mut groups: BTreeMap<Vec<bool>, String> = BTreeMap::new();
    for (element, is_visible) in visibility {
        groups.entry(is_visible).or_default().push_str(element);
    }
    let mut out = String::new();
    for (is_visible, elements) in groups {
        let changes = (0..frames.len()).filter(|at| *at == 0 || is_visible[*at] != is_visible[at - 1]);
        let keyframe = |at: usize| {
            (format!("{:.4}", at as f64 / frames.len() as f64), if is_visible[at] { "inline" } else { "none" })
        };
        let (times, values): (Vec<_>, Vec<_>) = changes.map(keyframe).unzip();
        // Writing to a string cannot fail.
        let _ = writeln!(
            out,
            "<g display=\"{}\"><animate attributeName=\"display\" calcMode=\"discrete\" repeatCount=\"indefinite\" \
             dur=\"{}ms\" keyTimes=\"{}\" values=\"{}\"/>\n{elements}</g>",
            values[0],
            (FRAME_INTERVAL * frames.len() as u32).as_millis(),
            times.join(";"),
            values.join(";"),
        );
    }
    out
}
