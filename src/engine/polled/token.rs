//! A bearer token that can be reloaded from its file. Another program may write a new token there
//! before the old one expires.

use std::path::PathBuf;
use std::sync::Mutex;

use crate::engine::EngineOptions;
use crate::engine::secret::Secret;
use crate::util::secrets;
use crate::util::sync::lock;

pub(in crate::engine) struct BearerToken {
    current: Mutex<Option<Secret>>,
    file: Option<PathBuf>,
}

impl BearerToken {
    pub(in crate::engine) fn new(options: &EngineOptions) -> Self {
        // Keep the path for reloading only if it is a regular file. A pipe can be read only once.
        Self {
            current: Mutex::new(options.token.clone()),
            file: options.token_file.clone().filter(|file| file.is_file()),
        }
    }

    pub(in crate::engine) fn get(&self) -> Option<Secret> {
        lock(&self.current).clone()
    }

    /// Reads the file again, and returns whether it holds a new token.
    pub(in crate::engine) fn reload(&self) -> bool {
        let Some(text) = self.file.as_ref().and_then(|file| secrets::read_external(file).ok()) else { return false };
        let Some(token) = EngineOptions::parse_token(&text) else { return false };
        lock(&self.current).replace(token.clone()) != Some(token)
    }
}
