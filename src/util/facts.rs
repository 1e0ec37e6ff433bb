//! Room for optional facts beside a value that bincode encodes by position.
//!
//! A new field would change the encoding of its struct, and with it every protocol and file that
//! holds one. So the field is marked `#[serde(skip)]`, and travels in a list of tagged parts instead.
//! A writer leaves out a field that has its default value. A reader ignores a part whose tag it does
//! not know, or that it cannot decode. `model/facts.rs` assigns the tags.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::codec;

/// The facts of one value, by tag.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts(Vec<(u8, Bytes)>);

/// A value with fields that its own encoding leaves out.
pub(crate) trait HasFacts {
    /// Passes each of those fields to `carrier`. One list serves both directions, hence `&mut self`.
    fn carry(&mut self, carrier: &mut Carrier<'_>);
}

/// Copies fields into their [`Facts`], or back.
pub(crate) struct Carrier<'a> {
    direction: Direction<'a>,
    /// One bit for each tag that has been used.
    used_tags: u128,
}

enum Direction<'a> {
    Saving(&'a mut Facts),
    Restoring(&'a Facts),
}

impl Facts {
    /// Collects the facts of a value, which stays as it is.
    pub(crate) fn of(value: &mut impl HasFacts) -> Self {
        let mut facts = Self::default();
        value.carry(&mut Carrier { direction: Direction::Saving(&mut facts), used_tags: 0 });
        facts
    }

    /// Adds the facts to a value that has just been decoded.
    pub(crate) fn restore(&self, value: &mut impl HasFacts) {
        if !self.is_empty() {
            value.carry(&mut Carrier { direction: Direction::Restoring(self), used_tags: 0 });
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn get<T: DeserializeOwned>(&self, tag: u8) -> Option<T> {
        let (_, bytes) = self.0.iter().find(|(known, _)| *known == tag)?;
        codec::decode(bytes).ok()
    }

    fn put(&mut self, tag: u8, value: &impl Serialize) {
        // A fact is optional, so one that is too large to encode is left out.
        if let Ok(bytes) = codec::encode(value) {
            self.0.push((tag, bytes.into()));
        }
    }
}

impl Carrier<'_> {
    /// Carries one field.
    pub(crate) fn field<T: Default + PartialEq + Serialize + DeserializeOwned>(&mut self, tag: u8, field: &mut T) {
        self.use_tag(tag);
        match &mut self.direction {
            Direction::Saving(facts) if *field != T::default() => facts.put(tag, field),
            Direction::Restoring(facts) if let Some(value) = facts.get(tag) => *field = value,
            _ => {}
        }
    }

    /// Carries the facts of the values in a list or an `Option`. They have tags of their own.
    pub(crate) fn within<'v, T: HasFacts + 'v>(&mut self, tag: u8, values: impl IntoIterator<Item = &'v mut T>) {
        self.use_tag(tag);
        let values = values.into_iter().enumerate();
        match &mut self.direction {
            Direction::Saving(facts) => {
                let all = values.map(|(position, value)| (position, Facts::of(value)));
                let by_position: BTreeMap<_, _> = all.filter(|(_, facts)| !facts.is_empty()).collect();
                if !by_position.is_empty() {
                    facts.put(tag, &by_position);
                }
            }
            Direction::Restoring(facts) => {
                let by_position: BTreeMap<usize, Facts> = facts.get(tag).unwrap_or_default();
                for (position, value) in values {
                    if let Some(facts) = by_position.get(&position) {
                        facts.restore(value);
                    }
                }
            }
        }
    }

    fn use_tag(&mut self, tag: u8) {
        assert!(self.used_tags & (1 << tag) == 0, "two facts have the tag {tag}");
        self.used_tags |= 1 << tag;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A type in one release.
    #[derive(Clone, Debug, Default, PartialEq)]
    struct Old {
        count: u64,
        is_on: bool,
        children: Vec<Self>,
    }

    /// The same type in a later one, which has a new field and a new value for `is_on`.
    #[derive(Clone, Debug, Default, PartialEq)]
    struct New {
        name: String,
        count: u64,
        mode: u8,
        children: Vec<Self>,
    }

    impl HasFacts for Old {
        fn carry(&mut self, carrier: &mut Carrier<'_>) {
            carrier.field(1, &mut self.count);
            carrier.field(2, &mut self.is_on);
            carrier.within(3, &mut self.children);
        }
    }

    impl HasFacts for New {
        fn carry(&mut self, carrier: &mut Carrier<'_>) {
            carrier.field(4, &mut self.name);
            carrier.field(1, &mut self.count);
            carrier.field(2, &mut self.mode);
            carrier.within(3, &mut self.children);
        }
    }

    #[test]
    fn older_reader_skips_what_it_does_not_know_and_keeps_the_rest() {
        let child = New { name: "b".into(), count: 8, mode: 1, children: Vec::new() };
        let mut new = New { name: "a".into(), count: 7, mode: 2, children: vec![New::default(), child] };
        let mut old = Old { children: vec![Old::default(); 2], ..Old::default() };
        Facts::of(&mut new).restore(&mut old);

        let child = Old { count: 8, is_on: true, children: Vec::new() };
        assert_eq!(old, Old { count: 7, is_on: false, children: vec![Old::default(), child] });
    }

    #[test]
    fn newer_reader_keeps_the_default_of_what_is_absent() {
        let mut new = New::default();
        Facts::of(&mut Old { count: 7, is_on: true, children: vec![Old { count: 1, ..Old::default() }] })
            .restore(&mut new);
        assert_eq!(new, New { count: 7, mode: 1, ..New::default() });
    }

    #[test]
    fn defaults_take_no_room() {
        assert!(Facts::of(&mut Old { children: vec![Old::default()], ..Old::default() }).is_empty());
    }
}
