//! Tests a tree against a vector and checks its shape.

use super::*;

fn check(node: &Child) -> usize {
    assert_eq!(node.prefix, node.first().map_or(0, prefix_of));
    match &node.node {
        Node::Page(page) => assert_eq!(page.len(), node.count),
        Node::Branch(children) => {
            assert!(!children.is_empty() && children.len() <= MAX_CHILDREN, "{}", children.len());
            let depths: Vec<usize> = children.iter().map(check).collect();
            assert!(depths.windows(2).all(|pair| pair[0] == pair[1]), "all pages are equally deep");
            assert_eq!(children.iter().map(|child| child.count).sum::<usize>(), node.count);
            return depths[0] + 1;
        }
    }
    0
}

fn pages(node: &Child) -> usize {
    match &node.node {
        Node::Page(_) => 1,
        Node::Branch(children) => children.iter().map(pages).sum(),
    }
}

#[test]
fn random_changes_do_what_they_do_to_a_vector() {
    for seed in 0..20_u64 {
        let mut random = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
        let mut next = |below: usize| {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            (random % below.max(1) as u64) as usize
        };
        let (mut sequence, mut model): (Tree, Vec<Vec<u8>>) = Default::default();
        let mut kept = Vec::new();
        for step in 0..4_000 {
            let len = model.len();
            // The sequence grows at first and then shrinks.
            match next(20) {
                0..2 => sequence.insert(0, &[&[1], b"first"]),
                2..5 => sequence.insert(len, &[&vec![2; next(40)]]),
                5..9 => {
                    sequence.insert(next(len + 1), &[&vec![3; next(if seed % 5 == 0 { 3_000 } else { 30 })]])
                }
                9 if step % 7 == 0 => {
                    let (from, to) = (next(len), next(len));
                    if from < to {
                        sequence.remove_range(from, to);
                        model.drain(from..to);
                    }
                    assert_eq!(sequence.len(), model.len());
                    continue;
                }
                _ if step > 2_000 || next(3) == 0 => {
                    let at = next(len);
                    sequence.remove(at);
                    if at < len {
                        model.remove(at);
                    }
                    continue;
                }
                _ => continue,
            }
            // Find the inserted element by comparing with the model.
            let at = (0..len).find(|at| sequence.get(*at) != Some(&model[*at])).unwrap_or(len);
            model.insert(at, sequence.get(at).unwrap().to_vec());
            if step % 500 == 0 {
                kept.push((sequence.clone(), model.clone()));
            }
        }
        kept.push((sequence, model));
        for (sequence, model) in kept {
            check(&sequence.root);
            assert!(sequence.range(0..sequence.len()).eq(model.iter().map(Vec::as_slice)), "seed {seed}");
            let from = model.len() / 3;
            assert!(
                sequence
                    .range(from.min(sequence.len())..sequence.len())
                    .eq(model[from..].iter().map(Vec::as_slice))
            );
            assert_eq!(sequence.bytes, model.iter().map(Vec::len).sum::<usize>());
        }
    }
}

#[test]
fn pages_stay_filled_whatever_is_removed_and_however_short_elements_are() {
    let mut thinned = Tree::default();
    (0..20_000_u32).for_each(|at| thinned.insert(thinned.len(), &[&at.to_be_bytes(), &[0; 12]]));
    for place in (0..20_000).rev().filter(|place| place % 90 != 0) {
        thinned.remove(place);
    }
    assert!(pages(&thinned.root) < 20, "{}", pages(&thinned.root));
    let mut empty = Tree::default();
    (0..5_000).for_each(|at| empty.insert(at / 2, &[b""]));
    check(&empty.root);
    assert!((20..100).contains(&pages(&empty.root)), "{}", pages(&empty.root));
}

#[test]
fn pages_are_full_where_a_list_grows_at_its_ends() {
    let (mut queue, mut stack) = (Tree::default(), Tree::default());
    for at in 0..50_000_u32 {
        queue.insert(queue.len(), &[&at.to_be_bytes(), &[0; 12]]);
        stack.insert(0, &[&at.to_be_bytes(), &[0; 12]]);
    }
    for sequence in [&queue, &stack] {
        check(&sequence.root);
        assert!(pages(&sequence.root) <= 50_000 * 16 / page::BYTES + 10, "{}", pages(&sequence.root));
    }
    assert_eq!(queue.search(|_| None, |element| element < &777_u32.to_be_bytes()[..]), 777);
    assert_eq!(queue.search(|_| None, |_| true), 50_000);
    assert_eq!(queue.search(|_| None, |_| false), 0);
    (0..queue.len()).rev().for_each(|last| queue.remove(last / 2));
    assert_eq!((queue.len(), queue.bytes, pages(&queue.root)), (0, 0, 1));
}

#[test]
fn a_search_by_prefix_finds_what_a_plain_search_finds() {
    let mut sequence = Tree::default();
    for at in 0..20_000_u64 {
        // Equal prefixes span several pages.
        let prefix = (at * 7 % 50).to_be_bytes();
        let new = [prefix, (at * 7_919 % 10_007).to_be_bytes()].concat();
        let sought = u64::from_be_bytes(prefix);
        let position = sequence
            .search(|other| (other != sought).then_some(other < sought), |element| element < &new[..]);
        assert_eq!(position, sequence.search(|_| None, |element| element < &new[..]));
        sequence.insert(position, &[&new]);
        if at % 5 == 0 {
            sequence.remove(position / 2);
        }
    }
    check(&sequence.root);
}
