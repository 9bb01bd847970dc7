//! The text that `dev` prints when the cluster is ready: the servers, and commands to try.

use super::plan::{DevPlan, command_name, quoted};
use clockwise::settings::Listen;
use std::time::Duration;

impl DevPlan {
    /// The whole text. `pids` has `None` for a server that has ended.
    pub(super) fn welcome(&self, pids: &[Option<u32>], took: Duration, verbose: bool) -> String {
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
        text.push_str(&self.commands());
        text.push_str(&self.levels());
        if self.autoscale {
            let (command, server) = (command_name(&self.program), self.members[0].listen.cluster);
            text.push_str(&format!("\nThe cluster grows and shrinks with the load:\n  {command} autoscale explain --server {server}\n"));
        }
        text.push_str("\nCtrl-C stops all of them; the data stays.");
        text
    }

    fn commands(&self) -> String {
        let first = &self.members[0].listen;
        let last = &self.members[self.members.len() - 1].listen;
        let command = command_name(&self.program);
        let (export, flag) = match &self.password {
            Some((_, file)) => {
                let file = quoted(&file.to_string_lossy());
                (format!("\n  export REDISCLI_AUTH=$(cat {file})"), format!(" --password-file {file}"))
            }
            None => Default::default(),
        };
        format!(
            "\nTry, in another terminal:\n{export}\
             \n  redis-cli -p {} set a 1\
             \n  redis-cli -p {} get a\
             \n  {command} status --server {}{flag}\
             \n  curl http://{}/metrics\n",
            first.cluster.port(),
            last.cluster.port(),
            first.cluster,
            first.http
        )
    }

    /// Example commands for the levels that depend on data centres. Empty if there is only one data centre.
    fn levels(&self) -> String {
        let Some(dc) = self.shape.data_centre(1) else { return String::new() };
        let far = match self.shape.delay_ms {
            0 => String::new(),
            delay_ms => format!(", {} ms there and back", 2 * delay_ms),
        };
        format!(
            "\nWhom SET and GET wait for, to be typed into one `redis-cli -p {}`:\n\
             \n  CW.SESSION R local_quorum W local_quorum    only for {dc}\
             \n  CW.SESSION R quorum W quorum                for other data centres too{far}\n",
            self.members[0].listen.cluster.port()
        )
    }
}
