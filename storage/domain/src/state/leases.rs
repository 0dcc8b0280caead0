//! The leases, their tokens and the token extensions in memory, with their indexes.

use crate::model::effect::Row;
use crate::model::lease::{Lease, LeaseId, LeaseToken, Phase, TokenId};
use crate::model::records::IssuerKey;
use crate::types::id::{ResourceId, RoleId};
use crate::types::persistent::{InlineMap, Map, Set};
use crate::types::time::Timestamp;

const FIRST: LeaseId = LeaseId([0; 16]);
const LAST: LeaseId = LeaseId([u8::MAX; 16]);

/// The leases of one issuer in one phase, by due time. It takes the place of timers.
type Queue = Set<(Timestamp, LeaseId)>;

/// All leases and token extensions.
#[derive(Debug, Default, Clone)]
pub struct Leases {
    by_id: Map<LeaseId, Lease>,
    by_issuer: Map<IssuerKey, [Queue; Phase::ALL.len()]>,
    by_variable: InlineMap<ResourceId, Set<LeaseId>>,
    by_holder: Set<(RoleId, LeaseId)>,
    /// Only the leases that are not ending yet.
    by_token: Set<(TokenId, LeaseId)>,
    tokens: Map<TokenId, LeaseToken>,
    tokens_by_parent: Set<(TokenId, TokenId)>,
    tokens_by_expiry: Set<(Timestamp, TokenId)>,
    extensions: InlineMap<TokenId, Timestamp>,
    extensions_by_expiry: Set<(Timestamp, TokenId)>,
    counted: InlineMap<TokenId, RoleId>,
    counted_by_role: InlineMap<RoleId, Set<TokenId>>,
}

impl Leases {
    /// One lease.
    pub fn get(&self, id: LeaseId) -> Option<&Lease> {
        self.by_id.get(&id)
    }

    /// Whether there are no leases.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// All leases, by ID.
    pub fn all(&self) -> impl Iterator<Item = (LeaseId, &Lease)> {
        self.by_id.iter().map(|(id, lease)| (*id, lease))
    }

    /// The issuers that have leases.
    pub fn issuers(&self) -> impl Iterator<Item = &IssuerKey> {
        self.by_issuer.iter().map(|(key, _)| key)
    }

    /// Whether an issuer has leases.
    pub fn has_issuer(&self, issuer: &IssuerKey) -> bool {
        self.by_issuer.contains_key(issuer)
    }

    /// The leases of an issuer in one phase, ordered by [`Lease::due`].
    pub fn of_issuer<'a>(
        &'a self,
        issuer: &IssuerKey,
        phase: Phase,
    ) -> impl Iterator<Item = (LeaseId, &'a Lease)> + use<'a> {
        let queue = self.by_issuer.get(issuer).map(|queues| &queues[phase as usize]);
        queue.into_iter().flat_map(Set::iter).filter_map(|(_, id)| self.entry(*id))
    }

    /// The number of an issuer's leases in one phase.
    pub fn count_of_issuer(&self, issuer: &IssuerKey, phase: Phase) -> usize {
        self.by_issuer.get(issuer).map_or(0, |queues| queues[phase as usize].len())
    }

    /// The variables that have leases, sorted. Some may have been deleted.
    pub fn variables(&self) -> impl Iterator<Item = &ResourceId> {
        self.by_variable.iter().map(|(variable, _)| variable)
    }

    /// The leases of a variable, by ID.
    pub fn of_variable<'a>(
        &'a self,
        variable: &ResourceId,
    ) -> impl Iterator<Item = (LeaseId, &'a Lease)> + use<'a> {
        self.by_variable
            .get(variable)
            .into_iter()
            .flat_map(Set::iter)
            .filter_map(|id| self.entry(*id))
    }

    /// The number of a variable's leases, in any phase.
    pub fn count_of_variable(&self, variable: &ResourceId) -> usize {
        self.by_variable.get(variable).map_or(0, Set::len)
    }

    /// The leases of a holder, by ID.
    pub fn of_holder<'a>(
        &'a self,
        holder: &RoleId,
    ) -> impl Iterator<Item = (LeaseId, &'a Lease)> + use<'a> {
        let range = (holder.clone(), FIRST)..=(holder.clone(), LAST);
        self.by_holder.range(range).filter_map(|(_, id)| self.entry(*id))
    }

    /// Whether a token has obtained a lease that is still valid, and can therefore be extended.
    pub fn sustains(&self, token: TokenId, holder: &RoleId, now: Timestamp) -> bool {
        self.of_token(token).any(|(_, lease)| lease.holder == *holder && lease.is_valid(now))
    }

    /// The leases of a token that are not ending yet.
    pub(crate) fn of_token(&self, token: TokenId) -> impl Iterator<Item = (LeaseId, &Lease)> {
        self.by_token.range((token, FIRST)..=(token, LAST)).filter_map(|(_, id)| self.entry(*id))
    }

    /// A token whose leases end with it.
    pub fn token(&self, id: TokenId) -> Option<&LeaseToken> {
        self.tokens.get(&id)
    }

    /// The token that a lease ends with.
    pub fn token_of(&self, lease: &Lease) -> Option<&LeaseToken> {
        self.token(lease.token?)
    }

    /// When the token expires that a lease ends with.
    pub fn token_expiry(&self, lease: &Lease) -> Option<Timestamp> {
        Some(self.token_of(lease)?.expires_at)
    }

    pub(crate) fn tokens(&self) -> impl Iterator<Item = (TokenId, &LeaseToken)> {
        self.tokens.iter().map(|(id, token)| (*id, token))
    }

    /// The stored tokens that descend from a token.
    pub(crate) fn descendants(&self, root: TokenId) -> impl Iterator<Item = TokenId> {
        let range = (root, TokenId(FIRST.0))..=(root, TokenId(LAST.0));
        self.tokens_by_parent.range(range).map(|(_, id)| *id)
    }

    /// The leases that are not ending yet, although the token that they end with has expired.
    pub fn of_expired_tokens(&self, now: Timestamp) -> impl Iterator<Item = (LeaseId, &Lease)> {
        let expired = self.tokens_by_expiry.iter().take_while(move |(at, _)| *at <= now);
        expired.flat_map(|(_, id)| self.of_token(*id))
    }

    /// The time until which a token was extended. It may be in the past.
    pub fn token_extension(&self, token: TokenId) -> Option<Timestamp> {
        self.extensions.get(&token).copied()
    }

    pub(crate) fn extension_count(&self) -> usize {
        self.extensions_by_expiry.len()
    }

    /// Whether the token counts against its role's limit of extensions.
    pub(crate) fn is_counted(&self, token: TokenId) -> bool {
        self.counted.get(&token).is_some()
    }

    pub(super) fn counted_role(&self, token: TokenId) -> Option<&RoleId> {
        self.counted.get(&token)
    }

    /// The tokens that count against a role's limit of extensions. Some may have expired.
    pub(crate) fn counted_tokens(&self, role: &RoleId) -> Option<&Set<TokenId>> {
        self.counted_by_role.get(role)
    }

    pub(crate) fn expired_extensions(&self, now: Timestamp) -> impl Iterator<Item = TokenId> {
        self.extensions_by_expiry
            .iter()
            .take_while(move |(until, _)| *until < now)
            .map(|(_, token)| *token)
    }

    fn entry(&self, id: LeaseId) -> Option<(LeaseId, &Lease)> {
        Some((id, self.get(id)?))
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row> {
        let leases = self.all().map(|(id, lease)| Row::Lease(id, Box::new(lease.clone())));
        leases
            .chain(self.extensions.iter().map(|(token, until)| Row::TokenExtension(*token, *until)))
            .chain(self.counted.iter().map(|(token, role)| Row::CountedToken(*token, role.clone())))
            .chain(self.tokens().map(|(id, token)| Row::LeaseToken(id, token.clone())))
    }

    pub(super) fn put(&mut self, id: LeaseId, mut lease: Lease) {
        self.delete(id);
        // Leases share the IDs of their variables and holders, to save memory.
        if let Some((variable, _)) = self.by_variable.get_key_value(&lease.variable) {
            lease.variable = variable.clone();
        }
        if let Some((_, other)) = self.of_holder(&lease.holder).next() {
            lease.holder = other.holder.clone();
        }
        let (phase, due) = lease.due();
        self.by_issuer.get_or_default(lease.issuer_key())[phase as usize].insert((due, id));
        self.by_variable.get_or_default(lease.variable.clone()).insert(id);
        self.by_holder.insert((lease.holder.clone(), id));
        if let Some(token) = lease.token.filter(|_| lease.is_live()) {
            self.by_token.insert((token, id));
        }
        self.by_id.insert(id, lease);
    }

    pub(super) fn delete(&mut self, id: LeaseId) {
        let Some(lease) = self.by_id.remove(&id) else { return };
        let (issuer, (phase, due)) = (lease.issuer_key(), lease.due());
        if let Some(queues) = self.by_issuer.get_mut(&issuer) {
            queues[phase as usize].remove(&(due, id));
            if queues.iter().all(Set::is_empty) {
                self.by_issuer.remove(&issuer);
            }
        }
        if let Some(ids) = self.by_variable.get_mut(&lease.variable) {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_variable.remove(&lease.variable);
            }
        }
        self.by_holder.remove(&(lease.holder.clone(), id));
        if let Some(token) = lease.token {
            self.by_token.remove(&(token, id));
        }
    }

    pub(super) fn put_token(&mut self, id: TokenId, token: LeaseToken) {
        self.delete_token(id);
        for parent in &token.parents {
            self.tokens_by_parent.insert((*parent, id));
        }
        self.tokens_by_expiry.insert((token.expires_at, id));
        self.tokens.insert(id, token);
    }

    pub(super) fn delete_token(&mut self, id: TokenId) {
        let Some(token) = self.tokens.remove(&id) else { return };
        for parent in &token.parents {
            self.tokens_by_parent.remove(&(*parent, id));
        }
        self.tokens_by_expiry.remove(&(token.expires_at, id));
    }

    pub(super) fn put_counted(&mut self, token: TokenId, role: &RoleId) {
        self.delete_counted(token);
        let role =
            self.counted_by_role.get_key_value(role).map_or(role, |(shared, _)| shared).clone();
        self.counted_by_role.get_or_default(role.clone()).insert(token);
        self.counted.insert(token, role);
    }

    pub(super) fn delete_counted(&mut self, token: TokenId) {
        let Some(role) = self.counted.remove(&token) else { return };
        if let Some(tokens) = self.counted_by_role.get_mut(&role) {
            tokens.remove(&token);
            if tokens.is_empty() {
                self.counted_by_role.remove(&role);
            }
        }
    }

    pub(super) fn put_extension(&mut self, token: TokenId, until: Timestamp) {
        self.delete_extension(token);
        self.extensions.insert(token, until);
        self.extensions_by_expiry.insert((until, token));
    }

    pub(super) fn delete_extension(&mut self, token: TokenId) {
        if let Some(until) = self.extensions.remove(&token) {
            self.extensions_by_expiry.remove(&(until, token));
        }
    }
}
