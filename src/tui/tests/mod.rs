//! Tests of the dashboard. Run them with `INSTA_UPDATE=always` to update the snapshots.

mod attached;
mod charts;
mod cut_text;
mod demo;
mod diagram;
mod drills;
mod first_screen;
mod forecasts;
mod input;
mod keys;
mod lecture;
mod members;
mod menus;
mod mouse;
mod on_call;
mod order;
mod pages;
mod past;
mod presentation;
mod preview;
mod sizes;
mod theme;
mod timeline;
mod update;
mod view;
mod walk;

/// Compares a rendered screen with its file in `tests/snapshots`.
fn snapshot(name: &str, rendered: &str) {
    let mut settings = insta::Settings::clone_current();
    settings.set_snapshot_path("../../../tests/snapshots");
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.bind(|| insta::assert_snapshot!(name, rendered));
}
