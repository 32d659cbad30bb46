//! Signs requests to AWS with credentials from the same sources as those for S3.

use std::fmt;
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use rt::{AwsSigner, ObjectError, ObjectRequest};

use crate::errors::explained;
use crate::threads::Threads;
use crate::{providers, Environment, Location};

pub struct Signer {
    sources: Arc<Sources>,
    threads: Threads,
}

struct Sources {
    environment: Environment,
    /// Made for the first request, since it needs the region. It renews temporary credentials by itself.
    provider: Mutex<Option<AwsCredentialProvider>>,
}

impl Signer {
    /// Starts its thread.
    pub fn start(environment: Environment) -> io::Result<Signer> {
        let sources = Arc::new(Sources { environment, provider: Mutex::default() });
        Ok(Signer { sources, threads: Threads::start(1)? })
    }
}

impl Sources {
    fn provider(&self, region: &str) -> Result<AwsCredentialProvider, ObjectError> {
        let mut provider = self.provider.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if let Some(provider) = &*provider {
            return Ok(provider.clone());
        }
        // Only a store gives access to the sources. This one gets no request.
        let (bucket, region) = (Some("none".to_owned()), Some(region.to_owned()));
        let store =
            providers::s3(&Location { bucket, region, ..Location::default() }, &self.environment);
        let store = store.map_err(|error| ObjectError::Refused(error.0))?;
        Ok(provider.insert(store.credentials().clone()).clone())
    }
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Signer")
    }
}

impl AwsSigner for Signer {
    fn sign(
        &self,
        service: &str,
        region: &str,
        url: &str,
        body: Bytes,
    ) -> ObjectRequest<Vec<(String, String)>> {
        let (sources, service, region) =
            (self.sources.clone(), service.to_owned(), region.to_owned());
        let is_url = reqwest::Url::parse(url).is_ok();
        let request = hyper::Request::post(url).body(body.into()).ok().filter(|_| is_url);
        let request = request.ok_or_else(|| ObjectError::Refused(format!("{url:?} is no URL")));
        self.threads.run(async move {
            let (mut request, provider) = (request?, sources.provider(&region)?);
            let credential = provider.get_credential().await.map_err(|error| explained(&error))?;
            let authorizer = AwsAuthorizer::new(&credential, &service, &region);
            authorizer.try_authorize(&mut request, None).map_err(|error| explained(&error))?;
            let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
            let headers = request.headers().iter();
            Ok(headers.map(|(name, value)| (name.to_string(), text(value.as_bytes()))).collect())
        })
    }
}
