//! Draws the dashboard for the view and the groups on which a diagnosis was based.

use std::sync::{Arc, Mutex};

use raft_tui::model::ClusterView;
use raft_tui::session::Session;
use raft_tui::session::groups::{self, SurveyGroups};
use raft_tui::transport::net::BoxFuture;
use raft_tui::util::sync::lock;

use crate::support::screen::Screen;

/// Passes on the surveys of `source` and remembers the last. Without a source, repeats that one.
pub struct LastSurvey {
    pub source: Option<Box<dyn SurveyGroups>>,
    pub views: Arc<Mutex<Vec<ClusterView>>>,
}

impl SurveyGroups for LastSurvey {
    fn survey<'a>(&'a mut self, each: &'a mut (dyn FnMut(ClusterView) + Send)) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            if let Some(source) = &mut self.source {
                let mut views = Vec::new();
                source.survey(&mut |view| views.push(view)).await?;
                *lock(&self.views) = views;
            }
            lock(&self.views).iter().cloned().for_each(each);
            Ok(())
        })
    }
}

/// Returns the first screen at 80x24 and at 120x40.
pub async fn draw(session: &Session, views: Arc<Mutex<Vec<ClusterView>>>) -> Vec<String> {
    let view = session.latest();
    let has_groups = !lock(&views).is_empty();
    let groups = groups::list(&mut LastSurvey { source: None, views }).await;
    let draw = |(width, height)| {
        let mut screen = Screen::with(width, height, (*view).clone(), session.capabilities);
        screen.view((*view).clone());
        if has_groups {
            screen.state.session.set_groups(groups.clone());
        }
        screen.text()
    };
    [(80, 24), (120, 40)].map(draw).into()
}
