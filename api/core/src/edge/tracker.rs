//! Knows, on a member, which rows one edge has, and which it has yet to receive.
//!
//! Nothing may keep a revocation from an edge, so a part that cannot be sent is not an error. An unreadable value is left
//! out, and a part that is too large is withdrawn.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};

use conclave_domain::access::rbac::authorize;
use conclave_domain::edge::{Context, Impact, Part};
use conclave_domain::model::effect::Row;
use conclave_domain::model::event::Event;
use conclave_domain::model::kv::KvPath;
use conclave_domain::model::records::{SecretVersion, Version};
use conclave_domain::rules::kv;
use conclave_domain::state::{KvRows, State};
use conclave_domain::types::id::{ResourceId, RoleId};

use super::profile::Profile;
use super::wire::{Frame, RowDigest, WireError, digest};
use crate::authenticator_names::is_enabled;
use crate::error::ApiError;
use crate::ports::{Cipher, Secret, View};
use crate::request::secret_value::{open_setting, open_value};
use crate::settings::Settings;

/// What counts against the size of a delivery for a row, apart from its value.
const ROW_BYTES: usize = 256;

/// Rows that are computed together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Unit {
    Access,
    Host(RoleId),
    Versions(ResourceId),
    Path(KvPath),
}

impl Unit {
    const fn path(&self) -> Option<&KvPath> {
        if let Self::Path(path) = self { Some(path) } else { None }
    }
}

/// What the rows of a part depend on apart from the state.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// The member's cipher.
    pub cipher: &'a Cipher,
    /// Its settings.
    pub settings: &'a Settings,
    /// The profile of the edge.
    pub profile: &'a Profile,
    /// The maximum number of rows in a part.
    pub rows_max: usize,
}

/// What a tracker has failed to send. Only a new one tries again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Omission {
    /// At least one value, which the member cannot read.
    Value,
    /// The whole part, which is too large.
    Part,
}

/// The digests of the units that a refresh has replaced so far, and of their replacements.
#[derive(Default)]
struct Replaced {
    before: BTreeSet<RowDigest>,
    after: BTreeSet<RowDigest>,
}

/// The edge has the rows of `units` except those in `unsent`, and also those in `removed`.
#[derive(Clone)]
pub struct Tracker {
    edge: RoleId,
    /// `None` if it must be computed again.
    part: Option<Part>,
    units: BTreeMap<Unit, Vec<RowDigest>>,
    /// The number of digests in `units`.
    row_count: usize,
    omission: Option<Omission>,
    outdated: BTreeSet<Unit>,
    unsent: BTreeMap<RowDigest, Row>,
    removed: Vec<RowDigest>,
    kv: KvRows,
}

impl Tracker {
    /// For an edge that has these rows.
    pub fn new(edge: RoleId, rows: BTreeSet<RowDigest>) -> Self {
        let row_count = rows.len();
        let units = BTreeMap::from([(Unit::Access, rows.into_iter().collect())]);
        let (omission, outdated, unsent, removed, kv) = Default::default();
        Self { edge, part: None, units, row_count, omission, outdated, unsent, removed, kv }
    }

    /// What the edge lacks even when the tracker [is complete](Self::is_complete).
    pub fn omission(&self) -> Option<Omission> {
        self.omission
    }

    /// The part as of the last refresh; `None` if an event may have changed it since.
    pub fn part(&self) -> Option<&Part> {
        self.part.as_ref()
    }

    /// The rows that the edge should have.
    pub fn rows(&self) -> BTreeSet<RowDigest> {
        self.units.values().flatten().copied().collect()
    }

    /// Takes the edge to have all rows already.
    pub fn assume_sent(&mut self) {
        (self.unsent, self.removed) = Default::default();
    }

    /// Whether the edge has been sent everything as of the last refresh.
    pub fn is_complete(&self) -> bool {
        self.unsent.is_empty() && self.removed.is_empty()
    }

    /// Whether an event since the last refresh may have changed a row.
    pub fn is_outdated(&self) -> bool {
        self.omission != Some(Omission::Part) && (self.part.is_none() || !self.outdated.is_empty())
    }

    /// Makes the next refresh compute everything, because not all events are known.
    pub fn invalidate(&mut self) {
        self.part = None;
    }

    /// Notes what an event since the last refresh may have changed. `state` is that of the next refresh.
    pub fn observe(&mut self, state: &State, event: &Event) {
        match self.part.as_ref().map_or(Impact::Nothing, |part| part.impact(state, event)) {
            Impact::Nothing => {}
            Impact::Variable(id) => {
                self.outdated.insert(Unit::Versions(id.clone()));
                self.outdated.extend(KvPath::of(id).map(|(path, _)| Unit::Path(path)));
            }
            Impact::Host(id) => {
                self.outdated.insert(Unit::Host(id.clone()));
            }
            Impact::Everything => self.invalidate(),
        }
    }

    /// Notes the changes to KV paths and mounts, which have no events.
    pub fn observe_paths(&mut self, state: &State) {
        if !state.has_kv_changes_since(&self.kv) {
            return;
        }
        let before = replace(&mut self.kv, state.kv_rows());
        let Some(part) = self.part.as_ref().filter(|_| before.has_same_mounts(&self.kv)) else {
            return self.invalidate();
        };
        let differs = |path: &KvPath| before.differs(&self.kv, path);
        let mut changed = part.whole_paths_where(state, differs);
        changed.extend(
            self.units.keys().rev().map_while(Unit::path).filter(|one| differs(one)).cloned(),
        );
        for path in changed {
            self.outdated
                .extend(kv::variables(state, &path).map(|(_, id)| Unit::Versions(id.clone())));
            self.outdated.insert(Unit::Path(path));
        }
    }

    /// Computes the rows that may have changed.
    pub fn refresh(&mut self, state: &State, inputs: Inputs<'_>) -> Result<(), ApiError> {
        self.observe_paths(state);
        if !self.is_outdated() {
            return Ok(());
        }
        let (mut replaced, mut outdated) = (Replaced::default(), take(&mut self.outdated));
        let part = self.part.take().unwrap_or_else(|| {
            let part = Part::of(state, &self.edge);
            self.forget_units(&mut replaced);
            outdated =
                part.variables().cloned().map(Unit::Versions).chain([Unit::Access]).collect();
            outdated.extend(part.hosts.iter().cloned().map(Unit::Host));
            outdated.extend(part.whole_paths(state).into_iter().map(Unit::Path));
            part
        });
        for unit in outdated {
            let rows = rows_of(&unit, &part, state, inputs);
            self.replace_unit(unit, rows, &mut replaced)?;
            if self.row_count > inputs.rows_max {
                self.withdraw_part(inputs.profile, &mut replaced)?;
                break;
            }
        }
        let gone = replaced.before.difference(&replaced.after);
        self.removed.extend(gone.filter(|gone| self.unsent.remove(*gone).is_none()));
        self.part = (self.omission != Some(Omission::Part)).then_some(part);
        Ok(())
    }

    fn forget_units(&mut self, replaced: &mut Replaced) {
        replaced.before.extend(take(&mut self.units).into_values().flatten());
        replaced.after.clear();
        self.row_count = 0;
    }

    fn replace_unit(
        &mut self,
        unit: Unit,
        rows: Vec<Row>,
        Replaced { before, after }: &mut Replaced,
    ) -> Result<(), ApiError> {
        let (earlier, mut digests) = (self.units.remove(&unit).unwrap_or_default(), Vec::new());
        self.row_count -= earlier.len();
        before.extend(earlier);
        for row in rows {
            let digest = digest(&row).map_err(|error| unencodable(&error))?;
            if after.insert(digest) {
                digests.push(digest);
                self.unsent.extend((!before.contains(&digest)).then_some((digest, row)));
            }
        }
        self.row_count += digests.len();
        self.units.extend((!digests.is_empty()).then_some((unit, digests)));
        Ok(())
    }

    /// With only some of its rows, an edge could serve old values, or miss a restriction.
    fn withdraw_part(
        &mut self,
        profile: &Profile,
        replaced: &mut Replaced,
    ) -> Result<(), ApiError> {
        tracing::warn!(edge = %self.edge, "edge.part_too_large");
        self.omission = Some(Omission::Part);
        self.forget_units(replaced);
        let mut profile = profile.clone();
        profile.is_too_large = true;
        self.replace_unit(Unit::Access, vec![profile.to_row(&self.edge)], replaced)
    }

    /// The next frames, of about `bytes_max` bytes. The view must be that of the last refresh.
    pub fn next_frames(
        &mut self,
        view: &View<'_>,
        cipher: &Cipher,
        bytes_max: usize,
    ) -> Result<Vec<Frame>, ApiError> {
        let removed = Some(take(&mut self.removed)).filter(|removed| !removed.is_empty());
        let (mut frames, mut bytes) = (Vec::from_iter(removed.map(Frame::Remove)), 0);
        while bytes < bytes_max
            && let Some((row_digest, mut row)) = self.unsent.pop_first()
        {
            let mut value = None;
            if let Row::SecretVersion(id, version, record) = &row {
                match self.open(view, cipher, id, *version)? {
                    Ok(opened) => value = opened,
                    Err(error) => {
                        tracing::error!(edge = %self.edge, ?error, "edge.value_unreadable");
                        row = self.omit_value(row_digest, id, *version, record.clone())?;
                    }
                }
            }
            bytes += ROW_BYTES + value.as_ref().map_or(0, Secret::len);
            frames.push(Frame::Add(Box::new(row), value));
        }
        Ok(frames)
    }

    /// The outer error means that the edge may not have the value, and the inner one that it is unreadable.
    fn open(
        &self,
        view: &View<'_>,
        cipher: &Cipher,
        id: &ResourceId,
        version: Version,
    ) -> Result<Result<Option<Secret>, ApiError>, ApiError> {
        if self.part.as_ref().is_some_and(|part| part.settings.contains(id)) {
            return Ok(open_setting(view, cipher, id, Some(version)));
        }
        let permit = authorize(view.state, &self.edge, "execute", id);
        let outdated = |_| ApiError::Internal(format!("{id} has left the part of {}", self.edge));
        Ok(open_value(view, cipher, &permit.map_err(outdated)?, Some(version)))
    }

    /// The row to send in place of a version whose value is unreadable. Reads of it fail at the edge as they do here.
    /// It has another digest, so that the edge asks for the version again.
    fn omit_value(
        &mut self,
        original: RowDigest,
        id: &ResourceId,
        version: Version,
        mut record: SecretVersion,
    ) -> Result<Row, ApiError> {
        record.fingerprint.0[15] ^= 1;
        let row = Row::SecretVersion(id.clone(), version, record);
        let digests = self.units.entry(Unit::Versions(id.clone())).or_default();
        if let Some(known) = digests.iter_mut().find(|one| **one == original) {
            *known = digest(&row).map_err(|error| unencodable(&error))?;
        }
        self.omission = Some(Omission::Value);
        Ok(row)
    }
}

fn rows_of(unit: &Unit, part: &Part, state: &State, inputs: Inputs<'_>) -> Vec<Row> {
    let Inputs { cipher, settings, profile, .. } = inputs;
    match unit {
        Unit::Versions(id) => part.version_rows(state, id),
        Unit::Host(host) => part.host_rows(state, host, settings.vault_token_seconds),
        Unit::Path(path) => part.path_rows(state, path),
        Unit::Access => {
            let edge = part.edge.to_text();
            let pseudonym = |role: &RoleId| {
                let tag =
                    cipher.hmac_tag("edge role", &[edge.as_bytes(), role.to_text().as_bytes()]);
                std::array::from_fn(|at| tag[at])
            };
            let context = Context {
                pseudonym: &pseudonym,
                is_enabled: &|service| is_enabled(&settings.authenticators, state, service),
            };
            let mut rows = part.access_rows(state, context);
            rows.push(profile.to_row(&part.edge));
            rows
        }
    }
}

/// The error for a row or frame that cannot be sent.
pub fn unencodable(error: &WireError) -> ApiError {
    ApiError::Internal(format!("cannot encode a record for an edge: {error}"))
}
