//! The dashboard's panels. Each module holds one panel's state, key handling and drawing.

pub mod charts;
pub mod clients;
pub mod columns;
pub mod comparison;
pub mod data;
pub mod diagnosis;
pub mod diagram;
pub mod dialog;
pub mod drills;
pub mod entry;
pub mod events;
pub mod figures;
pub mod forecasts;
pub mod groups;
pub mod header;
pub mod health;
pub mod help;
pub mod hints;
pub mod inspector;
pub mod journal;
pub mod links;
pub mod log;
pub mod members;
pub mod menu;
pub mod messages;
pub mod nodes;
pub mod notice;
pub mod page;
pub mod partition;
pub mod presentation;
pub mod problem;
pub mod prompt;
pub mod safety;
pub mod search;
pub mod side;
pub mod tabs;
pub mod timeline;
pub mod tour;

use self::charts::ChartsPanel;
use self::comparison::BranchComparison;
use self::diagnosis::DiagnosisPanel;
use self::diagram::DiagramPanel;
use self::events::EventsPanel;
use self::log::LogPanel;
use self::nodes::NodesPanel;
use self::prompt::PromptHistory;
use self::timeline::TimelinePanel;
use crate::raft::NodeId;
use crate::tui::pane_needs::HeldNeeds;

/// The state that panels keep even while they are closed or hidden.
#[derive(Clone, Debug)]
pub struct Panels {
    pub nodes: NodesPanel,
    pub log: LogPanel,
    pub charts: ChartsPanel,
    pub needs: HeldNeeds,
    pub events: EventsPanel,
    pub diagram: DiagramPanel,
    pub timeline: TimelinePanel,
    pub prompt: PromptHistory,
    pub diagnosis: DiagnosisPanel,
    pub own_drills: drills::OwnDrills,
    /// The result of the last `compare` command.
    pub comparison: BranchComparison,
}

impl Panels {
    pub(crate) fn new(selected: NodeId) -> Self {
        Self {
            nodes: NodesPanel::new(selected),
            log: LogPanel::default(),
            charts: ChartsPanel::default(),
            needs: HeldNeeds::default(),
            events: EventsPanel::default(),
            diagram: DiagramPanel::default(),
            timeline: TimelinePanel::default(),
            prompt: PromptHistory::default(),
            diagnosis: DiagnosisPanel::default(),
            own_drills: drills::OwnDrills::default(),
            comparison: BranchComparison::default(),
        }
    }
}
