//! Decodes rows into a state. In the three largest tables, the parts that rows have in common are decoded only once.

use std::collections::HashMap;

use conclave_domain::model::effect::Row;
use conclave_domain::state::builder::{InternedPermission, StateBuilder};

use super::scan::Chunk;
use crate::error::StorageError;
use crate::keys::{self, Table};

#[expect(clippy::wildcard_enum_match_arm, reason = "any table can be decoded row by row")]
pub(super) fn add_rows(builder: &mut StateBuilder, chunk: &Chunk) -> Result<(), StorageError> {
    match chunk.table {
        Table::Resource => add_resources(builder, chunk),
        Table::Permission => add_permissions(builder, chunk),
        Table::Secret => add_secret_versions(builder, chunk),
        _ => chunk.rows().try_for_each(|(key, value)| add_row(builder, key, value)),
    }
}

fn add_row(builder: &mut StateBuilder, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
    keys::decode_row(key, value).map(|row| builder.add(&row))
}

/// The resources of one policy load have equal records.
fn add_resources(builder: &mut StateBuilder, chunk: &Chunk) -> Result<(), StorageError> {
    let mut previous = None;
    for (key, value) in chunk.rows() {
        if let (Some((bytes, record)), (id, [])) = (&previous, keys::split_resource(key))
            && *bytes == value
        {
            let id = keys::resource_text(chunk.table, id)?;
            builder.copy_resource(id, record).map_err(keys::invalid_id(chunk.table))?;
        } else if let Row::Resource(id, record) = keys::decode_row(key, value)? {
            previous = Some((value, builder.add_resource(&id, &record)));
        }
    }
    Ok(())
}

struct PermissionRow<'a> {
    key: &'a [u8],
    resource: &'a [u8],
    /// The rest of the key, and the value.
    permission: (&'a [u8], &'a [u8]),
}

/// Most permissions differ from an earlier one only in their resource, and neighboring resources have the same ones.
fn add_permissions(builder: &mut StateBuilder, chunk: &Chunk) -> Result<(), StorageError> {
    let rows = chunk.rows().map(|(key, value)| {
        let (resource, rest) = keys::split_resource(key);
        PermissionRow { key, resource, permission: (rest, value) }
    });
    let rows: Vec<_> = rows.collect();
    let by_resource: Vec<_> = rows.chunk_by(|one, next| one.resource == next.resource).collect();
    let groups = by_resource.chunk_by(|one, next| {
        one.iter().map(|row| row.permission).eq(next.iter().map(|row| row.permission))
    });
    let mut interned = HashMap::<_, InternedPermission>::new();
    for group in groups {
        let resources = group.iter().map(|rows| keys::resource_text(chunk.table, rows[0].resource));
        let resources = resources.collect::<Result<Vec<_>, _>>()?;
        let (mut known, mut all) = (Vec::new(), Vec::new());
        for row in group[0] {
            if let Some(permission) = interned.get(&row.permission) {
                known.push(permission.clone());
                all.push(permission.clone());
            } else if let Row::Permission(key, record) =
                keys::decode_row(row.key, row.permission.1)?
            {
                let permission = builder.add_permission(&key, &record);
                all.push(permission.clone());
                interned.insert(row.permission, permission);
            }
        }
        // The first resource already has the permissions that were just decoded.
        for (resources, permissions) in [(&resources[..1], known), (&resources[1..], all)] {
            builder
                .copy_permissions(resources, &permissions)
                .map_err(keys::invalid_id(chunk.table))?;
        }
    }
    Ok(())
}

fn add_secret_versions(builder: &mut StateBuilder, chunk: &Chunk) -> Result<(), StorageError> {
    for (key, value) in chunk.rows() {
        let (id, rest) = keys::split_resource(key);
        if let Some((version, record)) = keys::decode_secret_version(rest, value)? {
            let id = keys::resource_text(chunk.table, id)?;
            builder
                .add_secret_version(id, version, record)
                .map_err(keys::invalid_id(chunk.table))?;
        } else {
            add_row(builder, key, value)?;
        }
    }
    Ok(())
}
