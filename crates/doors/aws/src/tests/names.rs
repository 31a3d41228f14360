//! ARNs, aliases and ids.

use super::node::{ARN, ID, UUID};
use crate::account::{Account, KeyReference};
use crate::exception;

fn account() -> Account {
    Account::new("shop", "eu-west-1")
}

#[test]
fn the_arn_of_a_key_never_changes() {
    assert_eq!(account().key_arn(&ID), ARN);
    assert!(
        Account::new("shop", "cn-north-1")
            .key_arn(&ID)
            .starts_with("arn:aws-cn:kms:cn-north-1:")
    );
}

#[test]
fn a_key_has_four_spellings() {
    for id in [UUID, ARN] {
        assert_eq!(account().reference(id).unwrap(), KeyReference::Id(ID));
    }
    for alias in ["alias/My/App", &account().arn("alias/My/App")] {
        assert_eq!(account().reference(alias).unwrap().name(), "shop/My/App");
    }
}

#[test]
fn no_spelling_leads_out_of_the_account() {
    let other_account = Account::new("bank", "eu-west-1").key_arn(&ID);
    let other_region = ARN.replace("eu-west-1", "us-east-1");
    for text in [
        &other_account,
        &other_region,
        "bank/key",
        "alias/",
        "alias/../bank/key",
        "alias/aws/s3",
        &UUID[1..],
    ] {
        let error = account().reference(text).unwrap_err();
        assert_eq!(exception::name(&error), "NotFoundException", "{text}");
    }
    for text in [
        "arn:",
        &ARN.replace("kms", "s3"),
        &ARN.replace("key/", ""),
        &account().arn("key/alias/x"),
    ] {
        let error = account().reference(text).unwrap_err();
        assert_eq!(exception::name(&error), "InvalidArnException", "{text}");
    }
}
