//! Stops the build on an unsupported system, before the compiler reports every missing Unix interface.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_UNIX").is_none() {
        println!(
            "cargo::error=Mnemon needs Linux or macOS. On Windows, build and run it in WSL 2 (`wsl --install`)."
        );
    }
}
