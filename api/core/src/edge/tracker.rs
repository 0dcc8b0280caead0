//! Knows, on a member, which rows one edge has, and which it has yet to receive.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};

use conclave_domain::access::rbac::authorize;
use conclave_domain::edge::{Context, Impact, Part};
use conclave_domain::model::effect::Row;
use conclave_domain::model::event::Event;
use conclave_domain::model::kv::KvPath;
use conclave_domain::model::records::Version;
use conclave_domain::rules::kv;
use conclave_domain::state::{KvRows, State};
use conclave_domain::types::id::{ResourceId, RoleId};

use super::profile::Profile;
use super::wire::{Frame, ROWS_MAX, RowDigest, WireError, digest};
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
}

/// The edge has the rows of `units` except those in `unsent`, and also those in `removed`.
#[derive(Clone)]
pub struct Tracker {
    edge: RoleId,
    /// `None` if it must be computed again.
    part: Option<Part>,
    units: BTreeMap<Unit, Vec<RowDigest>>,
    outdated: BTreeSet<Unit>,
    unsent: BTreeMap<RowDigest, Row>,
    removed: Vec<RowDigest>,
    kv: KvRows,
}

impl Tracker {
    /// For an edge that has these rows.
    pub fn new(edge: RoleId, rows: BTreeSet<RowDigest>) -> Self {
        let units = BTreeMap::from([(Unit::Access, rows.into_iter().collect())]);
        let (outdated, unsent, removed, kv) = Default::default();
        Self { edge, part: None, units, outdated, unsent, removed, kv }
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
        self.part.is_none() || !self.outdated.is_empty()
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
        let (mut before, mut after, mut outdated) =
            (BTreeSet::new(), BTreeSet::new(), take(&mut self.outdated));
        let part = self.part.take().unwrap_or_else(|| {
            let part = Part::of(state, &self.edge);
            before = take(&mut self.units).into_values().flatten().collect();
            outdated =
                part.variables().cloned().map(Unit::Versions).chain([Unit::Access]).collect();
            outdated.extend(part.whole_paths(state).into_iter().map(Unit::Path));
            part
        });
        for unit in outdated {
            before.extend(self.units.remove(&unit).into_iter().flatten());
            let mut digests = Vec::new();
            for row in rows_of(&unit, &part, state, inputs) {
                let digest = digest(&row).map_err(|error| unencodable(&error))?;
                if after.insert(digest) {
                    digests.push(digest);
                    self.unsent.extend((!before.contains(&digest)).then_some((digest, row)));
                }
            }
            if after.len() > ROWS_MAX {
                return Err(ApiError::Unprocessable(format!(
                    "the part of this edge has more than {ROWS_MAX} records; grant it fewer secrets or hosts"
                )));
            }
            self.units.extend((!digests.is_empty()).then_some((unit, digests)));
        }
        let gone = before.difference(&after).filter(|gone| self.unsent.remove(*gone).is_none());
        self.removed.extend(gone);
        self.part = Some(part);
        Ok(())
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
            && let Some((_, row)) = self.unsent.pop_first()
        {
            let value = if let Row::SecretVersion(id, version, _) = &row {
                self.open(view, cipher, id, *version)?
            } else {
                None
            };
            bytes += ROW_BYTES + value.as_ref().map_or(0, Secret::len);
            frames.push(Frame::Add(Box::new(row), value));
        }
        Ok(frames)
    }

    fn open(
        &self,
        view: &View<'_>,
        cipher: &Cipher,
        id: &ResourceId,
        version: Version,
    ) -> Result<Option<Secret>, ApiError> {
        if self.part.as_ref().is_some_and(|part| part.settings.contains(id)) {
            return open_setting(view, cipher, id, Some(version));
        }
        let permit = authorize(view.state, &self.edge, "execute", id);
        let outdated = |_| ApiError::Internal(format!("{id} has left the part of {}", self.edge));
        open_value(view, cipher, &permit.map_err(outdated)?, Some(version))
    }
}

fn rows_of(unit: &Unit, part: &Part, state: &State, inputs: Inputs<'_>) -> Vec<Row> {
    let Inputs { cipher, settings, profile } = inputs;
    match unit {
        Unit::Versions(id) => part.version_rows(state, id),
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
                vault_token_seconds: settings.vault_token_seconds,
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
