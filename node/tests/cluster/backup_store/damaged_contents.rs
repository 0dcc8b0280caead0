//! Tests of backups that were stored without reading their contents, which may therefore be damaged.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use conclave_domain::types::digest::sha256;
use conclave_server::backup_store::load_key;
use conclave_storage::backup::{
    BackupKeys, BackupOrigin, BackupReader, BackupSource, BackupWriter,
};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::seal::MasterKey;
use conclave_storage::{Datadir, FailPoints, StateStore};
use serde_json::Value;

use super::{
    CREATE, EXIT_FAILED, KEY, SECRET, STORE, assert_error, files, files_of, json, list, path,
    start_with_one_backup, wait_for_problems, wait_for_status_text,
};
use crate::fixture::{LOOPBACK_NAMES, Machine};

/// Flips a bit in the largest table of a backup, and makes all of its hashes match again.
fn damage_contents(file: &Path, key: &MasterKey) {
    let mut reader = BackupReader::open(fs::File::open(file).unwrap(), key).unwrap();
    let mut manifest = reader.contents().manifest.clone();
    let mut contents = vec![Vec::new(); manifest.files.len()];
    let read = reader.read_files(|number, _, bytes| {
        contents[number].extend_from_slice(bytes);
        Ok(())
    });
    read.unwrap();
    let (listed, table) =
        manifest.files.iter_mut().zip(&mut contents).max_by_key(|(listed, _)| listed.len).unwrap();
    let middle = table.len() / 2;
    table[middle] ^= 1;
    listed.sha256 = sha256(table);

    // A simulated disk does not look into the files.
    let datadir =
        Datadir::on_disk(Arc::new(SimDisk::new(1)), Path::new("/node"), FailPoints::new());
    let state = StateStore::open(&datadir.unwrap()).unwrap();
    let mut import = state.import_snapshot(&manifest.encode()).unwrap();
    while let Some((number, offset)) = import.next_chunk() {
        import.write_chunk(number, offset, &contents[number]).unwrap();
    }
    let header = reader.header().clone();
    let origin = BackupOrigin {
        cluster: header.cluster,
        made_at: header.made_at,
        node: header.node,
        node_id: reader.contents().node_id,
        program_version: "0.2.0".to_owned(),
        master_key_source: header.master_key_source,
    };
    let keys = BackupKeys::generate(&reader.contents().root_key).unwrap();
    let source = BackupSource::new(import.finish().unwrap(), state.hold_audit_records()).unwrap();
    let mut writer = BackupWriter::new(origin, source, &keys, key).unwrap();
    let blocks: Vec<_> = std::iter::from_fn(|| writer.next_block().unwrap()).collect();
    fs::write(file, blocks.concat()).unwrap();
}

#[tokio::test]
async fn backup_of_damaged_data_is_not_verified_and_displaces_no_other() {
    let cluster = start_with_one_backup("keep = 2").await;
    let (node, admin) = (cluster.leader().await, cluster.admin().await);
    let (store, key) = (path(&cluster, STORE), path(&cluster, KEY));
    let good = files_of(&list(node).await[0]);
    admin.set_secret(SECRET, &"x".repeat(200_000)).await;
    let bad = files_of(&json(node, &CREATE).await);
    let file = format!("{store}/{}", bad[0]);
    damage_contents(Path::new(&file), &load_key(Path::new(&key)).unwrap());
    for [_, name] in [&good, &bad] {
        let file = format!("{store}/{name}");
        let mut description: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        description.as_object_mut().unwrap().remove("contents_verified");
        fs::write(file, description.to_string()).unwrap();
    }

    for command in ["verify", "rehearse"] {
        let output = node.operator_cli(&["backup", command, &file]).await;
        assert_error(&output, EXIT_FAILED, "earlier backup");
    }
    let machine = Machine::new(LOOPBACK_NAMES);
    let restore = ["restore", "--from", &store, "--backup-key-file", &key];
    assert_error(&machine.cli(&restore).await, EXIT_FAILED, &format!("--name {}", good[0]));

    let created = node.operator_cli(&[&CREATE[..], &["--output=json"]].concat()).await;
    let newest: Value = serde_json::from_str(created.assert_success()).unwrap();
    assert!(created.stderr.contains(&bad[0]), "{}", created.stderr);
    let listed: Vec<_> = list(node).await.iter().map(files_of).collect();
    assert_eq!(listed, [good.clone(), files_of(&newest)]);
    assert!(files(&cluster).contains(&bad[0]));
    machine.cli(&[&restore[..], &["--name", &good[0]]].concat()).await.assert_success();
    admin.set_secret(SECRET, "still served").await;
}

#[tokio::test]
async fn backup_that_cannot_be_unpacked_is_unverified_until_a_later_run_reads_it() {
    let cluster = start_with_one_backup("keep = 1").await;
    let node = cluster.leader().await;
    let scratch = node.path("data/backup-check");
    fs::remove_dir_all(&scratch).unwrap();
    fs::write(&scratch, "not a directory").unwrap();
    let unverified = json(node, &CREATE).await;
    assert_eq!(unverified["verified"], false);
    wait_for_status_text(node, "member n1 cannot unpack it").await;
    let listed = list(node).await;
    assert_eq!(listed.iter().map(|one| one["verified"] == true).collect::<Vec<_>>(), [true, false]);
    let verified_at = listed[0]["backup"]["made_at"].as_str().unwrap();
    wait_for_status_text(node, &format!("backup     {verified_at}")).await;

    fs::remove_file(scratch).unwrap();
    assert_eq!(json(node, &CREATE).await["verified"], true);
    assert!(files(&cluster).contains(&files_of(&unverified)[0].replace(".backup", ".verified")));
    wait_for_problems(node, &[]).await;
}

#[tokio::test]
async fn later_verification_passes_over_failures_and_replaces_no_object() {
    let cluster = start_with_one_backup("").await;
    let (node, store) = (cluster.leader().await, cluster.path(STORE));
    for _ in 0..3 {
        json(node, &CREATE).await;
    }
    let all = list(node).await;
    let [good, bad_magic, bad_format, unavailable] = [0, 1, 2, 3].map(|position| {
        let [data, description] = files_of(&all[position]).map(|name| store.join(name));
        // As 0.2.0 wrote it.
        fs::write(description, all[position]["backup"].to_string()).unwrap();
        data
    });
    for (file, offset) in [(&bad_magic, 0), (&bad_format, 4)] {
        let mut bytes = fs::read(file).unwrap();
        bytes[offset] ^= 0x40;
        fs::write(file, bytes).unwrap();
    }
    fs::remove_file(&unavailable).unwrap();
    std::os::unix::fs::symlink("missing", &unavailable).unwrap();

    let newest = json(node, &CREATE).await;
    let listed = list(node).await;
    let found: Vec<_> = listed.iter().map(|one| (&one["name"], one["verified"] == true)).collect();
    assert_eq!(found, [(&all[0]["name"], true), (&all[3]["name"], false), (&newest["name"], true)]);
    assert!([bad_magic, bad_format].iter().all(|file| file.with_extension("damaged").exists()));
    let description = fs::read_to_string(good.with_extension("json")).unwrap();
    assert_eq!(description, all[0]["backup"].to_string());
}
