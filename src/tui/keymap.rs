//! Maps keys to actions, applying the user's overrides to the action table.
//!
//! A key that the user binds to an action is removed from the other actions of the same context.

use std::borrow::Cow;

use super::action::{Action, BINDINGS, Binding, BrowseAction, Context};
use super::event::Key;
use crate::util::text::{nearest, sanitize_str};

/// The actions whose default keys were free in some release. A settings file may use those keys for
/// something else, so these actions give them up without a warning.
const YIELDING: [&str; 10] = [
    "rules",
    "select-leader",
    "two-leaders",
    "partition-two-leaders",
    "stage-hold",
    "snapshot",
    "next-tab",
    "previous-tab",
    "stage-next-scene",
    "stage-previous-scene",
];

/// The result of looking up a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyMatch {
    /// The keys start this action.
    Action(Action),
    /// Another key must follow: see [`Keymap::continuations`].
    Prefix,
    /// The keys have no meaning in this context.
    Nothing,
}

/// The keys of all actions, in the order of `BINDINGS`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keymap(Vec<Vec<Cow<'static, str>>>);

impl Default for Keymap {
    fn default() -> Self {
        Self(BINDINGS.iter().map(|row| row.keys.iter().map(|key| Cow::Borrowed(*key)).collect()).collect())
    }
}

fn share_context(one: &Binding, other: &Binding) -> bool {
    one.context == other.context || [one.context, other.context].contains(&Context::Everywhere)
}

/// Returns whether one binding is the first key of the other.
fn overlaps(one: &str, other: &str) -> bool {
    let continues = |long: &str, short: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with(' '));
    continues(one, other) || continues(other, one)
}

/// Normalizes a key sequence to the spelling of the action table.
fn normalize(keys: &str) -> Result<String, String> {
    let parts: Vec<String> = keys
        .split_whitespace()
        .map(|key| key.parse::<Key>().map(|key| key.to_string()))
        .collect::<Result<_, _>>()
        .map_err(|error| error.to_string())?;
    match parts.len() {
        1 | 2 => Ok(parts.join(" ")),
        _ => Err(format!("`{}` is not a valid key: write one key or a sequence of two keys", sanitize_str(keys))),
    }
}

impl Keymap {
    /// Creates the default keymap with `changes` applied. An error holds the action's name and a
    /// message.
    pub(crate) fn with_overrides(changes: &[(&str, Vec<String>)]) -> Result<Self, (String, String)> {
        let mut map = Self::default();
        let mut changed: Vec<(usize, Vec<String>)> = Vec::new();
        for (name, keys) in changes {
            let error = |reason: String| ((*name).to_owned(), reason);
            let Some(at) = BINDINGS.iter().position(|row| row.name == *name) else {
                let names: Vec<_> = BINDINGS.iter().map(|row| row.name).collect();
                let suggestion = nearest(name, &names).map(|suggestion| format!("did you mean `{suggestion}`?"));
                let suggestion = suggestion.unwrap_or_else(|| String::from("docs/reference/keys.md lists them"));
                return Err(error(format!("unknown action `{}`: {suggestion}", sanitize_str(name))));
            };
            let keys = keys.iter().map(|keys| normalize(keys)).collect::<Result<Vec<_>, _>>().map_err(error)?;
            let taken = changed.iter().find_map(|(other, theirs)| {
                let key = keys.iter().find(|key| theirs.contains(key))?;
                share_context(&BINDINGS[at], &BINDINGS[*other])
                    .then(|| format!("`{key}` is already bound to {}", BINDINGS[*other].name))
            });
            if let Some(reason) = taken {
                return Err(error(reason));
            }
            changed.push((at, keys));
        }
        for (at, keys) in &changed {
            for (other, theirs) in map.0.iter_mut().enumerate() {
                if share_context(&BINDINGS[*at], &BINDINGS[other]) {
                    let yields = YIELDING.contains(&BINDINGS[other].name);
                    theirs.retain(|key| !keys.iter().any(|taken| taken == key || (yields && overlaps(taken, key))));
                }
            }
        }
        for (at, keys) in changed {
            map.0[at] = keys.into_iter().map(Cow::Owned).collect();
        }
        Ok(map)
    }

    /// Checks the user's key bindings for `action`, and returns the first problem. `changed` names
    /// all the actions that the user has rebound.
    pub(crate) fn problem(&self, action: &str, changed: &[&str]) -> Option<String> {
        let (row, bindings) = self.rows().find(|(row, _)| row.name == action)?;
        bindings.iter().filter(|binding| !row.keys.contains(&binding.as_ref())).find_map(|binding| {
            let keys: Vec<Key> = binding.split(' ').filter_map(|key| key.parse().ok()).collect();
            if let Some(key) = keys.iter().find(|key| !key.is_distinguishable()) {
                return Some(format!("terminals cannot send `{key}` as a distinct key: choose another"));
            }
            if keys.first()?.is_text() && matches!(row.context, Context::Everywhere | Context::Prompt | Context::Form) {
                return Some(format!(
                    "{action} is also active in text fields, where `{binding}` is typed as text: use a key with ctrl \
                     or alt"
                ));
            }
            self.rows().filter(|(other, _)| share_context(row, other)).find_map(|(other, theirs)| {
                let name = other.name;
                if theirs.is_empty()
                    && other.keys.contains(&binding.as_ref())
                    && !changed.contains(&name)
                    && !YIELDING.contains(&name)
                {
                    return Some(format!(
                        "`{binding}` leaves {name} without a key: give it another, or write {name} = []"
                    ));
                }
                let overlap = theirs.iter().find(|their| overlaps(their, binding))?;
                Some(format!(
                    "`{binding}` overlaps `{overlap}`, which is bound to {name}, so one of them would never work: \
                 change one"
                ))
            })
        })
    }

    fn rows(&self) -> impl Iterator<Item = (&'static Binding, &[Cow<'static, str>])> {
        BINDINGS.iter().zip(self.0.iter().map(Vec::as_slice))
    }

    /// Returns the keys of an action.
    pub(crate) fn keys(&self, row: &Binding) -> &[Cow<'static, str>] {
        self.rows().find(|(known, _)| known.name == row.name).map_or(&[], |(_, keys)| keys)
    }

    /// Returns the keys of an action as hints and the help show them.
    pub(crate) fn key_label(&self, row: &Binding) -> Cow<'static, str> {
        let keys = self.keys(row);
        if keys.iter().eq(row.keys.iter()) {
            Cow::Borrowed(row.key_label)
        } else {
            Cow::Owned(keys.join(if keys.iter().any(|key| key.contains(' ')) { ", " } else { " " }))
        }
    }

    /// Returns the first key of an action, for use in messages.
    pub(crate) fn key_of(&self, action: BrowseAction) -> &str {
        let keys = self.rows().find(|(row, _)| row.action == Action::Browse(action)).map(|(_, keys)| keys);
        keys.and_then(|keys| keys.first()).map_or("(no key)", |key| match &**key {
            "space" => "Space",
            "enter" => "Enter",
            key => key,
        })
    }

    /// Looks up a key among the bindings of `context` and the global bindings.
    pub(crate) fn lookup(&self, context: Context, key: Key) -> KeyMatch {
        let wanted = key.to_string();
        let is_typing = key.is_text() && matches!(context, Context::Prompt | Context::Form);
        let here = || {
            self.rows().filter(|(row, _)| row.context == context || (row.context == Context::Everywhere && !is_typing))
        };
        if let Some((row, _)) = here().find(|(_, keys)| keys.iter().any(|keys| *keys == wanted)) {
            return KeyMatch::Action(row.action);
        }
        let starts = |keys: &str| keys.strip_prefix(wanted.as_str()).is_some_and(|rest| rest.starts_with(' '));
        if here().any(|(_, keys)| keys.iter().any(|keys| starts(keys))) { KeyMatch::Prefix } else { KeyMatch::Nothing }
    }

    /// Returns whether any binding uses a key.
    pub(crate) fn has_key(&self, key: Key) -> bool {
        let wanted = key.to_string();
        self.0.iter().flatten().any(|keys| keys.split(' ').any(|one| one == wanted))
    }

    /// Returns whether a key stands for this action on the main screen.
    pub(crate) fn is_bound_to(&self, key: Key, action: BrowseAction) -> bool {
        self.lookup(Context::Browse, key) == KeyMatch::Action(Action::Browse(action))
    }

    /// Returns the keys that can follow a prefix, and their actions.
    pub(crate) fn continuations(&self, context: Context, prefix: Key) -> Vec<(Key, &'static Binding)> {
        let prefix = format!("{prefix} ");
        let mut found = Vec::new();
        for (row, keys) in self.rows().filter(|(row, _)| [context, Context::Everywhere].contains(&row.context)) {
            found.extend(keys.iter().filter_map(|keys| Some((keys.strip_prefix(&prefix)?.parse().ok()?, row))));
        }
        found
    }
}
