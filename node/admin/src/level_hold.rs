//! How the feature level is held for a rollback.

/// The cluster setting.
pub const HOLD_SETTING: &str = "cluster.hold_feature_level";

/// A release that does not know the setting refuses to store it. The command then creates this file in the voter's data
/// directory, and the upgraded node offers no higher level. It stores the setting once all members know it.
pub const HOLD_FILE: &str = "hold-feature-level";

/// The code of the advice about `cluster.feature_level_max`, which releasing the hold does not remove.
pub const LIMIT_ADVICE: &str = "feature-level-limited";
