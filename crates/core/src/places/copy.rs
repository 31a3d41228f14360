//! [`Statement`]: the signed lines of a certificate of destruction, one for each copy (docs/internals/format/certificate.md).

use crate::ids::{AuditSequence, TimeMs};
use crate::limits::COPY_LINES_BYTES_MAX;
use std::fmt::{self, Display, Formatter};

const RECORD: &str = "destruction-record ";
const SHARES: &str = "shares-discarded ";
const COPY: &str = "copy ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// The record `DestroyKey`.
    pub record: AuditSequence,
    /// Whether too few shares remain to open a copy of a disk or a backup, by the word of the custodians.
    pub are_shares_discarded: bool,
    pub copies: Vec<Copy>,
}

/// A place that has had the destroyed material.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copy {
    pub kind: CopyKind,
    pub status: CopyStatus,
    /// When the copy was found erased, or from when it can be erased, if this is known.
    pub time: Option<TimeMs>,
    /// Printable ASCII.
    pub name: String,
}

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $word:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)+
        }

        impl $name {
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }

            fn parse(word: &str) -> Option<Self> {
                [$(Self::$variant,)+].into_iter().find(|it| it.as_str() == word)
            }
        }
    };
}

words! {
    /// In the order of the list.
    CopyKind {
        Node = "node",
        Repository = "repository",
        Region = "region",
        Cloud = "cloud",
        Export = "export",
        /// The place from which the material was imported.
        Origin = "origin",
        /// Places that are not in the cluster's list, or that have no room in the statement.
        Unlisted = "unlisted",
        /// What others have copied from disks and backups.
        Image = "image",
        File = "file",
    }
}

words! {
    CopyStatus {
        Erased = "erased",
        /// Somebody is going to erase it.
        Pending = "pending",
        Locked = "locked",
        OutOfReach = "out-of-reach",
    }
}

impl Copy {
    pub fn new(kind: CopyKind, status: CopyStatus, time: Option<TimeMs>, name: String) -> Self {
        Self {
            kind,
            status,
            time,
            name,
        }
    }

    pub fn out_of_reach(kind: CopyKind, name: impl Into<String>) -> Self {
        Self::new(kind, CopyStatus::OutOfReach, None, name.into())
    }

    /// Whether only this cluster's shares open the copy.
    pub fn needs_shares(&self) -> bool {
        use CopyKind::{File, Image, Node, Repository};
        [Node, Repository, Image, File].contains(&self.kind)
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.splitn(4, ' ');
        Some(Self {
            kind: CopyKind::parse(words.next()?)?,
            status: CopyStatus::parse(words.next()?)?,
            time: Some(TimeMs(words.next()?.parse().ok()?)).filter(|it| it.0 > 0),
            name: words.next()?.to_owned(),
        })
    }
}

impl Statement {
    /// Sorts the copies. A checkpoint has a limited size, so one line may stand for the last ones.
    pub(crate) fn new(
        record: AuditSequence,
        are_shares_discarded: bool,
        mut copies: Vec<Copy>,
    ) -> Self {
        copies.sort_by_key(|it| it.kind);
        let mut room = COPY_LINES_BYTES_MAX;
        let fits = |it: &&Copy| {
            room = room.saturating_sub(it.to_string().len());
            room > 0
        };
        let more = copies.split_off(copies.iter().take_while(fits).count());
        if !more.is_empty() {
            let name = format!("{} more places: see the audit log", more.len());
            copies.push(Copy::out_of_reach(CopyKind::Unlisted, name));
        }
        Self {
            record,
            are_shares_discarded,
            copies,
        }
    }

    /// Reads the lines of a checkpoint that is verified already. `None` if it is no statement, or has a line of a later version.
    pub fn parse(checkpoint: &str) -> Option<Self> {
        // Only the lines before the empty one are signed.
        let lines = || checkpoint.lines().take_while(|it| !it.is_empty());
        let value = |name| lines().find_map(|it| it.strip_prefix(name));
        let copies = lines().filter_map(|it| it.strip_prefix(COPY));
        Some(Self {
            record: AuditSequence(value(RECORD)?.parse().ok()?),
            are_shares_discarded: value(SHARES)?.parse().ok()?,
            copies: copies.map(Copy::parse).collect::<Option<_>>()?,
        })
    }
}

impl Display for Copy {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (kind, status) = (self.kind.as_str(), self.status.as_str());
        let time = self.time.unwrap_or_default();
        writeln!(f, "{COPY}{kind} {status} {time} {}", self.name)
    }
}

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{RECORD}{}", self.record)?;
        writeln!(f, "{SHARES}{}", self.are_shares_discarded)?;
        self.copies.iter().try_for_each(|it| it.fmt(f))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_is_read_as_it_was_written_and_fits_a_checkpoint() {
        let locked = Copy::new(
            CopyKind::Repository,
            CopyStatus::Locked,
            Some(TimeMs(7)),
            "s3://a b".to_owned(),
        );
        let files = (0..300).map(|it| Copy::out_of_reach(CopyKind::File, format!("{it:0>256}")));
        let copies = files.chain([locked.clone()]).collect();
        let statement = Statement::new(AuditSequence(5), false, copies);
        assert_eq!(statement.copies[0], locked);
        let text = format!("origin\n9\nroot\n{statement}\ncopy node erased 0 unsigned\n");
        assert!(text.len() < COPY_LINES_BYTES_MAX + 200 && text.contains("more places"));
        assert_eq!(Statement::parse(&text), Some(statement));
        assert_eq!(Statement::parse("origin\n9\nroot\n\nsignature\n"), None);
    }
}
