//! Tests for diagnoses, advice and forecasts.

mod advice;
mod diagnoses;
mod findings;
mod forecast;
mod links;
mod outages;
mod signals;
mod verdict;
