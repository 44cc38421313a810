//! `yeoul views run`.

use tokio::net::TcpListener;
use views::runner::{Job, Metrics};
use yeoul_tools::HELP;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::interrupt::Interrupt;

use super::file::FileArgs;

const EXAMPLES: &str = "\
  yeoul views run shop.sql
  yeoul views run shop.sql --metrics 127.0.0.1:8183";

/// The arguments of `views run`.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct Args {
    /// Continue totals, or compute them again, although their input has lost records that they need
    #[arg(long)]
    accept_data_loss: bool,
    /// Address for /metrics and the health checks, without TLS and logins
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,
    #[command(flatten)]
    file: FileArgs,
}

/// Keeps the views of a file current until a signal.
pub async fn run(args: &Args) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    let metrics = Metrics::default();
    if let Some(address) = &args.metrics {
        let failed = |error| Failure::Failed(format!("Cannot listen on --metrics {address}: {error}"));
        tokio::spawn(metrics.clone().serve(TcpListener::bind(address).await.map_err(failed)?));
    }

    let job = tokio::select! {
        job = args.file.load() => Job { accepts_data_loss: args.accept_data_loss, metrics, ..job? },
        _ = interrupt.exit_code() => return Ok(()),
    };
    let interrupted = async {
        interrupt.exit_code().await;
    };
    job.run(interrupted).await.map_err(|error| args.file.locate(&job, error))
}
