//! Tests of policy loads: scenarios in text files, and properties of random texts.

mod fixture;
mod folders;
mod properties;
mod scenarios;
