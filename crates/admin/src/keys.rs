//! Lists keys.

use conclave_client::{Client, ClientError, v1};

/// Reads all pages. A page can be empty although it is not the last one.
pub async fn list_all(
    client: &Client,
    mut request: v1::ListKeysRequest,
) -> Result<Vec<v1::Key>, ClientError> {
    let mut keys = Vec::new();
    loop {
        let page = client.list_keys(request.clone()).await?;
        keys.extend(page.keys);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return Ok(keys);
        }
    }
}
