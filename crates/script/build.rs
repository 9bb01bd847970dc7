//! Compiles the sources of `lua-src` with `include/clockwise_lua.h`.
//!
//! `mlua-sys` could compile them, but would get the header only through `.cargo/config.toml`, which `cargo install --git` ignores.
#![forbid(unsafe_code)]

fn main() {
    println!("cargo::rerun-if-changed=include");
    #[cfg(feature = "lua")]
    build_lua();
}

#[cfg(feature = "lua")]
fn build_lua() {
    use std::{env, process::Command};

    // `lua-src` takes flags only from the environment, which safe code can set only for a child process.
    if env::args().nth(1).as_deref() != Some("compile") {
        println!("cargo::rerun-if-env-changed=CC\ncargo::rerun-if-env-changed=CFLAGS");
        let mut flags = env::var_os("CFLAGS").unwrap_or_default();
        // Flags are split at spaces, so the path is relative to this crate.
        flags.push(" -Iinclude -DLUA_USER_H=<clockwise_lua.h>");
        let mut child = Command::new(env::current_exe().expect("cargo has started this file"));
        let status = child.arg("compile").env("CFLAGS", flags).status();
        assert!(status.expect("this file can be run").success(), "Lua could not be compiled");
        return;
    }
    // Scripts have a limit on their time in every profile. With `debug` Lua checks each call of its API, and its own
    // `pcall` fails that check if there are many results.
    let lua = lua_src::Build::new().opt_level("3").debug(false).build(lua_src::Lua51);
    println!("cargo::rustc-link-search=native={}", lua.lib_dir().display());
    for library in lua.libs() {
        // The linker meets this crate before `mlua`, and would drop the parts that only `mlua` calls.
        println!("cargo::rustc-link-lib=static:+whole-archive={library}");
    }
}
