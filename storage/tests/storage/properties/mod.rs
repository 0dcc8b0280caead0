//! Properties that hold for every generated log, at the newest feature level and through `StateStore::apply`.

mod entries;
mod indexes;
mod references;
mod run;
