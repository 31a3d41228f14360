//! Reads rules in the form in which the API gives them: the language of rules, which no release changes. A page only chooses by this
//! what it offers. The node decides.

/// Whether the rule asks for a touch of the requester's own key.
pub(crate) fn requires_touch(rule: &str) -> bool {
    rule.starts_with("require touch ")
}

/// The keyring of the rule's scope, or `*`.
pub(crate) fn keyring(rule: &str) -> Option<&str> {
    rule.rsplit_once(" on ")?.1.split(['/', ' ']).next()
}

/// Whether the rule enrols a key for approvals in this keyring.
pub(crate) fn enrols_on(rule: &str, keyring: &str) -> bool {
    rule.starts_with("enrol ") && rule.ends_with(&format!(" on {keyring}"))
}
