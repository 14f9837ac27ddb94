//! Rows compete for a few values of a unique index.

use serde_json::json;

use super::TableClient;
use super::rows::records;
use crate::client::Failure;
use crate::invariants::uniqueness;

const SEATS: u64 = 6;
const TICKETS: u64 = 5;

impl TableClient {
    /// Gives tickets to one or two seats, or frees them, and checks the holders of a ticket.
    pub(super) async fn take_tickets(&mut self) -> Result<(), Failure> {
        let (name, era, mut writes) = (self.table().name.clone(), self.table().era(), Vec::new());
        let mut ticket = String::new();
        for _ in 0..self.random.pick(&[1, 1, 2]) {
            let seat = format!("e{era}:seat{}", self.random.below(SEATS));
            ticket = format!("e{era}:ticket{}", self.random.below(TICKETS));
            let record = json!({"id": seat, "n": 0, "ticket": self.random.chance(60).then_some(&ticket)});
            writes.push(format!("T.WRITE {name} {record}"));
        }
        match &writes[..] {
            [only] => self.client.call(only).await.map(drop),
            writes => self.client.transaction(writes).await.map(drop),
        }
        .or_else(|failure| if failure.code == "DUPLICATE" { Ok(()) } else { Err(failure) })?;
        let holders = self.client.call(&format!("T.INDEXREAD {name} ticket \"{ticket}\"")).await?;
        uniqueness::check(self.table(), &Vec::from_iter(records(&holders)));
        Ok(())
    }
}
