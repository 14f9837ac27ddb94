//! Audits that find a bank's accounts by listing its tables, without a transaction of the client.

use mnemon_resp::protocol::Reply;
use serde_json::Value;

use super::{ACCOUNTS, Bank};
use crate::client::{Failure, http, text};
use crate::timeline::{self, Moment};
use crate::workloads::TableClient;
use crate::workloads::rows::records;

/// Returns the side, key and balance of each key that matches a pattern in two databases.
const LIST_KEYS: &str = "local found = {}
for side = 0, 1 do
  redis.call('SELECT', ARGV[side + 2])
  for _, key in ipairs(redis.call('KEYS', ARGV[1])) do
    table.insert(found, {side, key, redis.call('GET', key)})
  end
end
return found";

#[derive(Clone, Copy, Debug)]
pub(super) enum Listing {
    Script,
    Join,
    Export,
}

/// A row that a listing has returned: the side of its table, its key and its balance.
type Row = (usize, String, i64);

impl TableClient {
    /// Draws a listing, and returns it if it suits the bank.
    pub(super) fn listing(&mut self, bank: Bank) -> Option<Listing> {
        let listing = self.random.pick(&[Listing::Script, Listing::Join, Listing::Export]);
        let databases = self.tables_of(bank).iter().filter_map(|table| table.database()).count();
        let suits = match listing {
            Listing::Script => databases == 2,
            Listing::Join => databases == 0,
            Listing::Export => bank.has_one_table(),
        };
        suits.then_some(listing)
    }

    pub(super) async fn audit_listing(&mut self, bank: Bank, listing: Listing) -> Result<(), Failure> {
        let (start, rows) = match listing {
            Listing::Script => (timeline::now(), self.list_by_script(bank).await?),
            Listing::Join => (timeline::now(), self.list_by_join(bank).await?),
            // An export is consistent, but may be outdated.
            Listing::Export => (Moment::default(), self.list_by_export().await?),
        };
        let mut balances = [None; ACCOUNTS];
        for (side, key, balance) in rows {
            if let Some(account) = bank.account_on(side, key.as_bytes()) {
                balances[account] = Some(balance);
            }
        }
        // A join omits an account whose partner is not open yet, and an export can break off.
        if matches!(listing, Listing::Script) || !balances.contains(&None) {
            timeline::reach(format!("audit by {listing:?}"));
            self.record_audit(bank, &format!("{listing:?}"), start, balances.map(Option::unwrap_or_default));
        }
        Ok(())
    }

    async fn list_by_script(&mut self, bank: Bank) -> Result<Vec<Row>, Failure> {
        let [first, second] =
            self.tables_of(bank).map(|table| table.database().unwrap_or_default().to_owned());
        let pattern = format!("{}*", bank.prefix());
        let reply = self.client.call_words(&["EVAL", LIST_KEYS, "0", &pattern, &first, &second]).await?;
        let Reply::Array(rows) = reply else { panic!("the script returned {reply:?}") };
        let row = |row: &Reply| {
            let Reply::Array(parts) = row else { return None };
            let mut parts = parts.iter().filter_map(text);
            Some((parts.next()?.parse().ok()?, parts.next()?, parts.next()?.parse().ok()?))
        };
        Ok(rows.iter().filter_map(row).collect())
    }

    async fn list_by_join(&mut self, bank: Bank) -> Result<Vec<Row>, Failure> {
        let [first, second] = self.tables_of(bank).map(|table| &table.name);
        let join = format!("T.JOIN {first} AS a JOIN {second} AS b ON a.id=b.id SELECT a.id,a.n,b.n");
        let reply = self.client.call(&join).await?;
        let rows = |record| [row_in(&record, 0, ["a.id", "a.n"]), row_in(&record, 1, ["a.id", "b.n"])];
        Ok(records(&reply).flat_map(rows).flatten().collect())
    }

    async fn list_by_export(&mut self) -> Result<Vec<Row>, Failure> {
        let table = self.table();
        let columns = if table.database().is_some() { ["key", "value"] } else { ["id", "n"] };
        let lines = http::export(&self.cluster, self.client.node, &table.name).await?;
        let records = lines.lines().flat_map(serde_json::from_str::<Value>);
        Ok(records.flat_map(|record| [0, 1].map(|side| row_in(&record, side, columns))).flatten().collect())
    }
}

fn row_in(record: &Value, side: usize, [key, balance]: [&str; 2]) -> Option<Row> {
    let balance = record[balance].as_i64().or_else(|| record[balance].as_str()?.parse().ok())?;
    Some((side, record[key].as_str()?.to_owned(), balance))
}
