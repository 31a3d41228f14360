//! `AccessService`.

use super::unary;

unary! { access:
    /// Adds and removes rules of one keyring, or rules on `*`.
    change_rules = CHANGE_RULES(ChangeRulesRequest) -> ChangeRulesResponse => at_home();
    /// One page of the rules that the caller may see.
    list_rules = LIST_RULES(ListRulesRequest) -> ListRulesResponse => at_home();
    /// Says whether the rules allow an act, and why.
    test_access = TEST_ACCESS(TestAccessRequest) -> TestAccessResponse;
    /// One page of the proposals that the caller has made or can approve.
    list_proposals = LIST_PROPOSALS(ListProposalsRequest) -> ListProposalsResponse;
    /// Adds the caller's signature to a proposal.
    approve = APPROVE(ApproveRequest) -> ApproveResponse;
    /// Ends a proposal that the caller has made.
    withdraw_proposal = WITHDRAW_PROPOSAL(WithdrawProposalRequest) -> WithdrawProposalResponse;
    /// One page of the issuers that rules name, and their keys.
    list_issuers = LIST_ISSUERS(ListIssuersRequest) -> ListIssuersResponse;
    /// Replaces the public keys of an issuer.
    refresh_issuer = REFRESH_ISSUER(RefreshIssuerRequest) -> Issuer => at_home();
    /// Makes a shared secret, and the rule that you must add for it.
    draw_credential = DRAW_CREDENTIAL(DrawCredentialRequest) -> DrawCredentialResponse => at_home();
    /// Lets the caller add one passkey in the console.
    invite_passkey = INVITE_PASSKEY(InvitePasskeyRequest) -> InvitePasskeyResponse;
    /// Lets one of the caller's passkeys work for another year.
    renew_passkey = RENEW_PASSKEY(RenewPasskeyRequest) -> RenewPasskeyResponse;
    /// One page of passkeys.
    list_passkeys = LIST_PASSKEYS(ListPasskeysRequest) -> ListPasskeysResponse;
    /// Removes passkeys, and ends their sessions.
    revoke_passkeys = REVOKE_PASSKEYS(RevokePasskeysRequest) -> RevokePasskeysResponse;
    /// Ends sessions of the caller in the console.
    sign_out = SIGN_OUT(SignOutRequest) -> SignOutResponse;
    /// The caller's principal.
    who_am_i = WHO_AM_I(WhoAmIRequest) -> WhoAmIResponse;
    /// Deprecated: use [`change_rules`](Self::change_rules). Gives a principal a role.
    grant = GRANT(GrantRequest) -> GrantResponse => at_home();
    /// Deprecated: use [`change_rules`](Self::change_rules). Takes a role back.
    revoke = REVOKE(RevokeRequest) -> RevokeResponse => at_home();
    /// Deprecated: use [`list_rules`](Self::list_rules). The roles that the caller may see.
    list_grants = LIST_GRANTS(ListGrantsRequest) -> ListGrantsResponse;
}
