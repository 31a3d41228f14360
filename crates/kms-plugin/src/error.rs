//! Why the plugin ends.

use conclave_client::ClientError;
use std::io;
use std::path::PathBuf;
use thiserror::Error;
use tonic::Status;

#[derive(Debug, Error)]
pub(crate) enum PluginError {
    #[error("{0}; what to do: {remedy}", remedy = .0.remedy())]
    Client(#[from] ClientError),
    #[error("{}", .0.message())]
    Refused(#[from] Status),
    #[error("the site at {nodes} cannot serve the key: {problem}")]
    OtherSite { nodes: String, problem: String },
    #[error(
        "another process listens at {path}; what to do: stop the other plugin, or choose another --socket"
    )]
    SocketInUse { path: PathBuf },
    #[error(
        "{path} exists, and is not a socket; what to do: choose another --socket, or move the file away"
    )]
    NotASocket { path: PathBuf },
    #[error(
        "cannot listen at {path}: {source}; what to do: check that the directory exists, that you \
         may write there, and that the path has at most 107 bytes"
    )]
    Listen { path: PathBuf, source: io::Error },
    #[error("the server failed: {0}; what to do: start the plugin again")]
    Serve(#[from] tonic::transport::Error),
}
