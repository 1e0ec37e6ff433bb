//! Scenes on the screen: the show, and whether it is seen.
//!
//! Not here: the show itself (`drill/scene/show.rs`), its keys (`update/stage.rs`), how it is drawn (`view/stage.rs`).

use std::sync::Arc;

use crate::drill::scene::{Scene, Show};

/// The stage of a console that was started to present.
#[derive(Clone, Debug)]
pub struct Presentation {
    pub show: Show,
    /// The scenes are on the screen, and go on. Otherwise the whole dashboard is there, and they wait.
    pub is_active: bool,
    /// The speaker has selected a node.
    pub shows_selection: bool,
    /// What the speaker was told last.
    pub notes: String,
}

impl Presentation {
    /// The first of these scenes; `None` where there is none.
    #[must_use]
    pub fn begin(scenes: Vec<Scene>) -> Option<Self> {
        let show = (!scenes.is_empty()).then(|| Show::begin(Arc::new(scenes)))?;
        Some(Self { show, is_active: true, shows_selection: false, notes: String::new() })
    }
}
