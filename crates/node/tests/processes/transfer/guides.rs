//! Runs the guides to change feeds and continuous backups in a shell, and looks for each line that they show.

use super::*;
use crate::{
    harness::{Process, has_tools},
    tutorial::{Example, examples, shows},
};
use std::{path::Path, process::Command};

fn follow(page: &str) {
    let cluster = TestCluster::ready(3, &FLAGS);
    if let Some((_, rest)) = page.split_once("```python\n") {
        save(&cluster, "index.py", rest.split_once("```").unwrap().0);
    }
    let (folder, program, mut background) = (cluster.folder.path(), clockwise(), Vec::new());
    std::os::unix::fs::symlink(
        Path::new(program.get_program()).canonicalize().unwrap(),
        folder.join("clockwise"),
    )
    .unwrap();
    for Example { command, shown } in examples(page) {
        let mut shell = Command::new("bash");
        shell
            .current_dir(folder)
            .env("CLOCKWISE_SERVER", cluster.cluster(0).to_string())
            .args(["-eo", "pipefail", "-c"]);
        shell.env("PATH", format!("{}:{}", folder.display(), std::env::var("PATH").unwrap()));
        if let Some(command) = command.strip_suffix('&') {
            background
                .push(Process::start(shell.arg(format!("exec {command}")), &folder.join("terminal.log")));
            continue;
        }
        let output = shell.arg(command).output().unwrap();
        let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
        assert!(
            output.status.success() && shows(&shown, &text, &mut Default::default()),
            "$ {command}\n{text}"
        );
    }
}

#[test]
#[ignore = "long: needs Python"]
fn the_guide_keeps_a_search_index_current() {
    if has_tools("the guide to a search index", &["python3"]) {
        follow(include_str!("../../../../../docs/develop/search-index.md"));
    }
}

#[test]
#[ignore = "long: runs servers for ten seconds"]
fn the_guide_undoes_a_bad_deploy() {
    follow(include_str!("../../../../../docs/operate/backup-continuous.md"));
}
