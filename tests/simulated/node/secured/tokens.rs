//! Who may create, see, renew and expire a delegation token. `tests/security` logs in with one.

use kafka_protocol::messages::*;
use security::sasl::Users;

use super::*;

#[test]
fn a_token_belongs_to_its_owner_until_it_expires() {
    run(
        |security| security.delegation_key = Some(Secret::new("key")),
        |node| async move {
            let (mut admin, mut alice) = (node.client("admin").await, node.client("alice").await);
            let create = CreateDelegationTokenRequest::default()
                .with_owner_principal_type(Some("User".into()))
                .with_owner_principal_name(Some("admin".into()))
                .with_max_lifetime_ms(5000);
            assert_eq!(
                node.connect(OPEN_PORT).await.call(&create, 3).await.unwrap().error_code,
                64
            );
            assert_eq!(alice.call(&create, 3).await.unwrap().error_code, 65);
            let group = create_delegation_token_request::CreatableRenewers::default()
                .with_principal_type("Group".into());
            let with_group = create.clone().with_renewers(vec![group]);
            assert_eq!(admin.call(&with_group, 3).await.unwrap().error_code, 67);
            let token = admin.call(&create, 3).await.unwrap();
            let owner = || node.broker.delegation(&token.token_id, Hash::Sha256).map(|it| it.user);
            assert_eq!(owner().as_deref(), Some("admin"));
            let all = DescribeDelegationTokenRequest::default().with_owners(None);
            assert!(alice.call(&all, 3).await.unwrap().tokens.is_empty());
            assert_eq!(admin.call(&all, 1).await.unwrap().tokens[0].hmac, token.hmac);
            let renew = RenewDelegationTokenRequest::default().with_hmac(token.hmac.clone());
            assert_eq!(alice.call(&renew, 2).await.unwrap().error_code, 63);
            assert_eq!(
                admin.call(&renew, 2).await.unwrap().expiry_timestamp_ms,
                token.max_timestamp_ms
            );
            node.shard.sleep(5 * SECOND).await;
            assert_eq!((owner(), admin.call(&renew, 2).await.unwrap().error_code), (None, 66));
            node.set_acls([allow(Operation::CreateTokens, Resource::User, "User:admin")]).await;
            assert_eq!(alice.call(&create, 3).await.unwrap().error_code, 0);
            assert_eq!(admin.call(&renew, 2).await.unwrap().error_code, 62);
        },
    );
}

#[test]
fn there_are_no_tokens_without_a_key() {
    run(
        |_| {},
        |node| async move {
            let create = CreateDelegationTokenRequest::default();
            assert_eq!(node.client("admin").await.call(&create, 2).await.unwrap().error_code, 61);
        },
    );
}
