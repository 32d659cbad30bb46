//! Loads the library, and declares the functions and types of RFC 2744 that are used.
//!
//! `gss_acquire_cred_from` is an extension of MIT Kerberos 1.11. The library is never unloaded.

use std::ffi::{c_char, c_int, c_void, CStr};
use std::ptr::{null, null_mut};
use std::sync::OnceLock;

const FILE: &CStr = c"libgssapi_krb5.so.2";
/// The bits of a major status that report an error.
const ERRORS: u32 = 0xffff_0000;
/// The major status whose minor status alone says what has failed.
const FAILURE: u32 = 13 << 16;

pub(crate) type Handle = *mut c_void;

#[repr(C)]
pub(crate) struct Buffer {
    length: usize,
    value: *const u8,
}

#[repr(C)]
pub(crate) struct Oid {
    length: u32,
    elements: *const u8,
}

#[repr(C)]
pub(crate) struct OidSet(pub usize, pub *const Oid);

/// A number of keys and values, and the first of them.
#[repr(C)]
pub(crate) struct Store(pub u32, pub *const [*const c_char; 2]);

pub(crate) const KERBEROS: &Oid = &Oid::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");
pub(crate) const PRINCIPAL_NAME: &Oid = &Oid::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01");
pub(crate) const SERVICE_AT_HOST: &Oid = &Oid::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04");

impl Oid {
    const fn of(der: &'static [u8]) -> Oid {
        Oid { length: der.len() as u32, elements: der.as_ptr() }
    }
}

impl Buffer {
    pub(crate) const EMPTY: Buffer = Buffer { length: 0, value: null() };

    /// The bytes must outlive the call that gets this.
    pub(crate) fn of(bytes: &[u8]) -> Buffer {
        Buffer { length: bytes.len(), value: bytes.as_ptr() }
    }
}

macro_rules! functions {
    ($($name:ident($($argument:ty),*);)*) => {
        /// Each function first takes the place for its minor status, and returns its major status.
        pub(crate) struct Library {
            $(pub $name: unsafe extern "C" fn(*mut u32, $($argument),*) -> u32,)*
        }

        impl Library {
            fn of(library: Handle) -> Option<Library> {
                Some(Library {$($name: {
                    let name = concat!(stringify!($name), "\0");
                    // SAFETY: the library is loaded, the name ends with NUL, and the function has the
                    // declared type. A null pointer becomes `None`.
                    unsafe {
                        std::mem::transmute::<
                            Handle,
                            Option<unsafe extern "C" fn(*mut u32, $($argument),*) -> u32>,
                        >(libc::dlsym(library, name.as_ptr().cast()))?
                    }
                },)*})
            }
        }
    };
}

functions! {
    gss_import_name(*const Buffer, *const Oid, *mut Handle);
    gss_canonicalize_name(Handle, *const Oid, *mut Handle);
    gss_display_name(Handle, *mut Buffer, Handle);
    gss_release_name(*mut Handle);
    gss_acquire_cred_from(Handle, u32, *const OidSet, c_int, *const Store, *mut Handle, Handle, Handle);
    gss_release_cred(*mut Handle);
    gss_init_sec_context(
        Handle, *mut Handle, Handle, *const Oid, u32, u32, Handle, *const Buffer, Handle, *mut Buffer,
        Handle, Handle
    );
    gss_accept_sec_context(
        *mut Handle, Handle, *const Buffer, Handle, Handle, Handle, *mut Buffer, Handle, Handle, Handle
    );
    gss_inquire_context(Handle, *mut Handle, *mut Handle, Handle, Handle, Handle, Handle, Handle);
    gss_delete_sec_context(*mut Handle, Handle);
    gss_wrap(Handle, c_int, u32, *const Buffer, Handle, *mut Buffer);
    gss_unwrap(Handle, *const Buffer, *mut Buffer, Handle, Handle);
    gss_release_buffer(*mut Buffer);
    gss_display_status(u32, c_int, *const Oid, *mut u32, *mut Buffer);
}

/// A failure is not remembered, so a library that is installed later is found.
pub(crate) fn get() -> Result<&'static Library, String> {
    static LOADED: OnceLock<Library> = OnceLock::new();
    if let Some(loaded) = LOADED.get() {
        return Ok(loaded);
    }
    let handle = open();
    let library = (!handle.is_null()).then(|| Library::of(handle)).flatten().ok_or_else(|| {
        // SAFETY: the last call of `dlopen` or `dlsym` on this thread has failed, and left a text.
        let reason = unsafe { libc::dlerror().as_ref().map(|text| CStr::from_ptr(text)) };
        format!(
            "the library of MIT Kerberos cannot be loaded ({}); install the package \
             libgssapi-krb5-2 or krb5-libs",
            reason.unwrap_or(FILE).to_string_lossy()
        )
    })?;
    Ok(LOADED.get_or_init(|| library))
}

/// Null if the library cannot be loaded.
fn open() -> *mut c_void {
    // SAFETY: the name ends with NUL, and the library needs no preparation.
    let handle = unsafe { libc::dlopen(FILE.as_ptr(), libc::RTLD_NOW) };
    #[cfg(target_env = "gnu")]
    if !handle.is_null() {
        static ONCE: std::sync::Once = std::sync::Once::new();
        ONCE.call_once(skip_destructors);
    }
    handle
}

/// The library's destructors destroy its locks when the process exits, and a thread that is still
/// in a call then aborts. Such a thread may be waiting for the KDC, so the exit cannot wait for it.
#[cfg(target_env = "gnu")]
fn skip_destructors() {
    unsafe extern "C" {
        fn on_exit(handler: extern "C" fn(c_int, *mut c_void), argument: *mut c_void) -> c_int;
    }
    extern "C" fn exit_at_once(status: c_int, _: *mut c_void) {
        // SAFETY: null selects all of C's streams. Rust has flushed its own before it calls `exit`.
        unsafe {
            libc::fflush(null_mut());
            libc::_exit(status)
        }
    }
    // SAFETY: the handler ignores its argument. Handlers run before the destructors of libraries.
    unsafe { on_exit(exit_at_once, null_mut()) };
}

impl Library {
    /// Makes a call with a place for its minor status. Returns the major status unless it is an error.
    pub(crate) fn check(&self, call: impl FnOnce(*mut u32) -> u32) -> Result<u32, String> {
        let mut minor = 0;
        let major = call(&mut minor);
        if major & ERRORS == 0 {
            return Ok(major);
        }
        let statuses = [(major, 1, major != FAILURE || minor == 0), (minor, 2, minor != 0)];
        let texts = statuses.into_iter().filter(|it| it.2).map(|(status, kind, _)| {
            let mut text = Buffer::EMPTY;
            // SAFETY: all pointers are valid, and null selects the default mechanism.
            unsafe { (self.gss_display_status)(&mut 0, status, kind, null(), &mut 0, &mut text) };
            String::from_utf8_lossy(&self.take(text)).into_owned()
        });
        Err(Vec::from_iter(texts).join(": "))
    }

    /// Copies and frees a buffer that is empty, or that the library has filled.
    pub(crate) fn take(&self, mut buffer: Buffer) -> Vec<u8> {
        if buffer.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library has allocated this many bytes, and they are freed once.
        unsafe {
            let bytes = std::slice::from_raw_parts(buffer.value, buffer.length).to_vec();
            (self.gss_release_buffer)(&mut 0, &mut buffer);
            bytes
        }
    }
}

/// The realm that `[domain_realm]` gives to a host. Without one it is empty, and then the library asks the
/// KDC. GSSAPI has no call for this that does not canonicalize the name, so these are from `libkrb5`.
pub(crate) fn realm_of(host: &CStr) -> Option<String> {
    type Realms = *mut *mut c_char;
    // SAFETY: the names end with NUL, and `dlsym` also searches the libraries that this one needs. The
    // functions have the declared types. The list has a first entry, which is copied before it is freed.
    unsafe {
        let library = std::ptr::NonNull::new(open())?;
        let find = |name: &CStr| libc::dlsym(library.as_ptr(), name.as_ptr());
        let begin: Option<unsafe extern "C" fn(*mut Handle) -> i32> =
            std::mem::transmute(find(c"krb5_init_context"));
        let ask: Option<unsafe extern "C" fn(Handle, *const c_char, *mut Realms) -> i32> =
            std::mem::transmute(find(c"krb5_get_host_realm"));
        let free: Option<unsafe extern "C" fn(Handle, Realms) -> i32> =
            std::mem::transmute(find(c"krb5_free_host_realm"));
        let end: Option<unsafe extern "C" fn(Handle)> =
            std::mem::transmute(find(c"krb5_free_context"));
        let (begin, ask, free, end) = (begin?, ask?, free?, end?);
        let (mut context, mut realms, mut realm) = (NONE, null_mut(), None);
        (begin(&mut context) == 0).then_some(())?;
        if ask(context, host.as_ptr(), &mut realms) == 0 {
            realm = (*realms).as_ref().map(|it| CStr::from_ptr(it).to_string_lossy().into_owned());
            free(context, realms);
        }
        end(context);
        realm
    }
}

/// For an optional argument or result that is not used.
pub(crate) const NONE: Handle = null_mut();
