//! No threads, no disk, no clock.

mod drill_advice;
mod drill_files;
mod drill_history;
mod drill_verdicts;
mod scene_files;
mod tidy;
mod tui_attached;
mod tui_demo;
mod tui_drills;
mod tui_first_screen;
mod tui_forecasts;
mod tui_input;
mod tui_keys;
mod tui_members;
mod tui_menus;
mod tui_mouse;
mod tui_order;
mod tui_pages;
mod tui_picture;
mod tui_preview;
mod tui_sizes;
mod tui_stage;
mod tui_theme;
mod tui_timeline;
mod tui_update;
mod tui_view;
