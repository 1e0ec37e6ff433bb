//! A minimal parser for the Prometheus text format.

/// One line of a metrics page.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::engine) struct Sample<'a> {
    pub(in crate::engine) name: &'a str,
    labels: &'a str,
    pub(in crate::engine) value: f64,
}

impl<'a> Sample<'a> {
    /// Returns the value of the label `name`. Values with a comma or a quote are not supported.
    pub(in crate::engine) fn label(&self, name: &str) -> Option<&'a str> {
        let value = self.labels.split(',').find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix("=\""));
        value?.strip_suffix('"')
    }

    /// Returns the value as an integer, unless it is negative or not finite.
    pub(in crate::engine) fn as_u64(&self) -> Option<u64> {
        (self.value.is_finite() && self.value >= 0.0).then_some(self.value as u64)
    }
}

/// The samples of a page. Comments and lines that are not samples are skipped.
pub(in crate::engine) fn samples(page: &str) -> impl Iterator<Item = Sample<'_>> {
    page.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (name, labels, rest) = match line.split_once('{') {
            Some((name, rest)) => rest.rsplit_once('}').map(|(labels, rest)| (name, labels, rest))?,
            None => line.split_once(' ').map(|(name, rest)| (name, "", rest))?,
        };
        Some(Sample { name, labels, value: rest.split_whitespace().next()?.parse().ok()? })
    })
}
