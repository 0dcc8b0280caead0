//! Limits for policy texts. Planning takes a few seconds at most for texts within them; others are
//! rejected early, with the location where the limit was exceeded.

/// Longest policy text, in bytes. It also limits the values and tags of a text, counting each use of an
/// alias or a tag prefix.
pub const TEXT_BYTES_MAX: usize = 10 << 20;
/// Most YAML nodes in one text, counting each use of an alias. A record has two to ten.
pub const NODES_MAX: usize = 1_000_000;
/// With aliases expanded, a text of N nodes may have at most `ALIASED_NODES + ALIASED_FACTOR * N`.
/// Real policies stay far below.
pub const ALIASED_FACTOR: usize = 10;
/// See [`ALIASED_FACTOR`].
pub const ALIASED_NODES: usize = 100_000;
/// Deepest nesting of sequences and mappings. Each nested policy takes two levels.
pub const DEPTH_MAX: usize = 200;
/// Longest single value or tag, in bytes.
pub const SCALAR_BYTES_MAX: usize = 64 << 10;
/// Most rows (records, grants, permits) that one text may declare. `!grant` and `!permit` multiply
/// lists, so a short text can declare very many.
pub const ROWS_MAX: usize = 750_000;
/// Most bytes of full ids, privileges and paths that resolving a text may produce. Each id repeats the
/// path of its policy, and each row of a `!permit` repeats a role, a resource and a privilege.
pub const RESOLVED_BYTES_MAX: usize = 128 << 20;
