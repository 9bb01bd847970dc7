//! The text that `dev` prints when the cluster is ready: the servers, the link to the console, and commands to try.

use super::{
    certificates::Certificates,
    plan::DevPlan,
    shell::{command_name, quoted},
};
use clockwise::settings::Listen;
use std::time::Duration;

impl DevPlan {
    /// The whole text. `pids` has `None` for a server that has ended.
    pub(super) fn welcome(
        &self,
        pids: &[Option<u32>],
        took: Duration,
        verbose: bool,
        default_is_admin: bool,
    ) -> String {
        let mut text = format!(
            "ready in {:.1} s: {}, {} replicas, data in {}\n\n",
            took.as_secs_f64(),
            self.shape.servers_text(),
            usize::from(self.shape.replicas).min(self.members.len()),
            self.folder.display()
        );
        let width = self.members.len().to_string().len();
        for (member, pid) in self.members.iter().zip(pids) {
            let Listen { peer, cluster, plain, http } = member.listen;
            let number = member.number;
            let dc = self.shape.data_centre(number).map(|dc| format!("{dc:<5}")).unwrap_or_default();
            let pid = pid.map_or("-".to_owned(), |pid| pid.to_string());
            text.push_str(&format!(
                "  server {number:<width$}  {dc}pid {pid:<7} cluster {cluster}  plain {plain}  http {http}  peer {peer}\n"
            ));
        }
        if !verbose {
            text.push_str(&format!("  logs: {}/server*.log\n", self.folder.display()));
        }
        text.push_str(&format!("\nConsole: {}/ui\n", self.http_url()));
        text.extend(self.namespace_urls());
        text.push_str(&self.commands());
        if !default_is_admin {
            text.push_str(
                "\nThis cluster has users: add --user NAME and that user's password to these commands.\n",
            );
        }
        text.push_str(&self.levels());
        if self.autoscale {
            let (command, server) = (command_name(&self.program), self.server_flags());
            text.push_str(&format!(
                "\nThe cluster grows and shrinks with the load:\n  {command} autoscale explain {server}\n"
            ));
        }
        text.push_str("\nCtrl-C stops all of them; the data stays.");
        text
    }

    fn namespace_urls(&self) -> Option<String> {
        let (name, scheme) =
            (self.namespace.as_ref()?, if self.certificates.is_some() { "rediss" } else { "redis" });
        let mut text = format!("\nThe namespace {name}, without a login:\n");
        text.extend(
            self.members
                .iter()
                .filter_map(|member| member.namespace_socket)
                .map(|socket| format!("  {scheme}://{socket}\n")),
        );
        let sentinels: Vec<_> =
            self.members.iter().filter_map(|it| Some(it.sentinel_socket?.to_string())).collect();
        if !sentinels.is_empty() {
            text.push_str(&format!(
                "With failover: the master name {name} at the Sentinels {}\n",
                sentinels.join(",")
            ));
        }
        Some(text)
    }

    fn commands(&self) -> String {
        let first = &self.members[0].listen;
        let last = &self.members[self.members.len() - 1].listen;
        let command = command_name(&self.program);
        let export = self
            .password
            .as_ref()
            .map(|(_, file)| format!("\n  export REDISCLI_AUTH=$(cat {})", quoted(&file.to_string_lossy())));
        let tls = self.cacert(" --tls");
        format!(
            "\nTry, in another terminal:\n{}\
             \n  redis-cli{tls} -p {} set a 1\
             \n  redis-cli{tls} -p {} get a\
             \n  {command} status {}\
             \n  curl{} {}/metrics\n",
            export.unwrap_or_default(),
            first.plain.port(),
            last.plain.port(),
            self.server_flags(),
            self.cacert(""),
            self.http_url()
        )
    }

    /// The URL of the first server's HTTP port.
    fn http_url(&self) -> String {
        let scheme = if self.certificates.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.members[0].listen.http)
    }

    /// The flags with which a `clockwise` command reaches the first server.
    fn server_flags(&self) -> String {
        let password = self
            .password
            .as_ref()
            .map(|(_, file)| format!(" --password-file {}", quoted(&file.to_string_lossy())));
        format!(
            "--server {}{}{}",
            self.members[0].listen.cluster,
            self.cacert(""),
            password.unwrap_or_default()
        )
    }

    /// `before` and the flag that names the CA. Empty without `--tls`.
    fn cacert(&self, before: &str) -> String {
        let flag =
            |files: &Certificates| format!("{before} --cacert {}", quoted(&files.ca.to_string_lossy()));
        self.certificates.as_ref().map(flag).unwrap_or_default()
    }

    /// Example commands for the levels that depend on data centres. Empty if there is only one data centre.
    fn levels(&self) -> String {
        let Some(dc) = self.shape.data_centre(1) else { return String::new() };
        let far = match self.shape.delay_ms {
            0 => String::new(),
            delay_ms => format!(", {} ms there and back", 2 * delay_ms),
        };
        format!(
            "\nWhom SET and GET wait for, to be typed into one `redis-cli{} -p {}`:\n\
             \n  CW.SESSION R local_quorum W local_quorum    only for {dc}\
             \n  CW.SESSION R quorum W quorum                for other data centres too{far}\n",
            self.cacert(" --tls"),
            self.members[0].listen.plain.port()
        )
    }
}
