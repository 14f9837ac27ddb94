//! Trees shrink when rows are deleted.

use super::*;

fn removed(from: u32, count: u32) -> BTreeMap<Vec<u8>, Option<Vec<u8>>> {
    many(from, count, "").into_keys().map(|key| (key, None)).collect()
}

fn bytes_on_disc(place: &TempDirectory) -> u64 {
    files(&place.0).iter().map(|file| fs::metadata(file).unwrap().len()).sum()
}

/// Regression: tombstones, and the rows they shadowed, were only compacted at the size threshold for ordinary
/// files.
#[test]
fn a_tree_whose_rows_are_removed_gives_their_room_back() {
    let place = TempDirectory::new();
    let tree = place.trees().create(1, 1).unwrap();
    ingest(&*tree, &many(0, 20_000, &"some text ".repeat(10))).unwrap();
    tree.compact(&Arc::default()).unwrap();
    let full = bytes_on_disc(&place);
    ingest(&*tree, &removed(1, 19_999)).unwrap();
    tree.compact(&Arc::default()).unwrap();
    let entries = tree.entries();
    assert_eq!((entries.all, entries.tombstones), (1, 0));
    assert!(bytes_on_disc(&place) < full / 50, "{} of {full} bytes", bytes_on_disc(&place));
    assert_eq!(all(&*tree, false).unwrap().len(), 1);
}

#[test]
fn a_tree_that_is_written_at_one_end_and_emptied_at_the_other_keeps_its_size() {
    let place = TempDirectory::new();
    let tree = place.trees().create(1, 1).unwrap();
    for round in 0..60 {
        let mut changes = many(round * 500, 500, "job ");
        changes.extend(removed(round.saturating_sub(1) * 500, if round == 0 { 0 } else { 500 }));
        ingest(&*tree, &changes).unwrap();
        tree.compact(&Arc::default()).unwrap();
        let entries = tree.entries();
        assert!(entries.all < 2_000, "{entries:?} after {round} rounds");
    }
}

#[test]
fn a_compaction_that_is_ended_leaves_all_rows_and_no_file() {
    let place = TempDirectory::new();
    let tree = place.trees().create(1, 1).unwrap();
    ingest(&*tree, &many(0, 60_000, "first ")).unwrap();
    ingest(&*tree, &removed(0, 20_000)).unwrap();
    let runs = || fs::read_dir(place.0.join("1.1/tables")).unwrap().count();
    let before = runs();
    let ended = Arc::new(AtomicBool::new(false));
    std::thread::scope(|scope| {
        let compacting = scope.spawn(|| tree.compact(&ended));
        // An extra file shows that the compaction has started writing.
        while runs() <= before && !compacting.is_finished() {
            std::thread::yield_now();
        }
        ended.store(true, Ordering::SeqCst);
        compacting.join().expect("the compaction").expect("that it was ended is no failure");
    });
    assert!(runs() <= before, "{} files, {before} before", runs());
    assert_eq!(all(&*tree, false).unwrap().len(), 40_000);
    tree.compact(&Arc::default()).unwrap();
    assert_eq!((tree.entries().all, all(&*tree, false).unwrap().len()), (40_000, 40_000));
}
