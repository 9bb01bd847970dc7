//! Makes the disks of servers hang: a library, loaded into each server, holds every sync while a file exists.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The disks of all servers.
#[derive(Debug)]
pub struct HungDisks {
    library: PathBuf,
}

impl HungDisks {
    /// Compiles the library with `cc`. No disk hangs yet.
    pub fn new(folder: &Path) -> HungDisks {
        let library = folder.join("hung_disk.so");
        let source = library.with_extension("c");
        fs::write(&source, include_str!("hung_disk.c")).unwrap();
        let compiled = Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status();
        assert!(compiled.unwrap().success());
        HungDisks { library }
    }

    /// The environment variables for a server's process.
    pub fn environment(&self, server: usize) -> Vec<(&'static str, PathBuf)> {
        vec![("LD_PRELOAD", self.library.clone()), ("HUNG_DISK", self.switch(server))]
    }

    pub fn hang(&self, server: usize) {
        fs::write(self.switch(server), "").unwrap();
    }

    pub fn release(&self, server: usize) {
        fs::remove_file(self.switch(server)).unwrap();
    }

    fn switch(&self, server: usize) -> PathBuf {
        self.library.with_file_name(format!("hung{server}"))
    }
}
