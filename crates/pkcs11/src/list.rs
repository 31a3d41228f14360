//! The list of functions that a program gets.

use crate::pointers::{FromC, Out};
use crate::{functions as f, host};
use conclave_token::Function::{Decrypt, Encrypt, Sign, Verify};
use cryptoki_sys::{
    self as ck, CK_ATTRIBUTE, CK_FUNCTION_LIST, CK_MECHANISM, CK_RV, CK_ULONG as N,
};
use std::ffi::c_void;

type Bytes = *mut u8;

/// A C function that calls a safe one. The arguments in each pair of parentheses become one argument, by [`FromC`].
macro_rules! entry {
    ($function:path $([$first:expr])?: $(($($argument:ident: $type:ty),+))*) => {{
        unsafe extern "C" fn entry($($($argument: $type,)+)*) -> CK_RV {
            // SAFETY: the program makes the promise of `C_GetFunctionList`, and the values end with this call.
            host::guard(|| $function($($first,)? $(unsafe { FromC::from_c(($($argument,)+)) }?),*))
        }
        entry
    }};
}

macro_rules! init {
    ($function:expr) => { Some(entry!(f::begin[$function]: (session: N) (mechanism: *mut CK_MECHANISM) (key: N))) };
}
macro_rules! single {
    ($call:path, $function:expr) => { Some(entry!($call[$function]: (session: N) (input: Bytes, length: N) (output: Bytes, room: *mut N))) };
}
macro_rules! update {
    ($function:expr) => { Some(entry!(f::add[$function]: (session: N) (part: Bytes, length: N))) };
}
macro_rules! last {
    ($function:expr) => { Some(entry!(f::finish[$function]: (session: N) (output: Bytes, room: *mut N))) };
}

/// A C function with arguments of any types, which only returns a code.
macro_rules! refuse {
    ($($type:ident)+) => { refuse!(ck::CKR_FUNCTION_NOT_SUPPORTED; $($type)+) };
    ($code:path; $($type:ident)+) => {{
        extern "C" fn refuse<$($type),+>($(_: $type),+) -> CK_RV {
            $code
        }
        Some(refuse)
    }};
}

pub(crate) const GET_FUNCTION_LIST: unsafe extern "C" fn(*mut *mut CK_FUNCTION_LIST) -> CK_RV =
    entry!(give: (list: *mut *mut CK_FUNCTION_LIST));

#[expect(
    clippy::needless_pass_by_value,
    clippy::unnecessary_wraps,
    reason = "`entry!` calls it"
)]
fn give(out: Out<*mut CK_FUNCTION_LIST>) -> conclave_token::Result<()> {
    out.write((&raw const LIST).cast_mut());
    Ok(())
}

#[rustfmt::skip]
static LIST: CK_FUNCTION_LIST = CK_FUNCTION_LIST {
    version: ck::CK_VERSION { major: 2, minor: 40 },
    C_GetFunctionList:     Some(GET_FUNCTION_LIST),
    C_Initialize:          Some(entry!(f::initialize: (arguments: *mut c_void))),
    C_Finalize:            Some(entry!(f::finalize: (reserved: *mut c_void))),
    C_GetInfo:             Some(entry!(f::info: (out: *mut ck::CK_INFO))),
    C_GetSlotList:         Some(entry!(f::slots: (with_token: u8) (list: *mut N, room: *mut N))),
    C_GetSlotInfo:         Some(entry!(f::slot_info: (slot: N) (out: *mut ck::CK_SLOT_INFO))),
    C_GetTokenInfo:        Some(entry!(f::token_info: (slot: N) (out: *mut ck::CK_TOKEN_INFO))),
    C_GetMechanismList:    Some(entry!(f::mechanisms: (slot: N) (list: *mut N, room: *mut N))),
    C_GetMechanismInfo:    Some(entry!(f::mechanism_info: (slot: N) (id: N) (out: *mut ck::CK_MECHANISM_INFO))),
    C_OpenSession:         Some(entry!(f::open_session: (slot: N) (flags: N) (own: *mut c_void, notify: ck::CK_NOTIFY) (out: *mut N))),
    C_CloseSession:        Some(entry!(f::close_session: (session: N))),
    C_CloseAllSessions:    Some(entry!(f::close_all_sessions: (slot: N))),
    C_GetSessionInfo:      Some(entry!(f::session_info: (session: N) (out: *mut ck::CK_SESSION_INFO))),
    C_Login:               Some(entry!(f::login: (session: N) (user: N) (pin: Bytes, length: N))),
    C_Logout:              Some(entry!(f::logout: (session: N))),
    C_CreateObject:        Some(entry!(f::create: (session: N) (template: *mut CK_ATTRIBUTE, count: N) (out: *mut N))),
    C_CopyObject:          Some(entry!(f::copy: (session: N) (object: N) (template: *mut CK_ATTRIBUTE, count: N) (out: *mut N))),
    C_SetAttributeValue:   Some(entry!(f::set_attributes: (session: N) (object: N) (template: *mut CK_ATTRIBUTE, count: N))),
    C_GenerateKeyPair:     Some(entry!(f::generate_pair: (session: N) (mechanism: *mut CK_MECHANISM)
                               (public: *mut CK_ATTRIBUTE, public_count: N) (private: *mut CK_ATTRIBUTE, private_count: N)
                               (public_out: *mut N) (private_out: *mut N))),
    C_DestroyObject:       Some(entry!(f::destroy: (session: N) (object: N))),
    C_GetAttributeValue:   Some(entry!(f::attributes: (session: N) (object: N) (template: *mut CK_ATTRIBUTE, count: N))),
    C_FindObjectsInit:     Some(entry!(f::begin_search: (session: N) (template: *mut CK_ATTRIBUTE, count: N))),
    C_FindObjects:         Some(entry!(f::next_found: (session: N) (list: *mut N, room: N) (count: *mut N))),
    C_FindObjectsFinal:    Some(entry!(f::end_search: (session: N))),
    C_EncryptInit:         init!(Encrypt),
    C_Encrypt:             single!(f::run, Encrypt),
    C_EncryptUpdate:       single!(f::add_and_answer, Encrypt),
    C_EncryptFinal:        last!(Encrypt),
    C_DecryptInit:         init!(Decrypt),
    C_Decrypt:             single!(f::run, Decrypt),
    C_DecryptUpdate:       single!(f::add_and_answer, Decrypt),
    C_DecryptFinal:        last!(Decrypt),
    C_SignInit:            init!(Sign),
    C_Sign:                single!(f::run, Sign),
    C_SignUpdate:          update!(Sign),
    C_SignFinal:           last!(Sign),
    C_VerifyInit:          init!(Verify),
    C_Verify:              Some(entry!(f::verify: (session: N) (input: Bytes, length: N) (signature: Bytes, bytes: N))),
    C_VerifyUpdate:        update!(Verify),
    C_VerifyFinal:         Some(entry!(f::finish_verifying: (session: N) (signature: Bytes, bytes: N))),
    C_SeedRandom:          Some(entry!(f::seed: (session: N) (seed: Bytes, length: N))),
    C_GenerateRandom:      Some(entry!(f::random: (session: N) (output: Bytes, length: N))),
    C_GetFunctionStatus:   refuse!(ck::CKR_FUNCTION_NOT_PARALLEL; A),
    C_CancelFunction:      refuse!(ck::CKR_FUNCTION_NOT_PARALLEL; A),
    C_InitToken:           refuse!(A B C D),
    C_InitPIN:             refuse!(A B C),
    C_SetPIN:              refuse!(A B C D E),
    C_GetOperationState:   refuse!(A B C),
    C_SetOperationState:   refuse!(A B C D E),
    C_GetObjectSize:       refuse!(A B C),
    C_DigestInit:          refuse!(A B),
    C_Digest:              refuse!(A B C D E),
    C_DigestUpdate:        refuse!(A B C),
    C_DigestKey:           refuse!(A B),
    C_DigestFinal:         refuse!(A B C),
    C_SignRecoverInit:     refuse!(A B C),
    C_SignRecover:         refuse!(A B C D E),
    C_VerifyRecoverInit:   refuse!(A B C),
    C_VerifyRecover:       refuse!(A B C D E),
    C_DigestEncryptUpdate: refuse!(A B C D E),
    C_DecryptDigestUpdate: refuse!(A B C D E),
    C_SignEncryptUpdate:   refuse!(A B C D E),
    C_DecryptVerifyUpdate: refuse!(A B C D E),
    C_GenerateKey:         refuse!(A B C D E),
    C_WrapKey:             refuse!(A B C D E F),
    C_UnwrapKey:           refuse!(A B C D E F G H),
    C_DeriveKey:           refuse!(A B C D E F),
    C_WaitForSlotEvent:    refuse!(A B C),
};
