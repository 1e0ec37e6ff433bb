//! The library's words for advice, which name methods where the command line names flags.

use crate::model::{Advice, Message, Setting};

pub(super) fn for_library(message: &Message) -> String {
    message.worded(words)
}

fn words(advice: &Advice) -> String {
    match advice {
        Advice::Setting(setting) => method(*setting),
        Advice::Status => "`raft-tui status`".into(),
        Advice::AskWhy => "run `raft-tui why`".into(),
        Advice::WaitForLeader => "try again once one is elected".into(),
        Advice::ReplaceMember => "call replace()".into(),
        Advice::ConsoleCommand(command) => format!("the console's `{command}`"),
        Advice::Repeat => "repeat the call".into(),
        Advice::Recover { .. } => "call ServerBuilder::recover()".into(),
        Advice::ThisProgram => "this client".into(),
        Advice::Logs { .. } => advice.to_string(),
        // A client chooses the node itself, and gives its peers as pairs.
        Advice::OrChooseNode | Advice::PeersExample => String::new(),
    }
}

fn method(setting: Setting) -> String {
    let words = match setting {
        Setting::Id => "id()",
        Setting::DataDir => "data_dir()",
        Setting::Peers | Setting::Members => "peers()",
        Setting::Join => "join()",
        Setting::Bootstrap => "bootstrap()",
        Setting::Cluster => "cluster()",
        Setting::Listen => "listen()",
        Setting::Control => "control()",
        Setting::Metrics => "metrics()",
        Setting::Chaos => "chaos()",
        Setting::Insecure => "insecure()",
        Setting::TokenFile => "token_file()",
        Setting::TlsFiles => "tls()",
        Setting::NodeCa => "the CA in tls()",
        Setting::NodeCertificate => "the certificate in tls()",
        Setting::ClientCa => "tls_ca()",
        Setting::Endpoints => "the addresses for connect()",
        Setting::Nodes(None) => "nodes()",
        Setting::Nodes(Some(count)) => return format!("nodes({count})"),
        Setting::Memory => "in_memory()",
    };
    words.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::codec::decode;

    #[test]
    fn each_setting_is_named_by_a_method_that_exists() {
        let builders = [include_str!("server.rs"), include_str!("client.rs"), include_str!("cluster.rs")].concat();

        // The encoding enumerates the variants. One of them has a field.
        let settings: Vec<Setting> = (0..100).filter_map(|n| decode(&[n]).or_else(|_| decode(&[n, 0])).ok()).collect();
        assert!(settings.contains(&Setting::Id) && settings.contains(&Setting::Memory));

        for words in settings.into_iter().map(method) {
            let name = words.rsplit(' ').next().unwrap().trim_end_matches("()");
            assert!(
                builders.contains(&format!(" fn {name}(")) || builders.contains(&format!(" fn {name}<")),
                "{words}"
            );
        }
    }
}
