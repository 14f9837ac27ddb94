//! Uploads of backup files.

use std::path::Path;

use mnemon_backup::{
    BackupKey, BackupOptions, BackupPaths, BackupReader, Backups, Rewritten, open_file_with_key, rewrite,
};
use mnemon_table::schema::Kind;

use crate::{backup, catalog, people};

#[tokio::test]
async fn only_a_complete_upload_becomes_a_backup() {
    let (catalog, directory) = (catalog(), Path::new(env!("CARGO_TARGET_TMPDIR")).join("uploads"));
    drop(std::fs::remove_dir_all(&directory));
    catalog.admin().create(people(Kind::Set)).await.unwrap();
    let file = backup(&catalog).await;
    let backups = Backups::new(catalog, "n1", BackupPaths { backups: Some(directory.clone()), data: None });
    let upload = async |name, offset, chunk: &[u8]| {
        backups.upload(name, offset, chunk.to_vec()).await.map_err(|cause| cause.word())
    };

    assert_eq!(upload("../a", 0, &file).await, Err("BADNAME"));
    assert_eq!(upload("a", 0, &file[..99]).await, Ok(99));
    assert!(backups.finish_upload("a").await.unwrap_err().is_damage());
    assert_eq!(upload("a", 0, &file[..99]).await, Ok(99));
    assert_eq!(upload("a", 100, &file[100..]).await, Err("ERR"));
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 0);

    assert_eq!(upload("a", 0, &file[..99]).await, Ok(99));
    assert_eq!(upload("a", 99, &file[99..]).await, Ok(file.len() as u64));
    backups.finish_upload("a").await.unwrap();
    assert_eq!(upload("a", 0, &file).await, Err("EXISTS"));
    assert_eq!(std::fs::read(directory.join("a.backup")).unwrap(), file);
}

#[tokio::test]
async fn uploaded_and_rewritten_backups_are_encrypted_if_there_is_a_key() {
    let (catalog, directory) = (catalog(), Path::new(env!("CARGO_TARGET_TMPDIR")).join("encrypted-uploads"));
    drop(std::fs::remove_dir_all(&directory));
    catalog.admin().create(people(Kind::Set)).await.unwrap();
    let (file, key) = (backup(&catalog).await, "1f".repeat(32).parse::<BackupKey>().unwrap());
    let mut options = BackupOptions::default();
    options.key = Some(key.clone());
    let paths = BackupPaths { backups: Some(directory.clone()), data: None };
    let backups = Backups::with_options(catalog, "n1", paths, options);
    backups.upload("a", 0, file).await.unwrap();
    let summary = backups.finish_upload("a").await.unwrap();
    assert!(backups.describe().await.unwrap()[0].encrypted);

    let open = || open_file_with_key(&directory.join("a.backup"), Some(&key));
    let (copy, _) = rewrite(
        open,
        ("b", [9; 16], Vec::new()),
        |table| Ok(Some(table.clone())),
        |_, _| Ok(Rewritten::AsItIs),
    )
    .unwrap();
    assert_eq!(BackupReader::open("b", &copy[..]).unwrap_err().word(), "ENCRYPTED");
    backups.upload("b", 0, copy).await.unwrap();
    assert_eq!(backups.finish_upload("b").await.unwrap().tables, summary.tables);
}
