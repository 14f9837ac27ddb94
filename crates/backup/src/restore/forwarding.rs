//! Restores the local tables of other nodes. Each node receives a backup of its own tables, and restores that.

use std::io::Read;

use mnemon_store::Limits;

use super::homes::Homes;
use super::{RestorePlan, Restored, RestoredTable, Stop};
use crate::coverage::{ALL_TABLES, label, node_of_label, table_of_label};
use crate::create::random_id;
use crate::error::BackupError;
use crate::format::BackupHeader;
use crate::jobs::Task;
use crate::names;
use crate::peers::{OtherNode, Request};
use crate::reader::{BackupReader, Part, Summary};
use crate::writer::BackupWriter;

const CHUNK_BYTES: usize = 1 << 20;

pub(super) async fn restore_on_other_nodes<R: Read>(
    open: impl FnOnce() -> Result<BackupReader<R>, BackupError>,
    (plan, homes): (&RestorePlan, &Homes),
    limits: &Limits,
    restored: &mut Restored,
) -> Result<(), Stop> {
    if !homes.has_other_nodes() {
        return Ok(());
    }
    let mut reader = open().map_err(|cause| Stop { table: String::new(), cause, sealed: false })?;
    let mut labels = reader.header().meta.tables.clone();
    labels.retain(|label| homes.other_node(label).is_some());
    for labels in labels.chunk_by(|one, next| node_of_label(one) == node_of_label(next)) {
        let Some(node) = homes.other_node(&labels[0]) else { continue };
        let stop = |cause, sealed| Stop { table: label(Some(&node.name), ALL_TABLES), cause, sealed };
        let name = upload(&mut reader, labels, node, limits).await.map_err(|cause| stop(cause, false))?;
        let tables =
            labels.iter().map(|label| (table_of_label(label).to_owned(), plan.mode_of(label))).collect();
        let task = Task::Restore(name.clone(), RestorePlan { tables, ..RestorePlan::default() });
        // After a failure the file stays, because the node may still be reading it.
        let done: Restored = node.run(task).await.map_err(|cause| stop(cause, true))?;
        drop(node.exchange(&Request::Remove(name), &[]).await);
        let with_node =
            |table: RestoredTable| RestoredTable { name: label(Some(&node.name), &table.name), ..table };
        restored.tables.extend(done.tables.into_iter().map(with_node));
    }
    Ok(())
}

/// Copies the tables with these labels into a new backup on `node`, and returns its name.
async fn upload(
    reader: &mut BackupReader<impl Read>,
    labels: &[String],
    node: &OtherNode,
    limits: &Limits,
) -> Result<String, BackupError> {
    let name = format!("restoring-{}", names::random_text());
    let mut header = BackupHeader { id: random_id(), ..reader.header().clone() };
    header.meta.tables = labels.iter().map(|label| table_of_label(label).to_owned()).collect();
    let (mut writer, mut offset) = (BackupWriter::new(&name, Vec::new(), &header)?, 0);
    writer.piece_bytes = limits.allowed_piece_bytes();
    for label in labels {
        loop {
            let is_wanted = reader.label() == label;
            match reader.next_part()?.ok_or_else(|| reader.incomplete_table_error())? {
                _ if !is_wanted => {}
                Part::Table(table) => writer.begin_table(&table)?,
                Part::Rows(block) => block.rows().try_for_each(|row| writer.push(&row?))?,
                Part::TableEnd { .. } => break,
            }
            if writer.output().len() >= CHUNK_BYTES {
                send(node, &name, &mut offset, std::mem::take(writer.output())).await?;
            }
        }
    }
    send(node, &name, &mut offset, writer.finish()?.0).await?;
    node.run::<Summary>(Task::FinishUpload(name.clone())).await.map(|_| name)
}

async fn send(node: &OtherNode, name: &str, offset: &mut u64, bytes: Vec<u8>) -> Result<(), BackupError> {
    for chunk in bytes.chunks(CHUNK_BYTES) {
        node.exchange(&Request::Upload { name: name.to_owned(), offset: *offset }, chunk).await?;
        *offset += chunk.len() as u64;
    }
    Ok(())
}
