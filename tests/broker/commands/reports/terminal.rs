//! Runs a command on a pseudo-terminal, through `script` of util-linux. Its standard output is a file.

use std::io::Write;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::support::eventually;

/// Dropping it ends the command.
pub struct Terminal {
    script: Child,
    directory: tempfile::TempDir,
}

impl Terminal {
    pub fn run(command: &Command) -> Terminal {
        let directory = tempfile::tempdir().unwrap();
        let (result, screen) = (directory.path().join("result"), directory.path().join("screen"));
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        let words: String = words.map(|word| format!("'{}' ", word.display())).collect();
        let mut script = Command::new("script");
        script.args(["-qec", &format!("exec {words}> '{}'", result.display()), "/dev/null"]);
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => script.env(name, value),
                None => script.env_remove(name),
            };
        }
        script.env("TERM", "xterm").env("SHELL", "/bin/sh");
        script.current_dir(command.get_current_dir().unwrap_or(directory.path()));
        script.stdin(Stdio::piped()).stdout(std::fs::File::create(screen).unwrap());
        Terminal { script: script.spawn().expect("`script` is installed"), directory }
    }

    /// All that the terminal has been sent.
    pub fn screen(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.directory.path().join("screen")).unwrap())
            .into()
    }

    pub fn wait_for(&mut self, text: &str) {
        eventually(text, || {
            let has_ended = self.script.try_wait().unwrap().is_some();
            let screen = self.screen();
            assert!(screen.contains(text) || !has_ended, "no `{text}` in {screen:?}");
            screen.contains(text)
        });
    }

    pub fn type_line(&mut self, line: &str) {
        writeln!(self.script.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    /// Waits until the command has succeeded, and returns the JSON that it has printed.
    pub fn result(&mut self) -> Value {
        eventually("the command ends", || self.script.try_wait().unwrap().is_some());
        assert!(self.script.wait().unwrap().success(), "{}", self.screen());
        serde_json::from_slice(&std::fs::read(self.directory.path().join("result")).unwrap())
            .unwrap()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}
