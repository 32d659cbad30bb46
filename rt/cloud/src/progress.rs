//! An HTTP client that reports how far the body of an upload has been sent.
//!
//! `object_store` hands a body to its own client all at once, so a slow upload looks like one that has stalled.
//! Requests that carry an [`ObjectProgress`] and a long body use a second client, with the same proxy and certificates.
//! Like the first one, it tries the addresses of a name in random order, each for a limited time.

use std::hash::{BuildHasher, RandomState};
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{stream, StreamExt};
use http_body_util::BodyExt;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService, ReqwestConnector,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use rt::ObjectProgress;

use crate::providers::is_true;

const STEP_BYTES: usize = 64 << 10;
/// For all addresses of a name together, as in the client of `object_store`.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let usual = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Service { usual, options: options.clone(), uploads: OnceLock::new() }))
    }
}

#[derive(Debug)]
struct Service {
    usual: HttpClient,
    options: ClientOptions,
    uploads: OnceLock<Option<reqwest::Client>>,
}

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_long = request.body().content_length() > STEP_BYTES;
        let progress = request.extensions().get::<ObjectProgress>().filter(|_| is_long).cloned();
        // The usual client was built from the same options, so this cannot fail by itself.
        let client = || self.uploads.get_or_init(|| self.client().ok()).as_ref();
        let Some((progress, client)) = progress.and_then(|it| Some((it, client()?))) else {
            return self.usual.execute(request).await;
        };
        let failed =
            |error: reqwest::Error| HttpError::new(HttpErrorKind::Request, error.without_url());
        let (head, mut body) = request.into_parts();
        let mut steps: Vec<Bytes> = Vec::new();
        while let Some(frame) = body.frame().await {
            let chunk = frame?.into_data().unwrap_or_default();
            steps.extend(chunk.chunks(STEP_BYTES).map(|step| chunk.slice_ref(step)));
        }
        let steps = stream::iter(steps).inspect(move |_| progress.advance());
        let request = client.request(head.method, head.uri.to_string()).headers(head.headers);
        let request = request.body(reqwest::Body::wrap_stream(steps.map(Ok::<_, HttpError>)));
        let response: hyper::Response<reqwest::Body> = request.send().await.map_err(failed)?.into();
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(failed))))
    }
}

impl Service {
    fn client(&self) -> reqwest::Result<reqwest::Client> {
        let option = |key| self.options.get_config_value(&key);
        let builder = reqwest::Client::builder().http1_only();
        let mut builder = builder.connect_timeout(CONNECT_TIMEOUT).dns_resolver(Shuffled);
        if let Some(url) = option(ClientConfigKey::ProxyUrl) {
            let excluded = option(ClientConfigKey::ProxyExcludes);
            let excluded = excluded.as_deref().and_then(reqwest::NoProxy::from_string);
            builder = builder.proxy(reqwest::Proxy::all(url)?.no_proxy(excluded));
            if let Some(pem) = option(ClientConfigKey::ProxyCaCertificate) {
                builder =
                    builder.tls_certs_merge([reqwest::Certificate::from_pem(pem.as_bytes())?]);
            }
        }
        let trusts_all =
            option(ClientConfigKey::AllowInvalidCertificates).is_some_and(|it| is_true(&it));
        builder.danger_accept_invalid_certs(trusts_all).build()
    }
}

/// Without it, every attempt would go to a first address that accepts connections and never responds.
struct Shuffled;

impl Resolve for Shuffled {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let mut addresses = Vec::from_iter(tokio::net::lookup_host((name.as_str(), 0)).await?);
            let random = RandomState::new();
            addresses.sort_unstable_by_key(|address| random.hash_one(address));
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}
