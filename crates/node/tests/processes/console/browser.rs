//! Chromium, driven by `browser.js`: it reads the name of a step from a line, and says when the step has passed.

use crate::{
    harness::{Process, clockwise, eventually, skipped},
    redis_clients::is_here,
};
use serde_json::Value;
use std::{path::Path, process::Command, time::Duration};

/// Longer than the waits of a step, so that a failure is reported by the step.
const STEP_LIMIT: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(super) struct Browser(Process);

impl Browser {
    /// `None` if a tool is missing. The steps get `facts`.
    pub(super) fn start(test: &str, folder: &Path, facts: &Value) -> Option<Browser> {
        let resolve = || Command::new("node").args(["-e", "require.resolve('playwright-core')"]).output();
        let missing = ["chromium", "node", "bash"].into_iter().find(|tool| !is_here(tool));
        if let Some(tool) =
            missing.or_else(|| (!resolve().unwrap().status.success()).then_some("playwright-core"))
        {
            skipped(test, &format!("{tool} is not installed"));
            return None;
        }
        let mut node = Command::new("node");
        node.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/console/browser.js"));
        node.arg(facts.to_string()).arg(clockwise().get_program());
        Some(Browser(Process::start(&mut node, &folder.join("browser.log"))))
    }

    pub(super) fn step(&mut self, name: &str) {
        // A step may have passed before.
        let (line, before) = (format!("passed {name}\n"), self.0.out().len());
        let has_passed = |browser: &Process| browser.out()[before..].contains(&line);
        self.0.tell(name);
        eventually(name, STEP_LIMIT, || !self.0.is_running() || has_passed(&self.0));
        assert!(has_passed(&self.0), "the step {name} has failed:\n{}", self.0.err());
    }

    pub(super) fn finish(mut self) {
        self.0.close_input();
        assert!(self.0.wait(STEP_LIMIT).success(), "{}", self.0.err());
    }
}
