//! The operations that list, create and delete accounts.

use conclave_api_core::credentials::api_keys::new_account;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::command::Command;
use conclave_domain::types::id::AccountName;
use conclave_operations::results::{AccountNames, CreatedAccount, Done};
use conclave_operations::{CreateAccount, DeleteAccount, ListAccounts};
use tokio::task::block_in_place;

use super::call::{Call, Outcome, Perform};
use super::change::sealed_failure;

impl Perform for ListAccounts {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let only = call.only_account();
        let names = call.node.core.state.read(|view| {
            let names = view.state.accounts().map(|(name, _)| name);
            names
                .filter(|name| only.is_none_or(|only| only == *name))
                .map(ToString::to_string)
                .collect()
        });
        Ok(AccountNames { names })
    }
}

impl Perform for CreateAccount {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let account = AccountName::new(&self.name).context(Exit::Usage, "invalid account name")?;
        let cipher = call.node.core.keys.cipher().ok_or_else(sealed_failure)?;
        let (command, key) =
            block_in_place(|| new_account(&cipher, &account)).context(Exit::Fault, "account")?;
        call.commit(command).await?;
        Ok(CreatedAccount {
            account: self.name,
            login: "admin".to_owned(),
            api_key: key.to_string(),
        })
    }
}

impl Perform for DeleteAccount {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let account = AccountName::new(&self.name).context(Exit::Usage, "invalid account name")?;
        // The command does not report a missing account, so check first.
        if call.node.core.state.read(|view| view.state.account(&account).is_none()) {
            return Err(Failure::new(Exit::NotFound, format!("account {account} not found")));
        }
        call.commit(Command::DeleteAccount { account }).await?;
        Ok(Done {})
    }
}
