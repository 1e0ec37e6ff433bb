//! Tests for diagnoses, advice and forecasts.

mod advice;
mod diagnoses;
mod findings;
mod forecast;
mod handovers;
mod hindered_voters;
mod links;
mod outages;
mod paces;
mod refusals;
mod signals;
mod verdict;
