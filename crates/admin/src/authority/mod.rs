//! The procedures of the holder of the cluster's own certificate authority (docs/operate/certificates.md).

pub mod admit;
mod directory;
pub mod import;
mod invitations;
pub mod invite;
pub mod issue;
pub mod list;
pub mod recover;
mod register;
pub mod replace;
pub mod revoke;
mod unrecorded;
mod visit;

pub use admit::Admitter;
pub use directory::Directory;
pub use invitations::{HsmChoice, Invitations};
pub use visit::Visit;
