//! Color distance, contrast, and conversion between color depths.

use ratatui::style::Color;

/// Returns the components of an RGB color, or `None` for a palette color.
pub(crate) const fn rgb(color: Color) -> Option<(u8, u8, u8)> {
    match color {
        Color::Rgb(r, g, b) => Some((r, g, b)),
        _ => None,
    }
}

/// Converts an sRGB channel to linear intensity between 0 and 1.
pub(crate) fn linear(channel: u8) -> f64 {
    let value = f64::from(channel) / 255.0;
    if value <= 0.040_45 { value / 12.92 } else { ((value + 0.055) / 1.055).powf(2.4) }
}

fn luminance((r, g, b): (u8, u8, u8)) -> f64 {
    0.2126 * linear(r) + 0.7152 * linear(g) + 0.0722 * linear(b)
}

/// Contrast of two colors as WCAG 2 computes it: 1 to 21.
pub(crate) fn contrast(one: (u8, u8, u8), other: (u8, u8, u8)) -> f64 {
    let (one, other) = (luminance(one), luminance(other));
    (one.max(other) + 0.05) / (one.min(other) + 0.05)
}

/// Returns the background `ground` with a fifth of `color` mixed in.
pub(crate) fn tint(color: (u8, u8, u8), ground: (u8, u8, u8)) -> Color {
    let mix = |color: u8, ground: u8| ((u16::from(color) + 4 * u16::from(ground)) / 5) as u8;
    Color::Rgb(mix(color.0, ground.0), mix(color.1, ground.1), mix(color.2, ground.2))
}

/// Converts an sRGB color to the `OKLab` color space.
fn oklab((r, g, b): (u8, u8, u8)) -> [f64; 3] {
    let [red, green, blue] = [r, g, b].map(linear);
    let long = (0.412_221_470_8 * red + 0.536_332_536_3 * green + 0.051_445_992_9 * blue).cbrt();
    let middle = (0.211_903_498_2 * red + 0.680_699_545_1 * green + 0.107_396_956_6 * blue).cbrt();
    let short = (0.088_302_461_9 * red + 0.281_718_837_6 * green + 0.629_978_700_5 * blue).cbrt();
    [
        0.210_454_255_3 * long + 0.793_617_785_0 * middle - 0.004_072_046_8 * short,
        1.977_998_495_1 * long - 2.428_592_205_0 * middle + 0.450_593_709_9 * short,
        0.025_904_037_1 * long + 0.782_771_766_2 * middle - 0.808_675_766_0 * short,
    ]
}

/// Returns the perceptual distance between two colors, from 0 for equal colors to 1 for black and
/// white.
pub(crate) fn difference(one: (u8, u8, u8), other: (u8, u8, u8)) -> f64 {
    distance(one, other).sqrt()
}

fn distance(one: (u8, u8, u8), other: (u8, u8, u8)) -> f64 {
    oklab(one).iter().zip(oklab(other)).map(|(a, b)| (a - b).powi(2)).sum()
}

/// Returns the color of the 256-color table that looks nearest.
pub(crate) fn nearest_indexed(color: Color) -> Color {
    let Some(wanted) = rgb(color) else { return color };
    let nearest =
        (16..=255u8).min_by(|one, other| distance(wanted, indexed(*one)).total_cmp(&distance(wanted, indexed(*other))));
    nearest.map_or(color, Color::Indexed)
}

fn indexed(number: u8) -> (u8, u8, u8) {
    if number >= 232 {
        let grey = 8 + 10 * (number - 232);
        return (grey, grey, grey);
    }
    let cube = number.saturating_sub(16);
    let step = |level: u8| if level == 0 { 0 } else { 55 + 40 * level };
    (step(cube / 36), step(cube / 6 % 6), step(cube % 6))
}

/// The 16 colors as most terminals show them.
const SIXTEEN: [(Color, (u8, u8, u8)); 16] = [
    (Color::Black, (0, 0, 0)),
    (Color::Red, (205, 49, 49)),
    (Color::Green, (13, 188, 121)),
    (Color::Yellow, (229, 229, 16)),
    (Color::Blue, (36, 114, 200)),
    (Color::Magenta, (188, 63, 188)),
    (Color::Cyan, (17, 168, 205)),
    (Color::Gray, (229, 229, 229)),
    (Color::DarkGray, (102, 102, 102)),
    (Color::LightRed, (241, 76, 76)),
    (Color::LightGreen, (35, 209, 139)),
    (Color::LightYellow, (245, 245, 67)),
    (Color::LightBlue, (59, 142, 234)),
    (Color::LightMagenta, (214, 112, 214)),
    (Color::LightCyan, (41, 184, 219)),
    (Color::White, (255, 255, 255)),
];

/// Returns the nearest of the 16 ANSI colors. This is a fallback for themes that specify none.
pub(crate) fn nearest_sixteen(color: Color) -> Color {
    let Some(wanted) = rgb(color) else { return color };
    let far = |entry: &&(Color, (u8, u8, u8))| distance(wanted, entry.1);
    SIXTEEN.iter().min_by(|one, other| far(one).total_cmp(&far(other))).map_or(color, |entry| entry.0)
}

/// Returns the index of one of the 16 ANSI colors, or `None` for any other color.
pub(crate) fn ansi_number(color: Color) -> Option<u8> {
    SIXTEEN.iter().position(|(one, _)| *one == color).and_then(|place| u8::try_from(place).ok())
}

/// Returns the RGB value that most terminals show for `color`, or `None` for the default color.
pub(crate) fn usual_rgb(color: Color) -> Option<(u8, u8, u8)> {
    match color {
        Color::Rgb(r, g, b) => Some((r, g, b)),
        Color::Indexed(number) if number >= 16 => Some(indexed(number)),
        Color::Indexed(number) => Some(SIXTEEN[usize::from(number)].1),
        named => SIXTEEN.iter().find(|(one, _)| *one == named).map(|(_, rgb)| *rgb),
    }
}
