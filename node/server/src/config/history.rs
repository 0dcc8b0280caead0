//! The section `[history]`: how long changes are kept and can be undone.

use std::time::Duration;

use conclave_domain::model::journal::UNDO_DAYS_DEFAULT;

use super::checker::Checker;
use super::declaration::{Keeps, Scope, section};
use super::error::invalid;
use super::given::{days, integer};

section! {
    /// These settings limit the change history that `conclave history` shows. Entries beyond either limit are deleted
    /// from all members within an hour.
    HistoryConfig = "history", Always {
        /// The number of days to retain history entries.
        retention: Duration = "retention_days".default(90).scope(Scope::Leader).keeps(Keeps::Highest),
            |it| it.at_least(1, "specify a number of days, at least 1").map(days);

        /// The maximum number of history entries to retain.
        entries_max: usize = "entries_max".default(1_000_000).scope(Scope::Leader).keeps(Keeps::Highest),
            |it| it.at_least(1, "specify a number of entries, at least 1");

        /// The number of days for which a policy change can be undone. Deleted secret values and credentials are kept,
        /// encrypted, for this period. Set it to 0 to disable undo and empty the trash. It must not exceed
        /// `history.retention_days`, which also limits the default.
        undo_days: u32 = "undo_days".default(UNDO_DAYS_DEFAULT).scope(Scope::Leader).keeps(Keeps::Highest), integer;
    }
}

pub(super) fn read_history(checker: &mut Checker<'_>) -> Option<HistoryConfig> {
    let mut history = HistoryConfig::read(checker)?;
    if days(history.undo_days) > history.retention {
        if checker.is_set("history.undo_days") {
            let fix = "specify a number of days that does not exceed history.retention_days";
            checker.refuse(invalid("history.undo_days", history.undo_days, fix));
        }
        history.undo_days = u32::try_from(history.retention.as_secs() / days(1).as_secs()).ok()?;
        checker.limit("history.undo_days", history.undo_days.into());
    }
    Some(history)
}
