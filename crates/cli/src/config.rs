//! `mnemon config`: validates the settings, or shows their values and sources.

use clap::{Args, Subcommand};
use mnemon_node::NodeError;
use serde_json::json;

use crate::arguments::Settings;
use crate::error::CliError;
use crate::layers::Effective;
use crate::output::{OutputFormat, note, print, table};
use crate::{logging, serve};

/// The options of `config`.
#[derive(Debug, Args)]
pub(crate) struct Config {
    #[command(subcommand)]
    pub(crate) question: ConfigCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Checks whether a node could start with these settings; if not, prints the reason and exits with status 2.
    Check {
        #[command(flatten)]
        settings: Settings,
    },
    /// Prints each setting with its value and source.
    Effective {
        #[command(flatten)]
        settings: Settings,
        /// Output format.
        #[arg(short, long, value_enum, default_value = "table")]
        output: OutputFormat,
    },
}

impl ConfigCommand {
    /// The settings given to the subcommand.
    pub(crate) fn settings(&self) -> &Settings {
        match self {
            Self::Check { settings } | Self::Effective { settings, .. } => settings,
        }
    }
}

/// Runs the subcommand. The command line, the environment and the file have already been parsed.
///
/// # Errors
/// Any error that would prevent a node from starting with these settings.
pub(crate) fn run(question: &ConfigCommand, settings: &[Effective]) -> Result<(), CliError> {
    crate::variables::warnings().iter().for_each(|warning| note(&format!("warning: {warning}")));
    serve::builder(question.settings())?.check()?;
    logging::filter(question.settings().log.as_deref())?;
    match question {
        ConfigCommand::Check { settings } => {
            if let Some(tls) = settings.clients.tls_at(None) {
                tls.check().map_err(|cause| NodeError::Resp(cause.into()))?;
            }
            print("ok: a node can start with these settings\n");
        }
        ConfigCommand::Effective { output: OutputFormat::Table, .. } => {
            let rows = settings
                .iter()
                .map(|setting| vec![setting.name.clone(), setting.value.clone(), setting.source.to_string()]);
            print(&table(&["name", "value", "from"], rows));
        }
        ConfigCommand::Effective { output: OutputFormat::Json, .. } => {
            let all: Vec<_> = settings
                .iter()
                .map(|setting| {
                    json!({"name": setting.name, "value": setting.value, "from": setting.source.to_string()})
                })
                .collect();
            print(&format!("{:#}\n", serde_json::Value::from(all)));
        }
    }
    Ok(())
}
