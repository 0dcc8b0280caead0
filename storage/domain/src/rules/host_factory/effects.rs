//! The writes for host factory tokens.

use ipnet::IpNet;

use crate::model::effect::{Row, RowKey};
use crate::model::records::{Digest, HostFactoryToken, NewApiKey};
use crate::rules::writer::EffectWriter;
use crate::types::id::ResourceId;
use crate::types::time::Timestamp;

impl EffectWriter<'_> {
    pub(crate) fn host_factory_tokens_issued(
        &mut self,
        factory: &ResourceId,
        tokens: &[NewApiKey],
        cidr: &[IpNet],
        expires_at: Timestamp,
        uses: Option<u32>,
    ) {
        for token in tokens {
            let record = HostFactoryToken {
                factory: factory.clone(),
                sealed: token.sealed.clone(),
                cidr: cidr.to_vec(),
                expires_at,
                uses_left: uses,
            };
            self.put(Row::HostFactoryToken(token.digest, record));
        }
    }

    pub(crate) fn host_factory_token_used(&mut self, digest: &Digest) {
        if let Some(token) = self.state.host_factory_token(digest) {
            let uses_left = token.uses_left.map(|uses| uses.saturating_sub(1));
            let record = HostFactoryToken { uses_left, ..token.clone() };
            self.put(Row::HostFactoryToken(*digest, record));
        }
    }

    pub(crate) fn host_factory_token_revoked(&mut self, digest: Digest) {
        self.delete(RowKey::HostFactoryToken(digest));
    }

    pub(crate) fn host_factory_tokens_expired(&mut self, digests: &[Digest]) {
        for digest in digests {
            self.delete(RowKey::HostFactoryToken(*digest));
        }
    }
}
