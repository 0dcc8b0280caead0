//! Tests of scheduled backups with a real S3 service.

use crate::scripts::run_shipping_script;

#[test]
fn scheduled_backups_survive_failures_and_restore_from_a_bucket() {
    run_shipping_script("backup_s3.py");
}
