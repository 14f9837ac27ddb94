//! Brings the settings of an existing table in line with a definition.
//!
//! A [`Plan`] is a pure function of the definition and the table's schema, which includes the history of its definitions.
//! It is carried out in two steps. One conditional schema change sets the limits and the history, which announces the
//! new layout. A job then changes the layout. After a crash or a competing change, the next plan continues from there.

use std::time::Duration;

use mnemon_table::schema::{DefinitionHistory, Placement, Schema, SettingValue};
use mnemon_table::{Catalog, LayoutChange, TableError as Error};

use super::differences::{Difference, LIMITS, OnDifference, Setting};
use super::opening::OpenOptions;
use crate::audit::audited;

/// How long opening waits to record a definition that changes no setting.
const RECORDING_TIMEOUT: Duration = Duration::from_secs(2);

/// The changes that a definition makes to a table.
pub(super) struct Plan {
    table: Schema,
    /// The table after the first step.
    configured: Schema,
    /// The table after both steps.
    target: Schema,
    history: DefinitionHistory,
    /// Whether the table has had this definition before its latest one.
    pub(super) is_earlier: bool,
    /// The differences between the definition and `table`.
    pub(super) differences: Vec<Difference>,
}

/// The handling of one difference.
enum Action {
    Keep,
    Apply,
    /// Opening fails with this advice.
    Refuse(&'static str),
}

/// Decides the action for each difference.
struct Comparison<'c> {
    definition: &'c Schema,
    options: &'c OpenOptions,
    table: &'c Schema,
    history: &'c DefinitionHistory,
    is_earlier: bool,
}

impl Plan {
    /// # Errors
    /// `BadSchema` if the table must not be opened with this definition.
    fn new(definition: &Schema, options: &OpenOptions, table: &Schema) -> Result<Self, Error> {
        let mut history = DefinitionHistory::of(table);
        let is_earlier = history.admit(definition, &stated_values(definition, options), table);
        let comparison = Comparison { definition, options, table, history: &history, is_earlier };
        let differences = comparison.differences();
        let (mut applied, mut refused) = (Vec::new(), Vec::new());
        for difference in &differences {
            match comparison.action(difference) {
                Action::Keep => {}
                Action::Apply => applied.push(difference.setting),
                Action::Refuse(advice) => refused.push(format!("{difference}; {advice}")),
            }
        }
        if !refused.is_empty() {
            let (name, refused) = (table.name(), refused.join(". Also, "));
            return Err(Error::BadSchema(format!("cannot open table {name:?}: {refused}")));
        }
        let target = comparison.target(&applied)?;
        // A disk-only table accepts bounds only once it has its new storage.
        let bounded = if table.has_disc_only_replica() { table } else { &target };
        let configured = table.alter().access(target.access()).ttl_ms(target.ttl_ms());
        let configured =
            configured.max_entries(bounded.max_entries()).max_bytes(bounded.max_bytes()).build()?;
        history.record_change(table, &configured, &target);
        Ok(Self { table: table.clone(), configured, target, history, is_earlier, differences })
    }

    /// Plans for this node's view of a table. That may be outdated, so a refusal is confirmed with the current schema.
    pub(super) async fn checked(
        catalog: &Catalog,
        definition: &Schema,
        options: &OpenOptions,
        seen: &Schema,
    ) -> Result<Self, Error> {
        if let Ok(plan) = Self::new(definition, options, seen) {
            return Ok(plan);
        }
        Self::new(definition, options, &catalog.definitions().current_schema(seen.name()).await?)
    }

    fn changes_settings(&self) -> bool {
        self.table.setting_values() != self.target.setting_values()
    }

    fn changes_layout(&self) -> bool {
        self.configured.setting_values() != self.target.setting_values()
    }

    /// The first step.
    async fn configure(&self, catalog: &Catalog, has_histories: bool) -> Result<(), Error> {
        let configured = &self.configured;
        let new = if has_histories { &configured.with_history(self.history.clone()) } else { configured };
        let change = catalog.definitions().change(&self.table, new);
        if self.table.setting_values() == new.setting_values() {
            return change.await;
        }
        audited(catalog, "change_settings", self.table.name(), change).await
    }

    /// The second step.
    async fn change_layout(&self, catalog: &Catalog) -> Result<(), Error> {
        let (Self { table, target, .. }, name) = (self, self.table.name());
        if *target.placement() == Placement::Local && *table.placement() == Placement::Local {
            let change = catalog.admin().change_table_storage(name, target.storage(), target.durability());
            return audited(catalog, "change_table_storage", name, change).await;
        }
        let moves = (target.placement(), target.partitions()) != (table.placement(), table.partitions());
        let change = LayoutChange {
            placement: moves.then(|| target.placement().clone()),
            partitions: target.partitions().filter(|_| moves),
            storage: Some(target.storage()),
            only_from: Some(Box::new(table.clone())),
            ..LayoutChange::default()
        };
        let operation = if moves { "place_table" } else { "change_table_storage" };
        audited(catalog, operation, name, catalog.admin().change_layout(name, change)).await
    }
}

impl Comparison<'_> {
    fn differences(&self) -> Vec<Difference> {
        let compared =
            self.options.compared().filter_map(|setting| setting.compare(self.definition, self.table));
        compared
            .map(|of| Difference { is_set_by_operator: self.is_set_by_operator(of.setting), ..of })
            .collect()
    }

    fn is_set_by_operator(&self, setting: Setting) -> bool {
        let values = self.table.setting_values();
        values.iter().any(|value| Setting::of(value) == setting && self.history.is_set_by_operator(value))
    }

    fn action(&self, difference: &Difference) -> Action {
        let (setting, handling) = (difference.setting, self.options.on_difference);
        let is_undeclared = LIMITS.contains(&setting) && setting.limit(self.definition).is_none();
        if handling == OnDifference::Refuse && setting != Setting::Ttl && !is_undeclared {
            return Action::Refuse("change the definition, or open the table with another `OnDifference`");
        }
        let merges = setting == Setting::Copies
            && self.table.partitions().is_some()
            && !matches!(self.definition.placement(), Placement::Count(_));
        if difference.is_set_by_operator || merges && self.is_set_by_operator(Setting::Partitions) {
            return Action::Keep;
        }
        if is_undeclared {
            return match self.options.removes_undeclared {
                true => Action::Apply,
                false if self.options.keeps_undeclared => Action::Keep,
                false if self.is_earlier || handling == OnDifference::Warn => Action::Keep,
                false => Action::Refuse(
                    "the table would still delete records, so add `.remove_undeclared()` to remove the limit, or \
                     declare it to keep it",
                ),
            };
        }
        let is_safer = setting.is_safer(self.definition, self.table);
        let is_wanted = match handling {
            OnDifference::Apply => true,
            // Otherwise a restart of the old release would delete the records of the new one.
            _ if setting == Setting::Ttl => is_safer || !self.is_earlier,
            OnDifference::Strengthen => is_safer,
            OnDifference::Warn | OnDifference::Refuse => false,
        };
        let obstacle = if !setting.is_changeable(self.table) {
            Some("this cannot be changed in place, so create a new table")
        } else if merges && handling != OnDifference::Apply {
            Some("this would merge its partitions, so give a number of copies, or use `OnDifference::Apply`")
        } else {
            None
        };
        match obstacle {
            _ if !is_wanted => Action::Keep,
            None => Action::Apply,
            Some(_) if self.is_earlier && handling != OnDifference::Apply => Action::Keep,
            Some(advice) => Action::Refuse(advice),
        }
    }

    /// The table with the definition's values for the `applied` settings.
    fn target(&self, applied: &[Setting]) -> Result<Schema, Error> {
        let Self { definition, table, .. } = *self;
        let source = |setting| if applied.contains(&setting) { definition } else { table };
        let mut target = table
            .alter()
            .access(source(Setting::Access).access())
            .ttl_ms(source(Setting::Ttl).ttl_ms())
            .max_entries(source(Setting::MaxEntries).max_entries())
            .max_bytes(source(Setting::MaxBytes).max_bytes());
        let mut placement = source(Setting::Copies).placement().clone();
        if applied.contains(&Setting::Storage) {
            // A stricter durability is no reason to load a disk-only table into memory.
            if self.options.on_difference == OnDifference::Apply || !table.storage().is_on_disc() {
                target = target.storage(definition.storage());
            }
            if placement == Placement::Local {
                target = target.durability(definition.durability());
            }
            // The storage applies to all replicas.
            if !applied.contains(&Setting::Copies) {
                placement = placement.named_nodes().map_or(placement, Placement::Nodes);
            }
        }
        // A number of copies is meant for the partitions that the definition has.
        let follows_copies = applied.contains(&Setting::Copies)
            && definition.partitions().is_some()
            && !self.is_set_by_operator(Setting::Partitions);
        let partitions = if follows_copies { definition } else { source(Setting::Partitions) }.partitions();
        match partitions.filter(|_| matches!(placement, Placement::Count(_))) {
            Some(count) => target.partitioned(count),
            None => target.unpartitioned(),
        }
        .placement(placement)
        .build()
    }
}

fn stated_values(definition: &Schema, options: &OpenOptions) -> Vec<SettingValue> {
    let mut values = definition.setting_values();
    values.retain(|value| options.compared().any(|setting| setting == Setting::of(value)));
    values
}

/// The schema of a new table, whose history starts with its definition.
pub(super) async fn first_schema(catalog: &Catalog, definition: &Schema, options: &OpenOptions) -> Schema {
    if !catalog.definitions().has_histories().await {
        return definition.clone();
    }
    let mut history = DefinitionHistory::of(definition);
    history.admit(definition, &stated_values(definition, options), definition);
    definition.with_history(history)
}

/// Applies a definition to the settings of a table, and records it. Returns the plan for the resulting table.
///
/// # Errors
/// `BadSchema` if the table must not be opened; `Transforming` if the caller must retry; the errors of a change.
pub(super) async fn reconcile(
    catalog: &Catalog,
    definition: &Schema,
    options: &OpenOptions,
) -> Result<Plan, Error> {
    let name = definition.name();
    let seen = Schema::clone(&catalog.open(name).await?.schema());
    let plan = Plan::checked(catalog, definition, options, &seen).await?;
    if plan.changes_settings() {
        return Box::pin(carry_out(catalog, definition, options)).await;
    }
    if plan.table.has_history(&plan.history) {
        return Ok(plan);
    }
    // A running job, a full disk or a partition that is down must not keep the program from starting.
    let record = async {
        let has_histories = catalog.definitions().has_histories().await;
        if has_histories { configure(catalog, definition, options, true).await.map(drop) } else { Ok(()) }
    };
    if !matches!(tokio::time::timeout(RECORDING_TIMEOUT, Box::pin(record)).await, Ok(Ok(()))) {
        tracing::info!(table = name, "could not record the table's definition; the next start will retry");
    }
    Ok(plan)
}

async fn carry_out(catalog: &Catalog, definition: &Schema, options: &OpenOptions) -> Result<Plan, Error> {
    let has_histories = catalog.definitions().has_histories().await;
    let mut plan = configure(catalog, definition, options, has_histories).await?;
    if plan.changes_layout() {
        match plan.change_layout(catalog).await {
            Ok(()) => plan = configure(catalog, definition, options, has_histories).await?,
            Err(error @ Error::Transforming(_)) => return Err(error),
            // A rollback must be possible even if the cluster no longer suits the earlier layout.
            Err(cause) if plan.is_earlier && options.on_difference != OnDifference::Apply => {
                tracing::warn!(table = definition.name(), %cause, "could not restore an earlier layout");
            }
            Err(error) => {
                let advice = "to open the table as it is, use `OnDifference::Warn`";
                tracing::error!(table = definition.name(), %error, "could not apply the definition; {advice}");
                return Err(error);
            }
        }
    }
    Plan::new(definition, options, &plan.configured.with_history(plan.history.clone()))
}

/// Runs the first step on the table's current schema, and returns its plan.
async fn configure(
    catalog: &Catalog,
    definition: &Schema,
    options: &OpenOptions,
    has_histories: bool,
) -> Result<Plan, Error> {
    loop {
        let table = catalog.definitions().current_schema(definition.name()).await?;
        let plan = Plan::new(definition, options, &table)?;
        match plan.configure(catalog, has_histories).await {
            Err(Error::Conflict) => {}
            done => return done.map(|()| plan),
        }
    }
}
