//! Tests copies of trees.

use std::sync::Arc;

use mnemon_disc::rows::{LsmTrees, RowTree, RowTrees};

use super::TempDirectory;

fn write(tree: &dyn RowTree, value: u8) {
    tree.ingest(&mut std::iter::once((b"key".to_vec(), Some(vec![value])))).expect("a write");
    tree.compact(&Arc::default()).expect("a compaction");
}

fn read(tree: &dyn RowTree) -> u8 {
    tree.get(b"key").expect("a read").expect("a value")[0]
}

#[test]
fn a_copy_is_independent_of_its_original() {
    let directory = TempDirectory::new();
    let trees = LsmTrees::new(&directory.0, 1 << 20);
    let original = trees.create(7, 1).expect("a tree");
    write(&*original, 1);
    trees.copy(7, 1, 2).expect("a copy of an open tree");
    trees.retain(&[(7, 1), (7, 2)]).expect("a cleanup");
    (2..10).for_each(|value| write(&*original, value));
    drop(original);
    assert_eq!(read(&*trees.open(7, 1).expect("the original")), 9);

    trees.retain(&[(7, 2)]).expect("a cleanup");
    trees.copy(7, 2, 3).expect("a copy of a closed tree");
    let working = trees.open(7, 3).expect("the second copy");
    assert_eq!(read(&*working), 1);
    (10..20).for_each(|value| write(&*working, value));
    assert_eq!((read(&*trees.open(7, 2).expect("the first copy")), read(&*working)), (1, 19));
}
