//! Generates the Raft library's message types without `protoc`.
//!
//! The build script of `raft-proto` calls the crate `protobuf-build`, which runs `protoc` 3 and bundles no such
//! program for Apple Silicon. A `[patch]` replaces it with this crate, which has only the methods that this one
//! build script calls.

use std::path::PathBuf;
use std::{env, fs, io};

use protobuf_codegen_pure::{Codegen, Customize};

/// The inputs of the generator.
#[derive(Debug, Default)]
pub struct Builder {
    sources: PathBuf,
    includes: Vec<String>,
}

impl Builder {
    /// Creates a builder without inputs.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the directory whose `.proto` files are compiled.
    pub fn search_dir_for_protos(&mut self, directory: &str) -> &mut Self {
        self.sources = directory.into();
        self
    }

    /// Sets the directories in which imports are resolved.
    pub fn includes(&mut self, directories: &[String]) -> &mut Self {
        self.includes = directories.to_vec();
        self
    }

    /// Does nothing, because the generator has these definitions built in.
    pub fn include_google_protos(&mut self) -> &mut Self {
        self
    }

    /// Writes one module per file, and `mod.rs`, to `$OUT_DIR/protos`.
    ///
    /// # Panics
    /// If a file cannot be read, parsed or written. This fails the build.
    pub fn generate(&self) {
        if let Err(cause) = self.write_modules() {
            panic!("cannot generate code from {}: {cause}", self.sources.display());
        }
    }

    fn write_modules(&self) -> io::Result<()> {
        let output = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets it")).join("protos");
        fs::create_dir_all(&output)?;
        let mut codegen = Codegen::new();
        for entry in fs::read_dir(&self.sources)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "proto") {
                codegen.input(path);
            }
        }
        let options = Customize { gen_mod_rs: Some(true), ..Customize::default() };
        codegen.includes(&self.includes).out_dir(output).customize(options).run()
    }
}
