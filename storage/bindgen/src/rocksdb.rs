//! Compiles RocksDB with many of its source files in one translation unit. Its headers cost the
//! compiler more than its code does, and this way they are read 12 times instead of 343 times.
//!
//! `ROCKSDB_LIB_DIR` makes the build script of `librocksdb-sys` link this library. On other platforms the
//! script compiles file by file, as usual.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// Source files in one unit. More need more memory (30 need some 1.7 GB), fewer need more time.
const FILES_PER_UNIT: usize = 30;
/// GCC looks for memory to use again only above this many kB, so not at all: that took a seventh of its time.
const KEEP_MEMORY: [&str; 2] = ["--param", "ggc-min-heapsize=2000000"];

/// What RocksDB's own build detects on Linux with glibc; the build script sets the same.
const DEFINES: [&str; 9] = [
    "HAVE_ALIGNED_NEW",
    "HAVE_UINT128_EXTENSION",
    "OS_LINUX",
    "ROCKSDB_PLATFORM_POSIX",
    "ROCKSDB_LIB_IO_POSIX",
    "ROCKSDB_SCHED_GETCPU_PRESENT",
    "ROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "ROCKSDB_FALLOCATE_PRESENT",
    "ROCKSDB_RANGESYNC_PRESENT",
];

/// Compiles the library and has the calling build script link it.
///
/// # Errors
/// A text for the build log when the sources cannot be read or written.
pub(crate) fn build() -> Result<(), String> {
    if !is_supported_target() {
        return Ok(());
    }
    let sources = env::current_dir().map_err(|error| format!("current directory: {error}"))?;
    let out = PathBuf::from(variable("OUT_DIR")?);
    let mut compiler = cc::Build::new();
    compiler
        .cpp(true)
        .cargo_metadata(false)
        .warnings(false)
        .std("c++20")
        .flag("-include")
        .flag("cstdint")
        .define("NDEBUG", "1")
        .includes(["rocksdb/include", "rocksdb", "."]);
    for name in DEFINES {
        compiler.define(name, None);
    }
    if compiler.get_compiler().is_like_gnu() {
        compiler.flags(KEEP_MEMORY);
    }
    if let Some(folder) = env::var_os("DEP_LZ4_INCLUDE") {
        compiler.define("LZ4", "1").include(folder);
    }
    add_cpu_flags(&mut compiler);
    for unit in write_units(&sources, &out)? {
        compiler.file(unit);
    }
    compiler.file("build_version.cc");
    compiler.try_compile("rocksdb").map_err(|error| error.to_string())?;
    prefer_static_runtime(&compiler, &out)?;
    // Read by the caller after it has its bindings.
    env::set_var("ROCKSDB_LIB_DIR", &out);
    env::set_var("ROCKSDB_STATIC", "1");
    Ok(())
}

/// A compiler is often newer than the C++ runtime of the machines that run the binary. The linker searches `out` first,
/// and uses the archive if it finds no shared library beside it.
fn prefer_static_runtime(compiler: &cc::Build, out: &Path) -> Result<(), String> {
    const ARCHIVE: &str = "libstdc++.a";
    let mut command = compiler.get_compiler().to_command();
    let printed = command.arg(format!("-print-file-name={ARCHIVE}")).output();
    let printed = printed.map_err(|error| format!("{ARCHIVE}: {error}"))?;
    let archive = PathBuf::from(String::from_utf8_lossy(&printed.stdout).trim());
    // The compiler repeats the name of a file that it does not have.
    if archive.is_absolute() {
        fs::copy(&archive, out.join(ARCHIVE))
            .map_err(|error| format!("{}: {error}", archive.display()))?;
    }
    Ok(())
}

/// Whether the flags here fit the target platform, and the user has not chosen another library.
fn is_supported_target() -> bool {
    let is = |name: &str, value: &str| env::var(name).is_ok_and(|found| found == value);
    is("CARGO_CFG_TARGET_OS", "linux")
        && is("CARGO_CFG_TARGET_ENV", "gnu")
        && (is("CARGO_CFG_TARGET_ARCH", "x86_64") || is("CARGO_CFG_TARGET_ARCH", "aarch64"))
        && env::var_os("ROCKSDB_LIB_DIR").is_none()
        && env::var_os("ROCKSDB_COMPILE").is_none()
}

/// Allows RocksDB the same CPU instructions as the Rust code, which makes checksums faster.
fn add_cpu_flags(compiler: &mut cc::Build) {
    let features = env::var("CARGO_CFG_TARGET_FEATURE").unwrap_or_default();
    let flags = [
        ("sse4.2", "-msse4.2"),
        ("pclmulqdq", "-mpclmul"),
        ("avx2", "-mavx2"),
        ("bmi1", "-mbmi"),
        ("lzcnt", "-mlzcnt"),
        ("crc", "-march=armv8-a+crc+aes+crypto"),
    ];
    for (feature, flag) in flags {
        if features.split(',').any(|found| found == feature) {
            compiler.flag_if_supported(flag);
        }
    }
}

/// Writes the units, each of which includes its share of the sources that the crate lists.
fn write_units(sources: &Path, out: &Path) -> Result<Vec<PathBuf>, String> {
    let list = sources.join("rocksdb_lib_sources.txt");
    let list = fs::read_to_string(&list).map_err(|error| format!("{}: {error}", list.display()))?;
    // The crate brings the version's file itself, already made.
    let files: Vec<&str> =
        list.split_whitespace().filter(|file| *file != "util/build_version.cc").collect();
    let units = files.chunks(FILES_PER_UNIT).enumerate().map(|(number, files)| {
        let path = out.join(format!("rocksdb_{number:02}.cc"));
        let text: String = files
            .iter()
            .map(|file| format!("#include \"{}\"\n", sources.join("rocksdb").join(file).display()))
            .collect();
        fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(path)
    });
    units.collect()
}

fn variable(name: &str) -> Result<String, String> {
    env::var(name).map_err(|error| format!("{name}: {error}"))
}
