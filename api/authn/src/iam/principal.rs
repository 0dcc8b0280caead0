//! The AWS principal that STS has named, and the hosts as which it can log in.

use super::sigv4::{assumed_role, is_account_id};

/// An IAM role or user.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Principal {
    /// `arn:PARTITION:iam::ACCOUNT:role/NAME` or `…:user/PATH/NAME`. STS does not reveal the path of a role.
    arn: String,
}

impl Principal {
    /// `None` for a root user, a federated user, or another partition.
    pub(super) fn parse(arn: &str, partition: &str) -> Option<Self> {
        if let Some((account, role)) = assumed_role(arn, partition) {
            return Some(Self { arn: format!("arn:{partition}:iam::{account}:role/{role}") });
        }
        let (account, _) =
            arn.strip_prefix(&format!("arn:{partition}:iam::"))?.split_once(":user/")?;
        is_account_id(account).then(|| Self { arn: arn.to_owned() })
    }

    pub(super) fn name(&self) -> &str {
        self.arn.rsplit('/').next().unwrap_or_default()
    }

    /// `ACCOUNT:role/NAME`; `None` for a user.
    pub(super) fn role(&self) -> Option<&str> {
        let (_, rest) = self.arn.split_once("::")?;
        rest.split_once(':')?.1.starts_with("role/").then_some(rest)
    }

    /// The names of roles are unique in their account, so the path in an exact pattern is not compared.
    pub(super) fn matches(&self, pattern: &str) -> bool {
        if let Some(prefix) = pattern.strip_suffix('*') {
            return self.arn.starts_with(prefix);
        }
        match pattern.split_once(":role/") {
            Some((account, path)) => {
                self.arn == format!("{account}:role/{}", path.rsplit('/').next().unwrap_or(path))
            }
            None => self.arn == pattern,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_roles_by_name_and_users_by_path() {
        let parse = |arn: &str| Principal::parse(arn, "aws");
        let role = parse("arn:aws:sts::123456789012:assumed-role/web/admin").unwrap();
        let user = parse("arn:aws:iam::123456789012:user/ci/web").unwrap();
        for (resource, expected) in [
            ("role/web", [true, false]),
            ("role/team/web", [true, false]),
            ("role/admin", [false, false]),
            ("role/we", [false, false]),
            ("role/*", [true, false]),
            ("role/team/*", [false, false]),
            ("user/web", [false, false]),
            ("user/ci/web", [false, true]),
            ("user/ci/*", [false, true]),
            ("*", [true, true]),
        ] {
            let matches = |account: &str| {
                [&role, &user].map(|one| one.matches(&format!("arn:aws:iam::{account}:{resource}")))
            };
            assert_eq!(matches("123456789012"), expected, "{resource}");
            assert_eq!(matches("999999999999"), [false, false], "{resource}");
        }
        for other in [
            "arn:aws:iam::123456789012:root",
            "arn:aws:sts::123456789012:federated-user/web",
            "arn:aws-cn:iam::123456789012:user/web",
        ] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
