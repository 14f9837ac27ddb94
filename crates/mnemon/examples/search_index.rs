//! A search index that stays current through kills.
//!
//! A consumer reads the changes of `articles`, and updates the table `words` in the transaction that moves its position.
//! Wherever the process is killed, each change therefore takes effect once. Each round checks the index against
//! the articles, and then edits them. Given a data directory, it never ends, so kill it at any moment and start it again:
//!
//! ```text
//! cargo run --example search_index -- /tmp/search-index
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::collections::BTreeSet;

use mnemon::history::{Consumer, Cursor, History};
use mnemon::{Error, Kind, Node, NodeBuilder, Record, Table, Transaction};
use serde::{Deserialize, Serialize};

const TOPICS: [&str; 5] = ["raft", "logs", "clocks", "caches", "queues"];
const EDITS: usize = 2_000;

#[derive(Debug, Record, Serialize, Deserialize)]
struct Article {
    id: u32,
    title: String,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Record, Serialize, Deserialize)]
struct Word {
    word: String,
    article: u32,
}

fn words_of(article: &Article) -> impl Iterator<Item = Word> {
    article.title.split(' ').map(|word| Word { word: word.to_owned(), article: article.id })
}

/// Applies the next batch to the index. Returns whether it has the article with this title.
async fn index(
    node: &Node,
    consumer: &Consumer<Article>,
    words: &Table<Word>,
    title: &str,
) -> Result<bool, Error> {
    let batch = &match consumer.next().await {
        Err(Error::HistoryLost { .. }) => return consumer.reset(Cursor::snapshot()).await.map(|()| false),
        batch => batch?,
    };
    if batch.is_reset {
        // This is safe to repeat, because the batch stays the next one until it is acknowledged.
        words.clear().await?;
    }
    let update = |tx: Transaction| async move {
        for change in &batch.changes {
            for word in change.old.iter().flat_map(words_of) {
                tx.delete_object(words, &word).await?;
            }
            for word in change.new.iter().flat_map(words_of) {
                tx.write(words, &word).await?;
            }
        }
        tx.ack(batch).await
    };
    node.transaction(update).await?;
    Ok(batch.changes.iter().flat_map(|change| &change.new).any(|article| article.title == title))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = std::env::args().nth(1);
    let node = directory.iter().fold(Node::builder(), NodeBuilder::data).start().await?;
    let articles: Table<Article> = node.open_or_create("articles").await?;
    let words: Table<Word> = node.open_or_create("words").kind(Kind::Bag).await?;
    node.set_history("articles", History::default()).await?;
    let consumer = articles.consumer("search", Cursor::snapshot()).await?.batch_size(100);
    for round in 0..if directory.is_some() { usize::MAX } else { 3 } {
        let title = format!("round {round} of {}", std::process::id());
        articles.write(&Article { id: 0, title: title.clone() }).await?;
        while !index(&node, &consumer, &words, &title).await? {}
        let expected = BTreeSet::from_iter(articles.find().all().await?.iter().flat_map(words_of));
        assert_eq!(BTreeSet::from_iter(words.find().all().await?), expected);
        println!("the index is current: {} articles are about raft", words.lookup("raft").await?.len());
        for (id, edit) in (1..50).cycle().zip(round..round + EDITS) {
            let title = format!("{} and {}", TOPICS[edit % 5], TOPICS[edit / 5 % 5]);
            articles.write(&Article { id, title }).await?;
        }
    }
    Ok(())
}
