//! Forbids import cycles between files, between directories at any level, and between crates, and in the console.

#![expect(clippy::expect_used, reason = "helpers of tests fail loudly")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// A module by its path from the crate's root.
type Module = Vec<String>;
/// For each item, the items that it uses.
type Graph<T> = BTreeMap<T, BTreeSet<T>>;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the repository")
}

fn manifest(directory: &str) -> toml::Table {
    let text = fs::read_to_string(root().join(directory).join("Cargo.toml"));
    text.expect("a manifest").parse().expect("TOML")
}

/// The directories of all crates.
fn crates() -> Vec<String> {
    manifest("")["workspace"]["members"].clone().try_into().expect("a list of members")
}

#[test]
fn no_files_or_directories_import_each_other() {
    let mut cycles = Vec::new();
    for name in crates() {
        let imports = imports(&root().join(&name).join("src"));
        let has_imports = imports.values().any(|used| !used.is_empty());
        assert!(has_imports || imports.len() < 5, "{name}: no imports found");
        let found = find_cycles(&between_siblings(&imports));
        cycles.extend(found.iter().map(|cycle| format!("{name}: {}", cycle.join(", "))));
    }
    assert!(cycles.is_empty(), "move what both sides need into a module below them: {cycles:#?}");
}

#[test]
fn no_files_or_directories_of_the_console_import_each_other() {
    let console = root().join("api/console");
    let mut graph = Graph::new();
    for directory in ["", "forms", "lib", "pages"] {
        for entry in fs::read_dir(console.join(directory)).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let path = console.join(directory).join(&name);
            if path.extension().is_some_and(|kind| kind == "js") {
                let module = script_module(directory, &name);
                graph.insert(module, script_imports(directory, &fs::read_to_string(path).unwrap()));
            }
        }
    }
    let app = &graph[&script_module("", "app.js")];
    assert!(app.contains(&script_module("lib", "api.js")), "static imports are found");
    assert!(app.contains(&script_module("pages", "audit.js")), "dynamic imports are found");
    assert_eq!(find_cycles(&between_siblings(&graph)), Vec::<Vec<String>>::new());
}

/// Resolves the relative path of a JavaScript file.
fn script_module(directory: &str, path: &str) -> Module {
    let mut module = Module::new();
    for part in directory.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => module.truncate(module.len().saturating_sub(1)),
            name => module.push(name.to_owned()),
        }
    }
    module
}

/// The static and dynamic imports of a JavaScript file. Types in comments are imported without `await`.
fn script_imports(directory: &str, source: &str) -> BTreeSet<Module> {
    let starts = [" from '", "await import('"].into_iter();
    let paths = starts.flat_map(|start| source.split(start).skip(1));
    let paths = paths.filter_map(|rest| rest.split_once('\'')).map(|(path, _)| path);
    paths.filter(|path| path.starts_with('.')).map(|path| script_module(directory, path)).collect()
}

/// Cargo forbids cycles between libraries, but allows them through the dependencies of tests.
#[test]
fn no_crates_depend_on_each_other() {
    let mut graph = Graph::new();
    for manifest in crates().iter().map(|directory| manifest(directory)) {
        let name = manifest["package"]["name"].as_str().expect("a name");
        let sections =
            ["dependencies", "dev-dependencies"].map(|name| manifest.get(name)?.as_table());
        // A crate may name itself, to enable a feature for its tests.
        let used = sections.into_iter().flatten().flat_map(toml::Table::keys);
        graph.insert(name.to_owned(), used.filter(|other| *other != name).cloned().collect());
    }
    assert_eq!(find_cycles(&graph), Vec::<Vec<String>>::new());
}

#[test]
fn added_cycles_are_found() {
    let cycles_with = |extra: (&str, &str)| {
        let source = tempfile::tempdir().unwrap();
        let files = [
            ("lib.rs", "mod a; mod b;"),
            ("a/mod.rs", "mod x; mod y;"),
            ("a/x.rs", "use crate::b::x::Item;"),
            ("a/y.rs", "use super::x::Item;"),
            ("b/mod.rs", "mod x; mod y;"),
            ("b/x.rs", ""),
            ("b/y.rs", ""),
            extra,
        ];
        for (name, text) in files {
            let path = source.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        find_cycles(&between_siblings(&imports(source.path())))
    };
    assert!(cycles_with(("b/y.rs", "#[cfg(test)] mod tests { use crate::a::y; }")).is_empty());
    assert_eq!(cycles_with(("a/x.rs", "fn f() { super::y::g(); }")), [["a::x", "a::y"]]);
    assert_eq!(cycles_with(("a/x.rs", "m! { super::y::Item }")), [["a::x", "a::y"]]);
    assert!(cycles_with(("a/x.rs", "m! {\n/// See [`super::y`].\nItem }")).is_empty());
    // No file is part of a cycle here, but the two directories are.
    assert_eq!(cycles_with(("b/y.rs", "use crate::a::y::Item;")), [["a", "b"]]);
}

/// Attributes each import to the two modules with the same parent that contain its ends. The parent's own file counts
/// as one of them, named `self`.
fn between_siblings(imports: &Graph<Module>) -> Graph<String> {
    let mut graph = Graph::<String>::new();
    for (from, used) in imports {
        for to in used {
            let shared = from.iter().zip(to).take_while(|(one, other)| one == other).count();
            let name = |module: &Module| match module.get(..=shared) {
                Some(path) => path.join("::"),
                None => [module, &["self".to_owned()][..]].concat().join("::"),
            };
            graph.entry(name(from)).or_default().insert(name(to));
        }
    }
    graph
}

/// For each module that is a file, the others of its crate that it uses, except in unit tests.
fn imports(source: &Path) -> Graph<Module> {
    let mut modules: BTreeMap<Module, PathBuf> = BTreeMap::new();
    let mut folders = vec![source.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder of sources") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|kind| kind == "rs") {
                let inner = path.strip_prefix(source).expect("a path inside").with_extension("");
                let mut module: Module =
                    inner.iter().map(|part| part.to_string_lossy().into_owned()).collect();
                module.pop_if(|last| matches!(last.as_str(), "mod" | "lib"));
                modules.insert(module, path);
            }
        }
    }
    modules.retain(|module, _| module.last().is_none_or(|name| name != "tests"));
    modules
        .iter()
        .map(|(module, path)| {
            let file = syn::parse_file(&fs::read_to_string(path).expect("a source"));
            let file = file.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            let mut paths = PathCollector::default();
            syn::visit::Visit::visit_file(&mut paths, &file);
            let mut named = resolve(module, &paths.found, &modules);
            named.remove(module);
            (module.clone(), named)
        })
        .collect()
}

/// Collects every path in a file; `use` trees are flattened.
#[derive(Default)]
struct PathCollector {
    found: Vec<(bool, Vec<String>)>,
}

impl<'ast> syn::visit::Visit<'ast> for PathCollector {
    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        let is_test = module.attrs.iter().any(|attribute| {
            attribute.path().is_ident("cfg")
                && attribute.parse_args::<syn::Ident>().is_ok_and(|name| name == "test")
        });
        if !is_test {
            syn::visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        flatten_use_tree(&item.tree, &mut Vec::new(), &mut self.found);
    }

    fn visit_visibility(&mut self, _: &'ast syn::Visibility) {}

    fn visit_macro(&mut self, one: &'ast syn::Macro) {
        self.visit_path(&one.path);
        // The contents of macros are not parsed, so find paths in their text.
        let text = one.tokens.to_string().replace(" :: ", "::");
        let words = text.split(|c: char| !(c.is_alphanumeric() || "_:`".contains(c)));
        // A path in backticks is a link in a doc comment, which is no import outside a macro either.
        for word in words.filter(|word| word.contains("::") && !word.contains('`')) {
            let parts = word.split("::").filter(|part| !part.is_empty());
            self.found.push((false, parts.map(str::to_owned).collect()));
        }
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        if path.segments.len() > 1 {
            let parts = path.segments.iter().map(|segment| segment.ident.to_string());
            self.found.push((false, parts.collect()));
        }
        syn::visit::visit_path(self, path);
    }
}

fn flatten_use_tree(
    tree: &syn::UseTree,
    before: &mut Vec<String>,
    found: &mut Vec<(bool, Vec<String>)>,
) {
    match tree {
        syn::UseTree::Path(path) => {
            before.push(path.ident.to_string());
            flatten_use_tree(&path.tree, before, found);
            before.pop();
        }
        syn::UseTree::Group(group) => {
            group.items.iter().for_each(|item| flatten_use_tree(item, before, found));
        }
        syn::UseTree::Name(syn::UseName { ident })
        | syn::UseTree::Rename(syn::UseRename { ident, .. }) => {
            found.push((true, [&before[..], &[ident.to_string()]].concat()));
        }
        syn::UseTree::Glob(_) => found.push((true, before.clone())),
    }
}

/// Resolves paths to modules. An imported module can also be referred to by its last segment.
fn resolve(
    from: &Module,
    paths: &[(bool, Vec<String>)],
    modules: &BTreeMap<Module, PathBuf>,
) -> BTreeSet<Module> {
    let mut imported: BTreeMap<&str, Module> = BTreeMap::new();
    let mut named = BTreeSet::new();
    let uses = paths.iter().filter(|(is_use, _)| *is_use);
    for (is_use, path) in uses.chain(paths.iter().filter(|(is_use, _)| !is_use)) {
        let mut rest = &path[..];
        let mut at = from.clone();
        match rest.first().map(String::as_str) {
            Some("crate") => at.clear(),
            Some("self") => {}
            Some("super") => {
                while rest.first().is_some_and(|part| part == "super") {
                    at.pop();
                    rest = &rest[1..];
                }
            }
            Some(first) => match imported.get(first) {
                Some(module) if !is_use => at.clone_from(module),
                _ if modules.contains_key(&[&from[..], &[first.to_owned()]].concat()) => {
                    at.push(first.to_owned());
                }
                _ => continue,
            },
            None => continue,
        }
        if path.first().is_some_and(|first| first != "super") {
            rest = &rest[1..];
        }
        while let Some(part) = rest.first()
            && modules.contains_key(&[&at[..], std::slice::from_ref(part)].concat())
        {
            at.push(part.clone());
            rest = &rest[1..];
        }
        if *is_use
            && rest.iter().all(|part| part == "self")
            && let Some(last) = path.iter().rfind(|part| *part != "self")
        {
            imported.insert(last, at.clone());
        }
        if modules.contains_key(&at) {
            named.insert(at);
        }
    }
    named
}

/// Groups that all depend on each other, directly or indirectly.
fn find_cycles(imports: &Graph<String>) -> Vec<Vec<String>> {
    let reached: BTreeMap<&String, BTreeSet<&String>> = imports
        .keys()
        .map(|file| {
            let mut seen = BTreeSet::new();
            let mut pending: Vec<&String> = imports[file].iter().collect();
            while let Some(next) = pending.pop() {
                if seen.insert(next) {
                    pending.extend(imports.get(next).into_iter().flatten());
                }
            }
            (file, seen)
        })
        .collect();
    let mut found: BTreeSet<Vec<String>> = BTreeSet::new();
    for (file, seen) in reached.iter().filter(|(file, seen)| seen.contains(**file)) {
        let circle = seen
            .iter()
            .filter(|other| reached.get(**other).is_some_and(|back| back.contains(*file)));
        found.insert(circle.map(|other| (*other).clone()).collect());
    }
    found.into_iter().collect()
}
