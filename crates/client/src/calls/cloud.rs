//! Reads all pages of the lists of `CloudService`.

use crate::{Client, ClientError, v1};

impl Client {
    /// All targets that the caller may see, or those of one keyring if it is not empty.
    ///
    /// # Errors
    /// As [`Self::list_cloud_targets`].
    pub async fn cloud_targets(
        &self,
        keyring: &str,
    ) -> Result<Vec<v1::CloudTargetStatus>, ClientError> {
        let (mut all, mut request) = (
            Vec::new(),
            v1::ListCloudTargetsRequest {
                keyring: keyring.to_owned(),
                ..Default::default()
            },
        );
        loop {
            let page = self.list_cloud_targets(request.clone()).await?.targets;
            let Some(last) = page.last().and_then(|it| it.target.as_ref()) else {
                return Ok(all);
            };
            request.after.clone_from(&last.name);
            all.extend(page);
        }
    }

    /// All keys at a target, or only those with differences.
    ///
    /// # Errors
    /// As [`Self::list_cloud_keys`].
    pub async fn cloud_keys(
        &self,
        target: &str,
        only_different: bool,
    ) -> Result<Vec<v1::CloudKey>, ClientError> {
        let mut all = Vec::new();
        let mut request = v1::ListCloudKeysRequest {
            target: target.to_owned(),
            only_different,
            page_size: 1_000,
            ..Default::default()
        };
        loop {
            let page = self.list_cloud_keys(request.clone()).await?;
            all.extend(page.keys);
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }
}
