//! Reads the environment variables of the engines' own clients.

/// Returns the value of a client's variable. An empty variable counts as unset.
pub(in crate::cli) fn variable(name: &str) -> Option<String> {
    named_variable(name).map(|(_, value)| value)
}

/// Like [`variable`], and also returns the name under which the value was found.
pub(in crate::cli) fn named_variable(name: &str) -> Option<(String, String)> {
    crate::engine::ClientVariables::look_up(name, &|name| std::env::var(name).ok())
}
