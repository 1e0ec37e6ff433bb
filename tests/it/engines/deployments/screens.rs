//! Draws the dashboard for the view and the groups on which a diagnosis was based.

use raft_tui::model::ClusterView;
use raft_tui::session::Session;
use raft_tui::session::groups::SurveyResult;

use crate::support::screen::Screen;

/// Returns the first screen at 80x24 and at 120x40.
pub fn draw(session: &Session, view: &ClusterView, groups: Option<&SurveyResult>) -> Vec<String> {
    let draw = |(width, height)| {
        let mut screen = Screen::with(width, height, view.clone(), session.capabilities);
        if let Some(groups) = groups {
            screen.state.session.set_groups(groups.clone());
        }
        screen.view(view.clone());
        screen.text()
    };
    [(80, 24), (120, 40)].map(draw).into()
}
