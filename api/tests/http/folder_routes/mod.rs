//! The routes that list, change, export and compare the secrets of a folder.

mod changes;
mod fixture;
mod moves;
mod reads;
mod undo;
