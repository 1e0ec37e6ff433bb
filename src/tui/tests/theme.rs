//! Tests of theme parsing, inheritance, color depths and readability.

use ratatui::style::{Color, Modifier};

use crate::tui::capture;
use crate::tui::theme::color::{self, contrast, difference, rgb};
use crate::tui::theme::file::ThemeFile;
use crate::tui::theme::lint::{STATUS_SLOTS, lint};
use crate::tui::theme::{BUILT_IN, Depth, Slot, Theme, preview};

fn parse_error(text: &str) -> String {
    ThemeFile::parse("themes/x.toml", text).err().map_or_else(String::new, |error| error.to_string())
}

#[test]
fn built_in_themes_load_without_warnings_at_every_depth() {
    for (name, _) in BUILT_IN {
        for depth in [Depth::True, Depth::Indexed, Depth::Sixteen, Depth::Mono] {
            let theme = Theme::load(name, &[], depth).unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(theme.name, *name);
            assert_eq!(theme.warnings, Vec::<String>::new(), "{name} at {depth:?}");
        }
    }
}

#[test]
fn base_themes_define_16_color_fallbacks() {
    for (name, text) in BUILT_IN {
        let file = ThemeFile::parse(name, text).unwrap_or_else(|error| panic!("{error}"));
        if file.inherits.is_some() {
            continue;
        }
        for slot in Slot::ALL.iter().map(|slot| slot.name()) {
            if ["role.", "node.", "status."].iter().any(|group| slot.starts_with(group)) {
                assert!(
                    file.slot(slot).is_some_and(|style| style.has_ansi),
                    "{name} says nothing of {slot} in 16 colours"
                );
            }
        }
    }
}

#[test]
fn built_in_themes_pass_lint() {
    assert!(BUILT_IN.len() >= 20);
    for (name, _) in BUILT_IN {
        assert_eq!(lint(&Theme::built_in(name, Depth::True)), Vec::<String>::new(), "{name}");
    }
}

#[test]
fn lint_reports_low_contrast_and_similar_colors() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    let text = "[meta]\ninherits = \"dark\"\n[palette]\nbg = \"#101418\"\nmuted = \"#303030\"\nleader = \"#D5EC23\"\nbad = \"#D5EC23\"\n";
    std::fs::write(dir.path().join("mine.toml"), text).expect("a theme is written");
    let found = lint(&Theme::load("mine", &[dir.path()], Depth::True).expect("the theme should load"));
    assert!(found.iter().any(|what| what.starts_with("ui.muted on ui.bg has a contrast of 1.")), "{found:?}");
    assert!(found.contains(&String::from("role.leader and node.down look alike")), "{found:?}");
}

#[test]
fn contrast_matches_wcag_values() {
    assert!((contrast((0, 0, 0), (255, 255, 255)) - 21.0).abs() < 1e-9);
    assert!((contrast((119, 119, 119), (255, 255, 255)) - 4.478).abs() < 1e-2);
}

#[test]
fn styles_use_only_colors_of_requested_depth() {
    for (name, _) in BUILT_IN {
        for depth in [Depth::True, Depth::Indexed, Depth::Sixteen, Depth::Mono] {
            let theme = Theme::built_in(name, depth);
            for slot in Slot::ALL.iter().copied() {
                let style = theme.style(slot);
                for color in [style.fg, style.bg].into_iter().flatten() {
                    let fits = match depth {
                        Depth::True => true,
                        Depth::Indexed => !matches!(color, Color::Rgb(..)),
                        Depth::Sixteen => !matches!(color, Color::Rgb(..) | Color::Indexed(_)),
                        Depth::Mono => color == Color::Reset,
                    };
                    assert!(fits, "{name} {} at {depth:?}: {color:?}", slot.name());
                }
                assert!(!style.add_modifier.intersects(Modifier::SLOW_BLINK | Modifier::RAPID_BLINK), "nothing blinks");
            }
        }
    }
}

#[test]
fn no_color_env_var_forces_monochrome() {
    let with = |pairs: &[(&str, &str)]| {
        let pairs: Vec<(String, String)> = pairs.iter().map(|(a, b)| ((*a).into(), (*b).into())).collect();
        Depth::detect(move |name| pairs.iter().find(|(key, _)| key == name).map(|(_, value)| value.clone()))
    };
    assert_eq!(with(&[("NO_COLOR", "1"), ("COLORTERM", "truecolor"), ("TERM", "xterm")]), Depth::Mono);
    assert_eq!(with(&[("NO_COLOR", ""), ("COLORTERM", "truecolor"), ("TERM", "xterm")]), Depth::True, "empty is unset");
    assert_eq!(with(&[("TERM", "xterm-256color")]), Depth::Indexed);
    assert_eq!(with(&[("TERM", "linux")]), Depth::Sixteen);
    assert_eq!(with(&[("TERM", "dumb")]), Depth::Mono);
}

#[test]
fn theme_search_path_starts_with_user_config_directory() {
    use crate::tui::theme::default_dirs;
    let none = default_dirs(|_| None);
    assert_eq!(none, [std::path::PathBuf::from("themes")]);
    let home = default_dirs(|name| (name == "HOME").then(|| String::from("/home/ann")));
    assert_eq!(home[0], std::path::PathBuf::from("/home/ann/.config/raft-tui/themes"));
}

#[test]
fn parse_errors_include_location_and_suggestion() {
    let bleu = "[slots]\n\"role.leader\" = { fg = \"bleu\" }\n";
    assert_eq!(parse_error(bleu), "themes/x.toml:2:24 unknown color \"bleu\", did you mean \"blue\"");
    let modifier = "[slots]\n\"ui.fg\" = { mod = [\"bald\"] }";
    assert_eq!(parse_error(modifier), "themes/x.toml:2:20 unknown modifier \"bald\", did you mean \"bold\"");
    assert_eq!(parse_error("[slotz]\n"), "themes/x.toml:1:2 unknown table [slotz], did you mean \"slots\"");
    assert!(parse_error("[slots]\n\"ui.fg\" = { fg = \"#12345\" }").contains("2:18 \"#12345\" is not a valid color"));
    assert!(parse_error("[slots\n").starts_with("themes/x.toml:1:"));
    assert!(parse_error("[meta]\nversion = 2\n").contains("only theme version 1"));
    assert!(parse_error("[meta]\nversion = \"1\"\n").ends_with("write version = 1"));
    assert!(parse_error("[meta]\nname =\u{a0}\"x\"\n").contains("no-break space"));
    let file = ThemeFile::parse("x", "[slots]\n\"role.leadr\" = \"red\"\n").unwrap_or_default();
    assert_eq!(file.warnings, ["x:2:1 unknown slot \"role.leadr\", did you mean \"role.leader\""]);
}

#[test]
fn unset_theme_slot_falls_back_to_prefix_then_parent_theme_then_text() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).expect("a theme is written");
    write(
        "mine.toml",
        "[meta]\nname = \"mine\"\ninherits = \"dark\"\n[slots]\nrole = \"#010203\"\n\"role.leader\" = \"#040506\"\n",
    );
    let theme = Theme::load("mine", &[dir.path()], Depth::True).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(theme.style(Slot::Leader).fg, Some(Color::Rgb(4, 5, 6)));
    assert_eq!(theme.style(Slot::Follower).fg, Some(Color::Rgb(1, 2, 3)), "by prefix, before the parent");
    assert_eq!(theme.style(Slot::Ok).fg, Theme::built_in("dark", Depth::True).style(Slot::Ok).fg, "by the parent");
    write("few.toml", "[slots]\n\"ui.fg\" = \"#070809\"\n");
    let theme = Theme::load("few", &[dir.path()], Depth::True).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(theme.style(Slot::Candidate).fg, Some(Color::Rgb(7, 8, 9)), "by the text");
    write("a.toml", "[meta]\ninherits = \"b\"\n");
    write("b.toml", "[meta]\ninherits = \"a\"\n");
    let circle = Theme::load("a", &[dir.path()], Depth::True).err().map_or_else(String::new, |error| error.to_string());
    assert!(circle.contains("inheritance cycle"), "{circle}");
    write("blue.toml", "[meta]\ninherits = \"dark\"\n[palette]\nleader = \"#0A0B0C\"\n");
    let blue = |depth| Theme::load("blue", &[dir.path()], depth).expect("the theme should load").style(Slot::Leader).fg;
    assert_eq!(blue(Depth::True), Some(Color::Rgb(10, 11, 12)), "by the palette");
    assert_eq!(blue(Depth::Indexed), Some(Color::Indexed(232)), "the parent's colour of 256 does not fit any more");
    let missing = Theme::load("drak", &[], Depth::True).err().map_or_else(String::new, |error| error.to_string());
    assert!(missing.contains("did you mean \"dark\""), "{missing}");
}

#[test]
fn status_colors_have_distinct_ansi_hues() {
    for (name, _) in BUILT_IN {
        let theme = Theme::built_in(name, Depth::Sixteen);
        let hue = |style: ratatui::style::Style| format!("{:?}", style.fg).replace("Light", "");
        let plain = [Slot::Info, Slot::Key].into_iter().chain((0..6).map(Slot::group)).map(|slot| theme.style(slot));
        let mut taken: Vec<_> = plain.map(hue).collect();
        for slot in STATUS_SLOTS {
            assert!(!taken.contains(&hue(theme.style(slot))), "{name}: {}", slot.name());
            taken.push(hue(theme.style(slot)));
        }
    }
}

#[test]
fn monochrome_reverses_down_nodes_but_not_roles() {
    for (name, _) in BUILT_IN {
        let theme = Theme::built_in(name, Depth::Mono);
        let is_reversed = |slot| theme.style(slot).add_modifier.contains(Modifier::REVERSED);
        assert!(is_reversed(Slot::Down), "{name}");
        assert!(![Slot::Leader, Slot::Candidate, Slot::Paused, Slot::Selection].into_iter().any(is_reversed), "{name}");
    }
}

/// Matrices that simulate protanopia, deuteranopia and tritanopia in linear RGB (Machado, Oliveira
/// and Fernandes 2009, severity 1).
const COLOR_BLINDNESS: [[[f64; 3]; 3]; 3] = [
    [[0.1523, 1.0526, -0.2049], [0.1145, 0.7863, 0.0992], [-0.0039, -0.0481, 1.0520]],
    [[0.3673, 0.8606, -0.2280], [0.2801, 0.6725, 0.0474], [-0.0118, 0.0429, 0.9689]],
    [[1.2555, -0.0767, -0.1788], [-0.0784, 0.9308, 0.1476], [0.0047, 0.6914, 0.3039]],
];

fn simulate(blindness: [[f64; 3]; 3], color: (u8, u8, u8)) -> (u8, u8, u8) {
    let linear = <[u8; 3]>::from(color).map(color::linear);
    let channel = |row: [f64; 3]| {
        let light: f64 = row.iter().zip(linear).map(|(weight, light)| weight * light).sum();
        let value = if light <= 0.003_130_8 { light * 12.92 } else { 1.055 * light.powf(1.0 / 2.4) - 0.055 };
        (value * 255.0).round() as u8
    };
    blindness.map(channel).into()
}

#[test]
fn color_blind_themes_keep_status_colors_distinct() {
    for (name, min) in [("cvd-dark", 0.12), ("cvd-light", 0.12), ("okabe-ito", 0.07), ("dark", 0.07)] {
        let theme = Theme::built_in(name, Depth::True);
        for blindness in COLOR_BLINDNESS {
            let seen = STATUS_SLOTS.map(|slot| {
                simulate(blindness, theme.style(slot).fg.and_then(rgb).expect("the slot should have an RGB color"))
            });
            for (at, one) in seen.iter().enumerate() {
                let nearest = seen[at + 1..].iter().map(|other| difference(*one, *other)).fold(1.0, f64::min);
                assert!(nearest >= min, "{name}: {} is {nearest:.3} from another colour", STATUS_SLOTS[at].name());
            }
        }
    }
}

#[test]
fn theme_preview_lists_every_style_slot() {
    let sheet = preview::preview(&Theme::built_in("nord", Depth::True));
    let text = capture::text(&sheet);
    assert!(Slot::ALL.iter().all(|slot| text.split_whitespace().any(|word| word == slot.name())), "{text}");
}
