//! `start`: runs one server until a stop is requested.

use super::rejoin_if_empty::RejoinFlags;
use super::supervised::{NEEDS_OPERATOR, needs_operator};
use crate::{
    kubernetes::zones::Zones,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise::{
    folder::Folder,
    http::{HttpListener, Served},
    server::autoscale,
    server::service_manager::ServiceManager,
    server::{Exit, Listeners, Server, ServerHandle, StartError, check_files},
    settings::{ByteSize, Flags, Settings, SettingsError, TlsSettings, durability_text, load},
    system::logging,
    system::signals::{self, Hangup},
    system::stderr,
};
use std::{
    io,
    net::TcpListener,
    path::PathBuf,
    process::ExitCode,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

/// Flags of `start`.
#[derive(Args)]
#[command(
    after_help = "Flags win over the environment, the environment over the file, the file over the defaults. \
                        In the file, settings have the names of the flags with `_` for `-`: `log_level = \"debug\"`."
)]
pub struct Start {
    /// TOML file with settings
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_CONFIG")]
    config: Option<PathBuf>,
    /// Exit with 78 after a failure that no restart mends, such as wrong settings or a copied data folder. For service managers
    #[arg(long)]
    supervised: bool,
    /// Stop in order when standard input ends: `dev` starts servers so, which then never outlive it
    #[arg(long, hide = true)]
    stop_on_stdin_eof: bool,
    /// Until the server is a member, take its rack from the zone of its pod: see `init --zones-from`
    #[arg(long, hide = true, value_name = "DOMAIN")]
    zones_from: Option<String>,
    #[command(flatten)]
    rejoin: RejoinFlags,
    #[command(flatten)]
    flags: Flags,
}

impl Start {
    /// Serves until SIGTERM or SIGINT; a second signal ends the process immediately. `heaps` is a warning to log if the
    /// allocator's arenas could not be limited.
    pub fn run(self, heaps: Option<&'static str>) -> CommandResult {
        let code = if self.supervised { ExitCode::from(NEEDS_OPERATOR) } else { ExitCode::FAILURE };
        let mut manager = ServiceManager::default();
        let (why, code) = match self.serve(heaps, &mut manager) {
            Ok(Exit::Clean) => {
                tracing::info!("stopped cleanly");
                ("stopped cleanly".to_owned(), ExitCode::SUCCESS)
            }
            // These two are already in the log.
            Ok(Exit::Failed(why)) => (why, ExitCode::FAILURE),
            Ok(Exit::Retired(why)) => (why, code),
            Err(error) => {
                out::complain(&error.to_string());
                (error.to_string(), if needs_operator(&*error) { code } else { ExitCode::FAILURE })
            }
        };
        manager.ended(&why);
        Ok(code)
    }

    fn serve(self, heaps: Option<&'static str>, manager: &mut ServiceManager) -> CommandResult<Exit> {
        let checked = load(self.flags, self.config.as_deref())?;
        checked.settings.client_tls.iter().try_for_each(TlsSettings::check_dates)?;
        logging::start(&checked.log)?;
        if let Some(why) = heaps {
            tracing::warn!("{why}");
        }
        checked.warnings.iter().for_each(|why| tracing::warn!("{why}"));
        let mut settings = checked.settings;
        let started: Arc<OnceLock<ServerHandle>> = Arc::default();
        *manager = ServiceManager::connect(&started);
        check_files().map_err(|error| SettingsError(error.to_string()))?;
        self.rejoin.prepare(&settings);
        // Bind first: if a port is taken, the start fails before the data folder records a new incarnation.
        let listeners = Listeners::bind(&settings)?;
        let http = TcpListener::bind(settings.listen.http).map_err(|error| StartError::Bind {
            name: "http",
            address: settings.listen.http,
            error,
        })?;
        let folder = Folder::open(&settings)?;
        log_start(&settings, &folder);
        // Install the signal handlers before the HTTP listener: the server may be stopped as soon as HTTP answers.
        let stop_requested = Arc::new(AtomicBool::new(false));
        let (to_stop, request_stop) = (Arc::clone(&started), Arc::clone(&stop_requested));
        let (to_reload, to_notify) = (Arc::clone(&started), manager.clone());
        let hangup = Hangup::Reloads(Box::new(move || {
            to_reload.get().into_iter().for_each(ServerHandle::reload_files)
        }));
        signals::on_stop(hangup, move |before| {
            if before > 0 {
                tracing::warn!("stopping at once, without order: asked twice");
                stderr::flush();
                std::process::exit(130);
            }
            tracing::info!("stopping");
            to_notify.stopping();
            request_stop.store(true, Ordering::SeqCst);
            if let Some(server) = to_stop.get() {
                server.shutdown();
            }
        })?;
        // Loading the data may take long. HTTP answers meanwhile, so that liveness checks succeed.
        let listener = HttpListener::open(&settings, http, Arc::clone(&started) as Arc<dyn Served>)?;
        let is_stopping = || stop_requested.load(Ordering::SeqCst);
        // A member has its rack in the layout, and so restarts without the API server.
        if let Some(domain) = self.zones_from.as_deref().filter(|_| folder.identity.epoch.0 == 0)
            && let Some(zone) = Zones::await_pod(domain, &settings.advertise.cluster, is_stopping)?
        {
            settings.rack = zone;
        }
        let handle = Server::start_on(listeners, settings.clone(), folder)?;
        let handle = started.get_or_init(|| handle).clone();
        autoscale::start(&settings, handle.clone())?;
        manager.started();
        if stop_requested.load(Ordering::SeqCst) {
            handle.shutdown();
        }
        if self.stop_on_stdin_eof {
            stop_at_eof(handle.clone())?;
        }
        let restart = self.rejoin.watch(&settings, &handle);
        let exit = handle.wait();
        listener.close();
        match restart {
            Some(restart) if !stop_requested.load(Ordering::SeqCst) => Err(restart.exec()),
            _ => Ok(exit),
        }
    }
}

fn log_start(settings: &Settings, folder: &Folder) {
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        node = %folder.identity.node,
        incarnation = folder.identity.incarnation,
        clean_start = folder.clean_start,
        epoch = folder.identity.epoch.0,
        data = %settings.data_dir.display(),
        cluster = %settings.listen.cluster,
        plain = %settings.listen.plain,
        http = %settings.listen.http,
        peer = %settings.listen.peer,
        advertised = settings.advertise.cluster,
        durability = durability_text(settings.durability),
        memory = %ByteSize(settings.memory_bytes),
        shards = settings.shards,
        "starting"
    );
}

/// Stops the server when standard input ends.
fn stop_at_eof(server: ServerHandle) -> io::Result<()> {
    let wait = move || {
        // An error ends the input too.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        tracing::info!("stopping: standard input ended");
        server.shutdown();
    };
    thread::Builder::new().name("stdin".to_owned()).spawn(wait).map(drop)
}
