//! Large multi-row letters for presentations. Characters that the font lacks are omitted.

/// The five bitmap rows of each character, from top to bottom.
const FONT: [(char, [&str; 5]); 23] = [
    ('0', ["###", "# #", "# #", "# #", "###"]),
    ('1', [" # ", "## ", " # ", " # ", "###"]),
    ('2', ["###", "  #", "###", "#  ", "###"]),
    ('3', ["###", "  #", "###", "  #", "###"]),
    ('4', ["# #", "# #", "###", "  #", "  #"]),
    ('5', ["###", "#  ", "## ", "  #", "## "]),
    ('6', ["###", "#  ", "###", "# #", "###"]),
    ('7', ["###", "  #", "  #", " # ", " # "]),
    ('8', ["###", "# #", "###", "# #", "###"]),
    ('9', ["###", "# #", "###", "  #", "###"]),
    ('A', [" # ", "# #", "###", "# #", "# #"]),
    ('D', ["## ", "# #", "# #", "# #", "## "]),
    ('E', ["###", "#  ", "## ", "#  ", "###"]),
    ('L', ["#  ", "#  ", "#  ", "#  ", "###"]),
    ('M', ["#   #", "## ##", "# # #", "#   #", "#   #"]),
    ('N', ["#  #", "## #", "# ##", "#  #", "#  #"]),
    ('O', ["###", "# #", "# #", "# #", "###"]),
    ('P', ["###", "# #", "###", "#  ", "#  "]),
    ('R', ["## ", "# #", "## ", "# #", "# #"]),
    ('S', [" ###", "#   ", " ## ", "   #", "### "]),
    ('n', ["   ", "   ", "## ", "# #", "# #"]),
    ('T', ["###", " # ", " # ", " # ", " # "]),
    (' ', [" ", " ", " ", " ", " "]),
];

/// How one pixel of a large letter is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PixelSize {
    /// Half a cell per pixel, for letters three rows high.
    Half,
    /// Two cells per pixel, for letters five rows high.
    Double,
    /// One ASCII character per pixel, for letters five rows high.
    Ascii,
}

impl PixelSize {
    /// Returns the smallest pixel size available, which depends on whether output is limited to
    /// ASCII.
    pub(crate) const fn of(ascii: bool) -> Self {
        if ascii { Self::Ascii } else { Self::Half }
    }

    /// Returns the height of a letter in rows.
    pub(crate) const fn rows(self) -> u16 {
        match self {
            Self::Half => 3,
            Self::Double | Self::Ascii => 5,
        }
    }
}

/// Renders `text` as rows, from top to bottom. Letters are capitalized, except the `n` of node
/// names.
pub(crate) fn rows(text: &str, pixel_size: PixelSize) -> Vec<String> {
    let letters = text
        .chars()
        .filter_map(|c| FONT.iter().find(|(known, _)| *known == if c == 'n' { c } else { c.to_ascii_uppercase() }));
    let letters: Vec<_> = letters.map(|(_, rows)| rows).collect();
    // Rows below the bitmap are blank.
    let row = |at: usize| -> String {
        let of = |rows: &&[&str; 5]| {
            format!("{} ", rows.get(at).map_or_else(|| " ".repeat(rows[0].len()), ToString::to_string))
        };
        letters.iter().map(of).collect()
    };
    match pixel_size {
        PixelSize::Ascii => (0..5).map(row).collect(),
        PixelSize::Double => {
            let wide = |c: char| if c == '#' { "██" } else { "  " };
            (0..5).map(|at| row(at).chars().map(wide).collect()).collect()
        }
        PixelSize::Half => {
            let join = |(upper, lower): (char, char)| match (upper, lower) {
                ('#', '#') => '█',
                ('#', _) => '▀',
                (_, '#') => '▄',
                _ => ' ',
            };
            (0..3).map(|at| row(2 * at).chars().zip(row(2 * at + 1).chars()).map(join).collect()).collect()
        }
    }
}
