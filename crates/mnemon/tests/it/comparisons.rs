//! Every search agrees with Rust's own comparisons of the records that `serde_json` reads back.

mod keys;
mod own_orders;
mod row;
mod synonyms;
mod values;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use futures_util::TryStreamExt as _;
use mnemon::query::{Access, Pattern, Slot};
use mnemon::testing::TestCluster;
use mnemon::{Error, Filter, Find, Node, Placement, Setting, Table, TableBuilder};
use mnemon_testkit::{Random, Seed};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::row::{COLUMNS, Column, Row, row};

/// Creates a table as a version without collations does.
pub(crate) async fn create_as_released<T: Serialize + DeserializeOwned>(node: &Node, table: TableBuilder<T>) {
    node.catalog().admin().create_anywhere(table.schema().unwrap()).await.unwrap();
}

fn indexed(node: &Node) -> TableBuilder<Row> {
    COLUMNS.iter().fold(node.define("rows"), |table, column| table.index(column.name))
}

fn partitioned<T>(table: TableBuilder<T>) -> TableBuilder<T> {
    table.partitioned(2).copies(Placement::Count(1)).ram()
}

fn through_json(row: &Row) -> Row {
    serde_json::from_str(&serde_json::to_string(row).unwrap()).unwrap()
}

fn ids<'r>(rows: impl IntoIterator<Item = &'r Row>) -> Vec<u32> {
    rows.into_iter().map(|row| row.id).collect()
}

struct Model {
    table: Table<Row>,
    rows: BTreeMap<u32, Row>,
    random: Random,
}

impl Model {
    async fn fill(table: Table<Row>, seed: &Seed) -> Self {
        let (mut rows, mut random) = (BTreeMap::new(), seed.random(0));
        for _ in 0..18 {
            let row = row(random.below(16) as u32, &mut random);
            table.write(&row).await.unwrap();
            assert_eq!(table.get(&row.id).await.unwrap(), Some(through_json(&row)));
            rows.insert(row.id, through_json(&row));
        }
        let (first, last) = (rows.pop_first().unwrap().1, rows.pop_last().unwrap().0);
        assert!(table.delete_object(&first).await.unwrap() && table.remove(&last).await.unwrap());
        Self { table, rows, random }
    }

    async fn check(&mut self) {
        for column in COLUMNS {
            let operands = [0, 1].map(|_| row(0, &mut self.random));
            self.check_conditions(column, &operands).await;
            self.check_order(column, &operands[1]).await;
            self.check_joins(column).await;
            self.check_other_searches(column).await;
        }
        self.expect(Row::OPTIONAL_INT.is_none(), &|row| row.OPTIONAL_INT.is_none()).await;
        self.expect(Row::OPTIONAL_ENUM.is_none(), &|row| row.OPTIONAL_ENUM.is_none()).await;
        self.expect(!Row::MILLISECONDS.is_none(), &|row| row.MILLISECONDS.is_some()).await;
        let join = self
            .table
            .join(&self.table, Row::UTC, Row::SECONDS)
            .select((Row::ID.of::<0>(), Row::ID.of::<1>()));
        assert_eq!(join.all().await.unwrap().len(), self.pairs(|one, other| one.UTC == other.SECONDS).len());
    }

    async fn expect(&self, filter: Filter<Row>, holds: &dyn Fn(&Row) -> bool) {
        let mut found = ids(&self.table.find().filter(filter.clone()).all().await.unwrap());
        found.sort_unstable();
        assert_eq!(found, ids(self.rows.values().filter(|row| holds(row))), "{filter:?}");
    }

    async fn check_conditions(&self, column: &Column, operands: &[Row; 2]) {
        let tests = [
            Ordering::is_eq,
            Ordering::is_ne,
            Ordering::is_lt,
            Ordering::is_le,
            Ordering::is_gt,
            Ordering::is_ge,
        ];
        let holds = |test: usize, operand: usize, row: &Row| {
            tests[test]((column.compare)(row, &operands[operand])) && (test < 2 || !column.is_none(row))
        };
        let [first, second] = operands.each_ref().map(column.filters);
        for (test, filter) in first.iter().enumerate() {
            self.expect(filter.clone(), &|row| holds(test, 0, row)).await;
        }
        self.expect((column.is_in)(operands), &|row| holds(0, 0, row) || holds(0, 1, row)).await;
        self.expect(first[5].clone().and(!second[4].clone()), &|row| holds(5, 0, row) && !holds(4, 1, row))
            .await;
    }

    /// Searches for the value of one record in each other way.
    async fn check_other_searches(&mut self, column: &Column) {
        let (table, schema) = (&self.table, self.table.schema());
        let operand = &self.rows[&self.random.pick(&ids(self.rows.values()))];
        let equal = ids(self.rows.values().filter(|row| (column.compare)(row, operand).is_eq()));
        let check = |search: &str, found: Result<Vec<Row>, Error>| {
            let mut found = ids(&found.unwrap());
            found.sort_unstable();
            assert_eq!(found, equal, "{search} of {}: {}", column.name, (column.show)(operand));
        };
        let [filter, ..] = (column.filters)(operand);
        let query = filter.to_query(table).unwrap();
        assert_eq!(table.find().filter(filter).count().await.unwrap(), equal.len() as u64, "{}", column.name);
        check("select", table.select(&query).await);
        if schema.partitions().is_none() {
            check("dirty_select", table.dirty_select(&query));
        }
        let place = schema.place_of(column.name).unwrap();
        if schema.indexes().contains(&place) {
            let stored = table.untyped().read(&i64::from(operand.id).into()).await.unwrap().unwrap();
            let value = stored.record().get(place.into()).unwrap().to_term().unwrap();
            check("index_read", table.index_read(column.name, &value).await);
            let mut slots = vec![Slot::Any; schema.arity()];
            slots[usize::from(place)] = Slot::Is(value);
            check("match_object", table.match_object(&Pattern::new(slots).unwrap()).await);
        }
    }

    fn sorted(&self, column: &Column) -> Vec<&Row> {
        let mut sorted = Vec::from_iter(self.rows.values());
        sorted.sort_by(|one, other| (column.compare)(one, other));
        sorted
    }

    async fn check_order(&self, column: &Column, operand: &Row) {
        let mut sorted = self.sorted(column);
        assert_eq!(
            read_pages((column.sort[0])(self.table.find())).await,
            ids(sorted.clone()),
            "{}",
            column.name
        );
        let [.., at_least] = (column.filters)(operand);
        sorted.retain(|row| (column.compare)(row, operand).is_ge() && !column.is_none(row));
        let descending = (column.sort[1])(self.table.find().filter(at_least));
        assert_eq!(read_pages(descending).await, ids(sorted.into_iter().rev()), "{}", column.name);
    }

    fn pairs(&self, matches: impl Fn(&Row, &Row) -> bool) -> Vec<(u32, u32)> {
        let all = self.rows.values().flat_map(|one| self.rows.values().map(move |other| (one, other)));
        all.filter(|(one, other)| matches(one, other)).map(|(one, other)| (one.id, other.id)).collect()
    }

    async fn check_joins(&self, column: &Column) {
        let mut found =
            (column.join)(&self.table).select((Row::ID.of::<0>(), Row::ID.of::<1>())).all().await.unwrap();
        found.sort_unstable();
        let are_joined =
            |one: &Row, other: &Row| !column.is_none(one) && (column.compare)(one, other).is_eq();
        assert_eq!(found, self.pairs(are_joined), "{}", column.name);
        let mut values = self.sorted(column).into_iter().filter(|row| !column.is_none(row)).cloned();
        if let Some(extremes) = values.next().zip(values.next_back()) {
            assert!(
                (column.has_extremes)((column.join)(&self.table), extremes.into()).await,
                "{}",
                column.name
            );
        }
    }

    fn check_indexes_are_used(&self) {
        for column in COLUMNS.iter().filter(|column| !column.is_decoded()) {
            let [.., at_least] = (column.filters)(self.sorted(column).last().unwrap());
            for find in [self.table.find().filter(at_least), (column.sort[0])(self.table.find())] {
                assert_eq!(find.explain().unwrap().access, Access::Index(column.name.into()));
            }
        }
    }
}

async fn read_pages(find: Find<Row>) -> Vec<u32> {
    let (mut found, mut cursor) = (Vec::new(), None);
    loop {
        let page = find.clone().after(cursor).page(4).await.unwrap();
        found.extend(ids(&page.records));
        let Some(next) = page.next else { return found };
        cursor = Some(next.to_string().parse().unwrap());
    }
}

#[tokio::test]
#[ignore = "slow: `just slow` and CI run it"]
async fn searches_of_a_local_table_agree_with_rust() {
    let (seed, node) = (Seed::of("searches_of_a_local_table_agree_with_rust"), crate::node().await);
    let mut model = Model::fill(indexed(&node).await.unwrap(), &seed).await;
    model.check().await;
    model.check_indexes_are_used();
    assert_eq!(model.table.differences(), []);
    // This handle learns what the derive macro declares only from the conditions.
    Model::fill(node.open_or_create("unindexed").await.unwrap(), &seed).await.check().await;
}

#[tokio::test]
#[ignore = "slow: `just slow` and CI run it"]
async fn searches_agree_with_rust_before_and_after_a_rebuild() {
    let (seed, node) = (Seed::of("searches_agree_with_rust_before_and_after_a_rebuild"), crate::node().await);
    create_as_released(&node, indexed(&node)).await;
    let mut model = Model::fill(indexed(&node).await.unwrap(), &seed).await;
    assert_eq!(model.table.differences()[0].setting, Setting::Order);
    model.check().await;
    model.table.rebuild().await.unwrap();
    model.check().await;
    model.check_indexes_are_used();
    assert_eq!(indexed(&node).await.unwrap().differences(), []);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn searches_of_a_partitioned_table_agree_with_rust() {
    let seed = Seed::of("searches_of_a_partitioned_table_agree_with_rust");
    let cluster = TestCluster::start(2).await.unwrap();
    let mut model = Model::fill(partitioned(indexed(&cluster[0])).await.unwrap(), &seed).await;
    model.check().await;
    keys::check_all(&cluster[0], &seed, true).await;
    model.check_indexes_are_used();
    check_transaction(&cluster[0], model).await;
    let decimal = COLUMNS.iter().find(|column| column.name == "DECIMAL").unwrap();
    let unique = partitioned(cluster[0].define(decimal.name).unique(decimal.name));
    check_unique_index(&unique.await.unwrap(), decimal, &random_rows(&mut seed.random(3))).await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_transaction_sorts_its_own_writes_among_the_stored_records() {
    let (seed, node) =
        (Seed::of("a_transaction_sorts_its_own_writes_among_the_stored_records"), crate::node().await);
    check_transaction(&node, Model::fill(indexed(&node).await.unwrap(), &seed).await).await;
}

async fn check_transaction(node: &Node, mut model: Model) {
    let written = [3, 7, 99].map(|id| through_json(&row(id, &mut model.random)));
    model.rows.extend(written.iter().map(|row| (row.id, row.clone())));
    let check = async |transaction: mnemon::Transaction| {
        for row in &written {
            transaction.write(&model.table, row).await?;
        }
        for column in COLUMNS {
            let found: Vec<Row> =
                (column.sort[0])(transaction.find(&model.table)).stream().try_collect().await?;
            assert_eq!(ids(&found), ids(model.sorted(column)), "{}", column.name);
        }
        Ok::<_, Error>(())
    };
    node.transaction(check).await.unwrap();
}

#[tokio::test]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_unique_index_refuses_exactly_the_equal_values() {
    let (seed, node) = (Seed::of("a_unique_index_refuses_exactly_the_equal_values"), crate::node().await);
    let mut random = seed.random(0);
    let rows = random_rows(&mut random);
    // A field with `#[custom_ord]` cannot be unique.
    for column in COLUMNS.iter().filter(|column| column.name != "CASELESS") {
        let define = || node.define::<Row>(column.name).unique(column.name);
        if random.chance(50) {
            create_as_released(&node, define()).await;
        }
        check_unique_index(&define().await.unwrap(), column, &rows).await;
    }
}

fn random_rows(random: &mut Random) -> Vec<Row> {
    (0..16).map(|id| through_json(&row(id, random))).collect()
}

async fn check_unique_index(table: &Table<Row>, column: &Column, rows: &[Row]) {
    for (at, row) in rows.iter().enumerate() {
        let is_taken =
            !column.is_none(row) && rows[..at].iter().any(|earlier| (column.compare)(earlier, row).is_eq());
        let duplicate = Error::Duplicate { table: column.name.into(), index: column.name.into() };
        assert_eq!(table.write(row).await.err(), is_taken.then_some(duplicate), "{}", (column.show)(row));
    }
}
