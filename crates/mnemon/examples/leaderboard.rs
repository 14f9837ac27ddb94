//! A leaderboard. Points are added without a transaction, and an index on the points yields the top players.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use mnemon::{Error, Node, Record, Table};
use serde::{Deserialize, Serialize};

#[derive(Debug, Record, Serialize, Deserialize)]
struct Player {
    name: String,
    #[index]
    points: i64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder().start().await?;
    let players = node.define::<Player>("players").await?;
    for number in 0..1_000 {
        players.write(&Player { name: format!("player{number}"), points: 0 }).await?;
    }

    // Concurrent increments are never lost.
    let mut games = tokio::task::JoinSet::new();
    for game in 0..20 {
        let players = players.clone();
        games.spawn(async move {
            for number in 0..1_000 {
                let points = (number * 37 + game * 11) % 101;
                players.update_counter(&format!("player{number}"), "points", points).await?;
            }
            Ok::<_, Error>(())
        });
    }
    while let Some(game) = games.join_next().await {
        game??;
    }

    for (place, player) in top(&players, 3).await?.iter().enumerate() {
        println!("{}. {} with {} points", place + 1, player.name, player.points);
    }
    println!("player8 is at place {:?}", rank(&players, "player8").await?);
    node.shutdown().await;
    Ok(())
}

/// Returns the top players, best first. Reads only the records that it returns.
async fn top(players: &Table<Player>, count: usize) -> Result<Vec<Player>, Error> {
    players.find().order_by_descending(Player::POINTS).limit(count).all().await
}

/// Returns a player's rank, starting at 1. Tied players share a rank. Reads the records of all higher-ranked players.
async fn rank(players: &Table<Player>, name: &str) -> Result<Option<u64>, Error> {
    let Some(player) = players.get(name).await? else { return Ok(None) };
    let better = players.find().filter(Player::POINTS.gt(player.points)).count().await?;
    Ok(Some(better + 1))
}
