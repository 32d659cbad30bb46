//! Safe wrappers of names, credentials and security contexts. Every call may block.
//!
//! Credentials are acquired for each step, so a new keytab or ticket takes effect at once.

use std::ffi::CString;

use crate::library::{self, Buffer, Handle, Library, Oid, OidSet, Store};
use crate::library::{KERBEROS, NONE, PRINCIPAL_NAME, SERVICE_AT_HOST};

const INITIATE: i32 = 1;
const ACCEPT: i32 = 2;
const CONTINUE_NEEDED: u32 = 1;
/// Mutual authentication, sequence numbers and integrity, as RFC 4752 asks.
const FLAGS: u32 = 2 | 8 | 32;

/// Where keys and tickets are. What is not set comes from the library's own configuration.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    pub principal: Option<String>,
    pub keytab: Option<String>,
    pub ticket_cache: Option<String>,
}

/// The service for which a client asks a ticket.
#[derive(Clone, Debug)]
pub enum Target {
    Principal(String),
    /// `service@host`. The library may replace the host with its canonical name, as `krb5.conf` says.
    AtCanonicalHost(String),
}

impl Target {
    /// The service at exactly this name, as Java asks for it. It reads `krb5.conf`.
    pub fn at_given_host(service: &str, host: &str) -> Target {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let realm = CString::new(&*host).ok().and_then(|host| library::realm_of(&host));
        Target::Principal(format!("{service}/{host}@{}", realm.unwrap_or_default()))
    }

    /// The name that the library makes of it. Its realm may be empty.
    pub fn principal(&self) -> Result<String, String> {
        let gss = library::get()?;
        let (name, mut whole) = (self.import(gss)?, gss.no_name());
        // SAFETY: all pointers are valid.
        gss.check(|minor| unsafe {
            (gss.gss_canonicalize_name)(minor, name.0, KERBEROS, &mut whole.0)
        })?;
        gss.display(&whole)
    }

    fn import(&self, gss: &Library) -> Result<Owned, String> {
        match self {
            Target::Principal(name) => gss.import(name, PRINCIPAL_NAME),
            Target::AtCanonicalHost(name) => gss.import(name, SERVICE_AT_HOST),
        }
    }
}

/// One side of an exchange. It may be dropped on any thread.
#[derive(Default)]
pub struct Context {
    handle: usize,
    is_established: bool,
}

/// A name or a credential, with the function that frees it.
struct Owned(Handle, unsafe extern "C" fn(*mut u32, *mut Handle) -> u32);

impl Drop for Owned {
    fn drop(&mut self) {
        if !self.0.is_null() {
            // SAFETY: the library has made this handle, and nothing else has it.
            unsafe { (self.1)(&mut 0, &mut self.0) };
        }
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        let Some(handle) = Some(self.handle).filter(|handle| *handle != 0) else { return };
        crate::post(Box::new(move || {
            let Ok(gss) = library::get() else { return };
            // SAFETY: the library has made this handle, and its only owner is gone.
            unsafe { (gss.gss_delete_sec_context)(&mut 0, &mut (handle as Handle), NONE) };
        }));
    }
}

/// Fails unless a service can use these credentials.
pub fn check_keytab(credentials: &Credentials) -> Result<(), String> {
    library::get()?.acquire(credentials, ACCEPT).map(drop)
}

/// The realm that `krb5.conf` gives to a name without one.
pub fn default_realm() -> Result<String, String> {
    let whole = Target::Principal("a".into()).principal()?;
    Ok(whole.split_once('@').map_or("", |(_, realm)| realm).to_owned())
}

impl Context {
    pub fn is_established(&self) -> bool {
        self.is_established
    }

    /// Takes a token of the service, which is empty at first, and returns the client's next one.
    pub fn initiate(
        &mut self,
        credentials: &Credentials,
        target: &Target,
        token: &[u8],
    ) -> Result<Vec<u8>, String> {
        let gss = library::get()?;
        let own = gss.acquire(credentials, INITIATE)?;
        let service = target.import(gss)?;
        // SAFETY: all pointers are valid or optional, and `token` outlives the call.
        self.step(gss, |minor, handle, out| unsafe {
            let (own, service, token) = (own.0, service.0, &Buffer::of(token));
            (gss.gss_init_sec_context)(
                minor, own, handle, service, KERBEROS, FLAGS, 0, NONE, token, NONE, out, NONE, NONE,
            )
        })
    }

    /// Takes a token of the client, and returns the service's next one.
    pub fn accept(&mut self, credentials: &Credentials, token: &[u8]) -> Result<Vec<u8>, String> {
        let gss = library::get()?;
        let own = gss.acquire(credentials, ACCEPT)?;
        // SAFETY: all pointers are valid or optional, and `token` outlives the call.
        self.step(gss, |minor, handle, out| unsafe {
            let token = &Buffer::of(token);
            (gss.gss_accept_sec_context)(
                minor, handle, own.0, token, NONE, NONE, NONE, out, NONE, NONE, NONE,
            )
        })
    }

    fn step(
        &mut self,
        gss: &Library,
        call: impl FnOnce(*mut u32, *mut Handle, *mut Buffer) -> u32,
    ) -> Result<Vec<u8>, String> {
        let (mut handle, mut out) = (self.handle as Handle, Buffer::EMPTY);
        let status = gss.check(|minor| call(minor, &mut handle, &mut out));
        self.handle = handle as usize;
        let token = gss.take(out);
        self.is_established = status? & CONTINUE_NEEDED == 0;
        Ok(token)
    }

    /// The principals of the client and of the service.
    pub fn principals(&mut self) -> Result<(String, String), String> {
        let (gss, handle) = (library::get()?, self.handle as Handle);
        let (mut client, mut service) = (gss.no_name(), gss.no_name());
        // SAFETY: all pointers are valid or optional. The library rejects a null context.
        gss.check(|minor| unsafe {
            let (client, service) = (&mut client.0, &mut service.0);
            (gss.gss_inquire_context)(minor, handle, client, service, NONE, NONE, NONE, NONE, NONE)
        })?;
        Ok((gss.display(&client)?, gss.display(&service)?))
    }

    /// Adds a signature to a message.
    pub fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        let (gss, handle, mut out) = (library::get()?, self.handle as Handle, Buffer::EMPTY);
        // SAFETY: as in `principals`, and `message` outlives the call.
        let status = gss.check(|minor| unsafe {
            (gss.gss_wrap)(minor, handle, 0, 0, &Buffer::of(message), NONE, &mut out)
        });
        status.and(Ok(gss.take(out)))
    }

    /// Returns the message in a token that the other side has signed.
    pub fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        let (gss, handle, mut out) = (library::get()?, self.handle as Handle, Buffer::EMPTY);
        // SAFETY: as in `principals`, and `token` outlives the call.
        let status = gss.check(|minor| unsafe {
            (gss.gss_unwrap)(minor, handle, &Buffer::of(token), &mut out, NONE, NONE)
        });
        status.and(Ok(gss.take(out)))
    }
}

impl Library {
    fn no_name(&self) -> Owned {
        Owned(NONE, self.gss_release_name)
    }

    fn import(&self, text: &str, kind: &Oid) -> Result<Owned, String> {
        let (text, mut name) = (Buffer::of(text.as_bytes()), self.no_name());
        // SAFETY: all pointers are valid, and the text outlives the call.
        self.check(|minor| unsafe { (self.gss_import_name)(minor, &text, kind, &mut name.0) })?;
        Ok(name)
    }

    fn display(&self, name: &Owned) -> Result<String, String> {
        let mut text = Buffer::EMPTY;
        // SAFETY: all pointers are valid or optional. The library rejects a null name.
        self.check(|minor| unsafe { (self.gss_display_name)(minor, name.0, &mut text, NONE) })?;
        String::from_utf8(self.take(text)).map_err(|_| "a principal is not UTF-8".into())
    }

    /// Only for Kerberos itself: with SPNEGO, a client could select any mechanism of the host.
    fn acquire(&self, credentials: &Credentials, usage: i32) -> Result<Owned, String> {
        let Credentials { principal, keytab, ticket_cache } = credentials;
        let name = principal.as_ref().map(|it| self.import(it, PRINCIPAL_NAME)).transpose()?;
        let keytab_key = if usage == ACCEPT { c"keytab" } else { c"client_keytab" };
        let mut values = Vec::new();
        for (key, value) in [(keytab_key, keytab), (c"ccache", ticket_cache)] {
            let value = value.as_deref().map(CString::new).transpose();
            values.extend(value.map_err(|error| error.to_string())?.map(|value| (key, value)));
        }
        let pairs = Vec::from_iter(values.iter().map(|(key, it)| [key.as_ptr(), it.as_ptr()]));
        let store = (!pairs.is_empty()).then_some(Store(pairs.len() as u32, pairs.as_ptr()));
        let store = store.as_ref().map_or(std::ptr::null(), std::ptr::from_ref);
        let (name, mut own) =
            (name.as_ref().map_or(NONE, |it| it.0), Owned(NONE, self.gss_release_cred));
        // SAFETY: all pointers are valid or optional, and what they point to outlives the call.
        self.check(|minor| unsafe {
            let only = &OidSet(1, KERBEROS);
            (self.gss_acquire_cred_from)(minor, name, 0, only, usage, store, &mut own.0, NONE, NONE)
        })?;
        Ok(own)
    }
}
