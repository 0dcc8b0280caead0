//! Expands the [table of rows](crate::model::tables::rows).

use crate::model::facet::Facet;
use crate::types::id::{AccountName, ResourceId};
use crate::types::time::LogIndex;

/// How the state holds a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Memory {
    /// The row is stored only on disk.
    No,
    /// In the given collection.
    Plain,
    /// In the given map, by the ID of a resource. Deleting the resource deletes the row.
    PerResource,
    /// With indexes, which `state/write.rs` maintains.
    Indexed,
}

/// What the journal keeps of a row, so that a change can be undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Journaled {
    /// Nothing. An undo that would delete the row together with its record reports a conflict.
    No,
    /// Nothing. An undo deletes the row together with its record.
    Disposable,
    /// Its value before and after each change.
    Policy,
    /// The deleted row, in the trash.
    Trash,
    /// Both of these.
    PolicyAndTrash,
    /// The deleted row, which an undo restores only together with its KV path or mount.
    WithPath,
}

/// Finds the places in a value where a staged change may have put the index of its entry.
pub(crate) type LogIndexes<V> = Option<fn(&mut V) -> Vec<&mut LogIndex>>;

pub(crate) type Accounts<'a> = [Option<&'a AccountName>; 2];

pub(crate) type FacetsOfKey<'a> = [Option<(Facet, &'a ResourceId)>; 2];

pub(crate) fn at_most_two<T: Copy, const N: usize>(items: [T; N]) -> [Option<T>; 2] {
    const { assert!(N <= 2, "a key has at most two IDs") };
    [items.first().copied(), items.get(1).copied()]
}

macro_rules! rows {
    (
        other tables { $($(#[$other_doc:meta])+ $other_byte:literal $other:ident,)* }
        $($(#[$enum_doc:meta])+ enum $Row:ident, $Key:ident {$(
            $(#[$doc:meta])+
            $byte:literal $name:ident $(($($key:ident: $Part:ty),+ $(; $prefix:ident: $Prefix:ty)?))?
            -> $Value:ty $(as $table:ident)? {
                format: $format:ident, memory: $memory:ident $(($field:ident: $Store:ty))?,
                revision: $revision:expr, journal: $journal:ident, facets: $facets:expr,
                log_index: $log_index:expr,
            }
            $(include $group:ident($GroupRow:ident, $GroupKey:ident);)?
        )*})*
    ) => {
        rows!(@tables [$($(#[$other_doc])+ $other_byte $other)*] $($($(#[$doc])+ $byte [$($table)? $name] $memory)*)*);

        /// The rows in memory that need no index.
        #[derive(Debug, Default, Clone)]
        pub(crate) struct PlainRows {
            $($($(pub(crate) $field: $Store,)?)*)*
        }

        impl PlainRows {
            /// The rows that are deleted together with a resource.
            pub(crate) fn keys_of(&self, resource: &ResourceId) -> Vec<RowKey> {
                let mut keys = Vec::new();
                $($($(rows!(@if_per_resource $memory, if self.$field.contains_key(resource) {
                    keys.push($Key::$name(resource.clone()));
                });)?)*)*
                keys
            }
        }

        $(
            $(#[$enum_doc])+
            #[derive(Debug, Clone, PartialEq, Eq)]
            pub enum $Row {$(
                $(#[$doc])+ $name($($($Part,)+)? $Value),
                $(#[doc = "A row of a nested table."] $group($GroupRow),)?
            )*}

            #[doc = concat!("The key of a [`", stringify!($Row), "`].")]
            #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
            pub enum $Key {$(
                $(#[$doc])+ $name $(($($Part,)+ $($Prefix)?))?,
                $(#[doc = "A row of a nested table."] $group($GroupKey),)?
            )*}

            #[expect(unused, reason = "all rows expand to the same code")]
            impl $Row {
                pub(crate) const TABLE_BYTES: &[u8] = &[$($byte),*];

                /// The key of this row.
                pub fn key(&self) -> $Key {
                    match self {$(
                        Self::$name($($($key,)+)? value) => $Key::$name $(($($key.clone(),)+ $(value.$prefix)?))?,
                        $(Self::$group(row) => $Key::$group(row.key()),)?
                    )*}
                }

                /// Appends the value. Returns `false`, and appends nothing, if its format is `custom`.
                #[must_use]
                pub fn encode_value(&self, out: &mut Vec<u8>) -> bool {
                    match self {$(
                        Self::$name(.., value) => rows!(@if_derived $format, { codec::append(out, value); true }, false),
                        $(Self::$group(row) => row.encode_value(out),)?
                    )*}
                }

                /// Decodes a row from its key, without the table byte, and its value; `None` if its format is `custom`.
                pub fn decode(table: Table, key: &[u8], value: &[u8]) -> Result<Option<Self>, DecodeError> {
                    $(
                        rows!(@if_derived $format, if table as u8 == $byte {
                            let ($($($key),+)?) = key::decode(key)?;
                            return Ok(Some(Self::$name($($($key,)+)? codec::decode_body("its value", value)?)));
                        }, {});
                        $(if let Some(row) = $GroupRow::decode(table, key, value)? {
                            return Ok(Some(Self::$group(row)));
                        })?
                    )*
                    Ok(None)
                }

                /// How the state holds this row.
                pub fn memory(&self) -> Memory {
                    match self {$(
                        Self::$name(..) => Memory::$memory,
                        $(Self::$group(row) => row.memory(),)?
                    )*}
                }

                pub(crate) fn revised_accounts(&self) -> Accounts<'_> {
                    match self {$(
                        Self::$name($($($key,)+)? _) => at_most_two($revision),
                        $(Self::$group(row) => row.revised_accounts(),)?
                    )*}
                }

                pub(crate) fn log_indexes(&mut self) -> Vec<&mut LogIndex> {
                    match self {$(
                        Self::$name(.., value) => {
                            let find: LogIndexes<$Value> = $log_index;
                            find.map(|find| find(value)).unwrap_or_default()
                        }
                        $(Self::$group(row) => row.log_indexes(),)?
                    )*}
                }

                pub(crate) fn put_into(&self, plain: &mut PlainRows) {
                    match self {$(
                        Self::$name($($($key,)+)? value) => {
                            let key = || ($($($key.clone()),+)?);
                            $(plain.$field.set(key(), Some(value));)?
                        }
                        $(Self::$group(row) => row.put_into(plain),)?
                    )*}
                }

                pub(crate) fn all_in(plain: &PlainRows) -> Vec<Self> {
                    let mut rows = Vec::new();
                    $(
                        let row = |(($($($key),+)?), value): (($($($Part),+)?), $Value)| Self::$name($($($key,)+)? value);
                        $(rows.extend(plain.$field.entries().into_iter().map(row));)?
                        $(rows.extend($GroupRow::all_in(plain).into_iter().map(Self::$group));)?
                    )*
                    rows
                }
            }

            #[expect(unused, reason = "all rows expand to the same code")]
            impl $Key {
                /// Appends the table byte and the parts of the key, as they are declared.
                pub fn encode(&self, out: &mut Vec<u8>) {
                    match self {$(
                        Self::$name $(($($key,)+ $($prefix)?))? => {
                            KeyWriter::new(out, $byte) $($(.part($prefix))? $(.part($key))+)?;
                        }
                        $(Self::$group(key) => key.encode(out),)?
                    )*}
                }

                /// What the journal keeps of this row.
                pub fn journaled(&self) -> Journaled {
                    match self {$(
                        Self::$name { .. } => Journaled::$journal,
                        $(Self::$group(key) => key.journaled(),)?
                    )*}
                }

                pub(crate) fn revised_accounts(&self) -> Accounts<'_> {
                    match self {$(
                        Self::$name $(($($key,)+ ..))? => at_most_two($revision),
                        $(Self::$group(key) => key.revised_accounts(),)?
                    )*}
                }

                pub(crate) fn table_byte(&self) -> u8 {
                    match self {$(
                        Self::$name { .. } => $byte,
                        $(Self::$group(key) => key.table_byte(),)?
                    )*}
                }

                pub(crate) fn facets(&self) -> FacetsOfKey<'_> {
                    use Facet::*;
                    match self {$(
                        Self::$name $(($($key,)+ ..))? => at_most_two($facets),
                        $(Self::$group(key) => key.facets(),)?
                    )*}
                }

                pub(crate) fn contains_log_index(&self) -> bool {
                    match self {$(
                        Self::$name { .. } => {
                            let find: LogIndexes<$Value> = $log_index;
                            find.is_some()
                        }
                        $(Self::$group(key) => key.contains_log_index(),)?
                    )*}
                }

                pub(crate) fn find_in(&self, plain: &PlainRows) -> Option<$Row> {
                    match self {$(
                        Self::$name $(($($key,)+ ..))? => {
                            let key = || ($($($key.clone()),+)?);
                            let value: Option<$Value> = None;
                            $(let value: Option<$Value> = plain.$field.value(&key());)?
                            value.map(|value| $Row::$name($($($key.clone(),)+)? value))
                        }
                        $(Self::$group(key) => key.find_in(plain).map($Row::$group),)?
                    )*}
                }

                pub(crate) fn delete_from(&self, plain: &mut PlainRows) {
                    match self {$(
                        Self::$name $(($($key,)+ ..))? => {
                            let key = || ($($($key.clone()),+)?);
                            $(plain.$field.set(key(), None::<&$Value>);)?
                        }
                        $(Self::$group(key) => key.delete_from(plain),)?
                    )*}
                }
            }
        )*
    };
    (
        @tables [$($(#[$other_doc:meta])+ $other_byte:literal $other:ident)*]
        $($(#[$doc:meta])+ $byte:literal [$table:ident $($row:ident)?] $memory:ident)*
    ) => {
        /// The tables of the state database, by the first byte of their keys.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u8)]
        pub enum Table {
            $($(#[$other_doc])+ $other = $other_byte,)*
            $($(#[$doc])+ $table = $byte,)*
        }

        impl Table {
            /// The tables that hold rows, in the order of their bytes.
            pub const ROWS: [Self; [$($byte),*].len()] = {
                let (mut tables, mut count, mut byte) = ([$(Self::$table),*], 0, 0);
                while count < tables.len() {
                    if let Some(table) = Self::of_rows(byte) {
                        tables[count] = table;
                        count += 1;
                    }
                    byte += 1;
                }
                tables
            };

            /// The table of rows that has this byte.
            pub const fn of_rows(byte: u8) -> Option<Self> {
                match byte {
                    $($byte => Some(Self::$table),)*
                    _ => None,
                }
            }

            /// Whether the state holds its rows.
            pub fn is_in_memory(self) -> bool {
                let memory = match self {
                    $(Self::$other)|* => Memory::No,
                    $(Self::$table => Memory::$memory,)*
                };
                memory != Memory::No
            }

            /// The bounds of its keys: the first, and one past the last.
            pub const fn bounds(self) -> ([u8; 1], [u8; 1]) {
                ([self as u8], [self as u8 + 1])
            }
        }
    };
    (@if_derived derived, $then:expr, $else:expr) => { $then };
    (@if_derived custom, $then:expr, $else:expr) => { $else };
    (@if_per_resource PerResource, $then:expr) => { $then };
    (@if_per_resource Plain, $then:expr) => {};
}
pub(crate) use rows;
