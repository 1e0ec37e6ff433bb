//! Presentation mode, which shows scenes with large text and the cluster diagram.
//!
//! Scenes advance only while they are on screen. The layout stays fixed between steps.

use std::sync::Arc;

use crate::drill::scene::{Scene, Show};

/// The state of a presentation.
#[derive(Clone, Debug)]
pub struct Presentation {
    pub show: Show,
    /// Whether the scenes are displayed. They pause while the full dashboard is shown.
    pub is_active: bool,
    /// The speaker has selected a node.
    pub shows_selection: bool,
    /// The speaker's notes that were last written.
    pub notes: String,
}

impl Presentation {
    /// Starts at the first scene. Returns `None` if there are no scenes.
    #[must_use]
    pub fn begin(scenes: Vec<Scene>) -> Option<Self> {
        let show = (!scenes.is_empty()).then(|| Show::begin(Arc::new(scenes)))?;
        Some(Self { show, is_active: true, shows_selection: false, notes: String::new() })
    }
}
