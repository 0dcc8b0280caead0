//! Divides the changes of a run into policy loads.
//!
//! The first load has the groups and all removals. A new user and its memberships are in the same load, so that it never
//! has the group that lets it log in without the one that requires a second factor.

use std::collections::{BTreeMap, HashMap, VecDeque};

use conclave_domain::types::id::ResourceKind;

use crate::ldap_sync::directory_snapshot::DirectorySnapshot;
use crate::ldap_sync::policy_record::PolicyRecord;
use crate::ldap_sync::policy_text::PolicyText;
use crate::ldap_sync::synced::MemberId;

/// Further users wait for the next load. The rest of a policy's size limit is for groups and removals.
const USER_BYTES_MAX: usize = 3 << 20;
/// The line of a member in a grant, without the name.
const MEMBER_BYTES: usize = 13;

pub(super) struct Loads<'a> {
    /// Never empty.
    texts: Vec<PolicyText>,
    /// The size of the users in the last load.
    user_bytes: usize,
    group_counts: HashMap<&'a MemberId, usize>,
    /// The load that creates each new user.
    created_in: HashMap<MemberId, usize>,
}

impl<'a> Loads<'a> {
    pub(super) fn new(snapshot: &'a DirectorySnapshot) -> Self {
        let mut group_counts = HashMap::<&MemberId, usize>::new();
        for member in snapshot.members.values().flatten() {
            *group_counts.entry(member).or_default() += 1;
        }
        Self {
            texts: vec![PolicyText::default()],
            user_bytes: 0,
            group_counts,
            created_in: HashMap::new(),
        }
    }

    pub(super) fn first(&mut self) -> &mut PolicyText {
        &mut self.texts[0]
    }

    /// Declares a user in a load that has room, and returns whether that is the first one.
    pub(super) fn add_user(
        &mut self,
        user: &MemberId,
        stated: &PolicyRecord,
        is_new: bool,
    ) -> bool {
        if self.user_bytes >= USER_BYTES_MAX {
            self.texts.push(PolicyText::default());
            self.user_bytes = 0;
        }
        let load = self.texts.len() - 1;
        let text = &mut self.texts[load];
        let before = text.0.len();
        text.record(ResourceKind::User, &user.1, stated);
        self.user_bytes += text.0.len() - before;
        if is_new {
            let groups = self.group_counts.get(user).copied().unwrap_or(0);
            self.user_bytes += groups * (MEMBER_BYTES + user.1.len());
            self.created_in.insert(user.clone(), load);
        }
        load == 0
    }

    pub(super) fn grant<'m>(&mut self, group: &str, members: impl Iterator<Item = &'m MemberId>) {
        let mut by_load = BTreeMap::<usize, Vec<&MemberId>>::new();
        for member in members {
            let load = self.created_in.get(member).copied().unwrap_or(0);
            by_load.entry(load).or_default().push(member);
        }
        for (load, members) in by_load {
            self.texts[load].grant(group, members.into_iter());
        }
    }

    pub(super) fn into_texts(self) -> VecDeque<String> {
        self.texts.into_iter().map(|text| text.0).filter(|text| !text.is_empty()).collect()
    }
}
