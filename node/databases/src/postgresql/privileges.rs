//! Finds the privileges of a role with which a leased user could keep access after its lease.

use postgres_protocol::escape::escape_literal;

use super::connection::Login;
use crate::error::DatabaseError;

const SERVER_ACCESS_ROLES: &str =
    "'pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files'";
const CATALOGS_WITHOUT_CODE: &str = "'pg_largeobject'::regclass, 'pg_default_acl'::regclass";

/// Defines `granted` as a role and all roles of which it is a member. Unlike `pg_has_role`, this does not visit every
/// user of every lease.
fn with_granted(role: &str) -> String {
    format!(
        "WITH RECURSIVE granted (id, is_admin) AS ( \
             SELECT oid, false FROM pg_roles WHERE rolname = {}::name \
             UNION SELECT roleid, admin_option FROM pg_auth_members JOIN granted ON member = id)",
        escape_literal(role)
    )
}

/// A session can change the password of any role that it acts as, and would keep that login after its lease. With
/// `CREATEROLE` it can create a login, with `ADMIN OPTION` it can give its access to another, and access to the
/// server's files or programs leads to that of a superuser.
///
/// Memberships without the `SET` option count too, because an inherited ownership can run code as the owner.
pub(super) async fn refuse_lasting_access(
    login: &mut Login,
    role: &str,
) -> Result<(), DatabaseError> {
    let query = format!(
        "{} SELECT privilege FROM (SELECT ( \
             SELECT CASE WHEN rolsuper THEN 'SUPERUSER' \
                 WHEN rolcreaterole THEN 'CREATEROLE' \
                 WHEN rolcanlogin THEN 'LOGIN' \
                 WHEN is_admin THEN 'a grant WITH ADMIN OPTION' \
                 WHEN rolname IN ({SERVER_ACCESS_ROLES}) THEN 'the privileges of ' || rolname END \
             FROM pg_roles WHERE oid = id) AS privilege FROM granted) AS privileges \
         WHERE privilege IS NOT NULL",
        with_granted(role)
    );
    let privilege = login.transact(&query).await?.pop();
    privilege.map_or(Ok(()), |privilege| Err(DatabaseError::lasting_access(role, &privilege)))
}

/// Describes a privilege with which a role can leave code behind, such as a trigger, a view or a column default. That
/// code runs in the sessions of later users, and can set their passwords.
///
/// Temporary objects end with their session, and large objects contain no code. For other databases, the catalog shows
/// only that the role has some privilege.
pub(super) async fn stored_code_privilege(
    login: &mut Login,
    role: &str,
) -> Result<Option<String>, DatabaseError> {
    let query = format!(
        "{} SELECT 'CREATEDB' FROM granted JOIN pg_roles ON oid = id WHERE rolcreatedb \
         UNION ALL SELECT 'CREATE on a database' FROM granted, pg_database \
             WHERE has_database_privilege(id, oid, 'CREATE') \
         UNION ALL SELECT 'CREATE on a schema' FROM granted, pg_namespace \
             WHERE nspname !~ '^pg_(toast_)?temp_' AND has_schema_privilege(id, oid, 'CREATE') \
         UNION ALL SELECT 'objects of its own' \
             FROM granted JOIN pg_shdepend ON refobjid = id LEFT JOIN pg_database ON oid = dbid \
             WHERE refclassid = 'pg_authid'::regclass AND deptype = 'o' \
                 AND classid NOT IN ({CATALOGS_WITHOUT_CODE}) \
                 AND CASE WHEN datname = current_database() THEN ( \
                     SELECT identity IS NOT NULL AND coalesce(schema, '') !~ '^pg_(toast_)?temp' \
                     FROM pg_identify_object(classid, objid, 0)) ELSE dbid = 0 END \
         UNION ALL SELECT 'TRIGGER on a table' FROM granted, pg_class \
             WHERE relacl IS NOT NULL AND relpersistence <> 't' \
                 AND has_table_privilege(id, oid, 'TRIGGER') \
         UNION ALL SELECT 'privileges in another database (OID ' || dbid || ')' \
             FROM granted JOIN pg_shdepend ON refobjid = id JOIN pg_database ON oid = dbid \
             WHERE refclassid = 'pg_authid'::regclass AND datname <> current_database() \
                 AND classid NOT IN ({CATALOGS_WITHOUT_CODE}) \
         LIMIT 1",
        with_granted(role)
    );
    Ok(login.transact(&query).await?.pop())
}
