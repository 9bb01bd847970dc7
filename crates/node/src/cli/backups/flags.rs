//! Flags that the commands on backups share: storage, key and retention.

use crate::out::CommandResult;
use clap::{Args, builder::BoolishValueParser};
use clockwise_transfer::{
    backup::{BackupKey, Choice, Location, Retention},
    storage::{self, S3Options, Storage},
    utc,
};
use std::path::PathBuf;

/// How to reach S3.
#[derive(Args, Clone)]
pub struct StorageFlags {
    /// URL of S3-compatible storage, with http or https [default: AWS_ENDPOINT_URL, else that of the profile or of AWS]
    #[arg(long, value_name = "URL", env = "CLOCKWISE_S3_ENDPOINT", hide_env_values = true)]
    s3_endpoint: Option<String>,
    /// Region of the bucket [default: AWS_REGION, else that of the profile, else us-east-1]
    #[arg(long, value_name = "NAME", env = "CLOCKWISE_S3_REGION")]
    s3_region: Option<String>,
    /// Certificates of the CAs to trust for S3, as PEM [default: those of the system]
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_S3_CA_FILE")]
    s3_ca_file: Option<PathBuf>,
    /// Put the bucket into the host name of --s3-endpoint instead of the path
    #[arg(long, env = "CLOCKWISE_S3_VIRTUAL_HOST", value_parser = BoolishValueParser::new())]
    s3_virtual_host: bool,
    /// Without other credentials, ask the metadata service of EC2, or the one in AWS_EC2_METADATA_SERVICE_ENDPOINT
    #[arg(long)]
    s3_instance_role: bool,
}

impl StorageFlags {
    /// Opens a folder or a bucket.
    pub fn open(&self, location: &str) -> Result<Box<dyn Storage>, String> {
        let (endpoint, region, ca_file) =
            (self.s3_endpoint.clone(), self.s3_region.clone(), self.s3_ca_file.clone());
        let (virtual_host, instance_role) = (self.s3_virtual_host, self.s3_instance_role);
        storage::open(location, &S3Options { endpoint, region, ca_file, virtual_host, instance_role })
    }
}

/// The storage, and the key of the backups.
#[derive(Args, Clone)]
pub struct LocationFlags {
    /// File with the key that encrypts the backups. `clockwise secret new FILE` makes one
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_BACKUP_KEY_FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    storage: StorageFlags,
}

impl LocationFlags {
    /// Opens a folder or a bucket, and reads the key.
    pub fn open(&self, location: &str) -> CommandResult<Location> {
        let key = self.key_file.as_deref().map(BackupKey::read).transpose()?;
        Ok(Location { storage: self.storage.open(location)?, key })
    }
}

/// Which backup to read.
#[derive(Args)]
pub struct ChoiceFlags {
    /// The last backup or point of this time or before, such as 2031-05-17 or 2031-05-17T08:00:30, in UTC [default: the newest]
    #[arg(long, value_name = "TIME", value_parser = utc::parse, requires = "from")]
    at: Option<u64>,
    /// The backup or point with this id. Give it to continue an interrupted restore
    #[arg(long, conflicts_with_all = ["at", "cluster"], requires = "from")]
    id: Option<String>,
    /// If the location has backups of several clusters: the id of one, or its beginning
    #[arg(long, value_name = "ID", requires = "from")]
    cluster: Option<String>,
}

impl ChoiceFlags {
    /// What the flags say.
    pub fn choice(&self) -> Choice {
        Choice { id: self.id.clone(), cluster: self.cluster.clone(), at_ms: self.at }
    }
}

/// Which backups to keep.
#[derive(Args)]
pub struct RetentionFlags {
    /// Prune, and keep the last N backups
    #[arg(long, value_name = "N", env = "CLOCKWISE_BACKUP_KEEP_LAST")]
    keep_last: Option<u32>,
    /// Prune, and keep the last backup of each of the last N hours that have one
    #[arg(long, value_name = "N", env = "CLOCKWISE_BACKUP_KEEP_HOURLY")]
    keep_hourly: Option<u32>,
    /// Prune, and keep the last backup of each of the last N days that have one
    #[arg(long, value_name = "N", env = "CLOCKWISE_BACKUP_KEEP_DAILY")]
    keep_daily: Option<u32>,
    /// Prune, and keep the last backup of each of the last N weeks that have one
    #[arg(long, value_name = "N", env = "CLOCKWISE_BACKUP_KEEP_WEEKLY")]
    keep_weekly: Option<u32>,
    /// Prune, and keep all that a restore to any time of this span needs, such as 7d
    #[arg(long, value_name = "SPAN", env = "CLOCKWISE_BACKUP_KEEP_WINDOW", value_parser = clockwise::settings::parse_ms)]
    keep_window: Option<u64>,
}

impl RetentionFlags {
    /// `None` without the flags.
    pub fn retention(&self) -> Option<Retention> {
        let given = [self.keep_last, self.keep_hourly, self.keep_daily, self.keep_weekly];
        let [last, hourly, daily, weekly] = given.map(Option::unwrap_or_default);
        let is_given = given.iter().any(Option::is_some) || self.keep_window.is_some();
        is_given.then_some(Retention { last, hourly, daily, weekly, window_ms: self.keep_window })
    }
}
