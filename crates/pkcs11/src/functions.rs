//! The functions of PKCS#11, with safe arguments.

#![expect(
    clippy::needless_pass_by_value,
    reason = "each function owns the arguments that were made for it"
)]

use crate::host;
use crate::pointers::{Attribute, Buffer, Chosen, Ignored, Out, OutBuffer, Reserved};
use conclave_token::{Error, Function, Mechanism, Module, Output, Result, Session};
use cryptoki_sys::{self as ck, CK_ULONG};
use std::sync::Arc;

type Handle = CK_ULONG;
type Template<'a> = Vec<Attribute<&'a [u8]>>;

pub(crate) fn initialize(arguments: Option<ck::CK_C_INITIALIZE_ARGS>) -> Result<()> {
    if host::is_privileged() {
        let problem = "the module reads the environment, so it does not work in a setuid program";
        return Err(Error::explained(ck::CKR_FUNCTION_FAILED, problem));
    }
    let given = arguments.unwrap_or_default();
    let locks = [
        given.CreateMutex.is_some(),
        given.DestroyMutex.is_some(),
        given.LockMutex.is_some(),
        given.UnlockMutex.is_some(),
    ];
    Err(Error::Code(
        if !given.pReserved.is_null() || (locks.contains(&true) && locks.contains(&false)) {
            ck::CKR_ARGUMENTS_BAD
        } else if given.flags & ck::CKF_LIBRARY_CANT_CREATE_OS_THREADS != 0 {
            // NSS, which brings its locks, takes this code and asks again without the flag.
            if !locks.contains(&true) {
                let problem = "the module needs its own thread, and this program forbids threads: load the module through p11-kit, \
                               as the manual (PKCS#11) shows for GnuTLS";
                return Err(Error::explained(ck::CKR_NEED_TO_CREATE_THREADS, problem));
            }
            ck::CKR_NEED_TO_CREATE_THREADS
        } else if locks.contains(&true) && given.flags & ck::CKF_OS_LOCKING_OK == 0 {
            ck::CKR_CANT_LOCK
        } else {
            return Module::initialize(host::block_signals);
        },
    ))
}

pub(crate) fn finalize(_: Reserved) -> Result<()> {
    Module::finalize()
}

pub(crate) fn info(out: Out<ck::CK_INFO>) -> Result<()> {
    Module::current().map(|_| out.write(conclave_token::library_info()))
}

/// PKCS#11 lets the list change only when the caller asks for its length.
pub(crate) fn slots(_: Ignored, answer: OutBuffer<Handle>) -> Result<()> {
    answer.give(&Module::current()?.slots(answer.room().is_none())?)
}

pub(crate) fn slot_info(slot: Handle, out: Out<ck::CK_SLOT_INFO>) -> Result<()> {
    Module::current()?.slot_info(slot).map(|it| out.write(it))
}

pub(crate) fn token_info(slot: Handle, out: Out<ck::CK_TOKEN_INFO>) -> Result<()> {
    Module::current()?.token_info(slot).map(|it| out.write(it))
}

pub(crate) fn mechanisms(slot: Handle, answer: OutBuffer<CK_ULONG>) -> Result<()> {
    Module::current()?.keyring(slot)?;
    answer.give(&Mechanism::offered().map(|it| it.id).collect::<Vec<_>>())
}

pub(crate) fn mechanism_info(
    slot: Handle,
    id: CK_ULONG,
    out: Out<ck::CK_MECHANISM_INFO>,
) -> Result<()> {
    Module::current()?.keyring(slot)?;
    Mechanism::find(id).map(|it| out.write(it.info()))
}

pub(crate) fn open_session(
    slot: Handle,
    flags: CK_ULONG,
    _: Ignored,
    out: Out<Handle>,
) -> Result<()> {
    Module::current()?
        .open_session(slot, flags)
        .map(|it| out.write(it))
}

pub(crate) fn close_session(handle: Handle) -> Result<()> {
    Module::current()?.close_session(handle)
}

pub(crate) fn close_all_sessions(slot: Handle) -> Result<()> {
    Module::current()?.close_all_sessions(slot)
}

pub(crate) fn session_info(handle: Handle, out: Out<ck::CK_SESSION_INFO>) -> Result<()> {
    Module::current()?
        .session_info(handle)
        .map(|it| out.write(it))
}

pub(crate) fn login(handle: Handle, user: CK_ULONG, _pin: Ignored) -> Result<()> {
    Module::current()?.login(handle, user)
}

pub(crate) fn logout(handle: Handle) -> Result<()> {
    Module::current()?.logout(handle)
}

pub(crate) fn create(handle: Handle, template: Template, out: Out<Handle>) -> Result<()> {
    session(handle)?
        .create(&pairs(&template))
        .map(|it| out.write(it))
}

pub(crate) fn generate_pair(
    handle: Handle,
    chosen: Chosen,
    public: Template,
    private: Template,
    public_out: Out<Handle>,
    private_out: Out<Handle>,
) -> Result<()> {
    let [public, private] =
        session(handle)?.generate_pair(chosen.0, &pairs(&public), &pairs(&private))?;
    public_out.write(public);
    private_out.write(private);
    Ok(())
}

pub(crate) fn copy(
    handle: Handle,
    object: Handle,
    template: Template,
    out: Out<Handle>,
) -> Result<()> {
    session(handle)?
        .copy(object, &pairs(&template))
        .map(|it| out.write(it))
}

pub(crate) fn set_attributes(handle: Handle, object: Handle, template: Template) -> Result<()> {
    session(handle)?.set_attributes(object, &pairs(&template))
}

pub(crate) fn destroy(handle: Handle, object: Handle) -> Result<()> {
    session(handle)?.destroy(object)
}

/// Answers for each attribute, even if it cannot give an earlier one.
pub(crate) fn attributes(
    handle: Handle,
    object: Handle,
    wanted: Vec<Attribute<OutBuffer<u8>>>,
) -> Result<()> {
    let values = session(handle)?.attributes(object, wanted.iter().map(|it| it.name))?;
    let mut outcome = Ok(());
    for (Attribute { value: answer, .. }, value) in wanted.iter().zip(values) {
        if let Err(error) = value.map_err(Error::Code).and_then(|it| answer.give(&it)) {
            drop(answer.needs(ck::CK_UNAVAILABLE_INFORMATION));
            outcome = Err(error);
        }
    }
    outcome
}

pub(crate) fn begin_search(handle: Handle, template: Template) -> Result<()> {
    session(handle)?.begin_search(&pairs(&template))
}

pub(crate) fn next_found(
    handle: Handle,
    buffer: Buffer<Handle>,
    count: Out<CK_ULONG>,
) -> Result<()> {
    let found = session(handle)?.next_found(buffer.len())?;
    count.write(found.len() as CK_ULONG);
    buffer.fill(&found)
}

pub(crate) fn end_search(handle: Handle) -> Result<()> {
    session(handle)?.end_search()
}

pub(crate) fn begin(function: Function, handle: Handle, chosen: Chosen, key: Handle) -> Result<()> {
    session(handle)?.begin(function, chosen.0, &chosen.1, key)
}

pub(crate) fn add(function: Function, handle: Handle, part: Result<&[u8]>) -> Result<()> {
    go_on(function, handle, |session| session.add(function, part?))
}

/// Gives no output: all of it comes with the last part.
pub(crate) fn add_and_answer(
    function: Function,
    handle: Handle,
    part: Result<Buffer<u8>>,
    answer: Result<OutBuffer<u8>>,
) -> Result<()> {
    go_on(function, handle, |session| {
        let answer = answer?;
        // A caller who only asks for the length gives the part again.
        let part = answer.room().map_or(Ok(Buffer::EMPTY), |_| part)?;
        session.add(function, part.bytes())?;
        answer.give(&[])
    })
}

pub(crate) fn run(
    function: Function,
    handle: Handle,
    input: Result<Buffer<u8>>,
    answer: Result<OutBuffer<u8>>,
) -> Result<()> {
    go_on(function, handle, |session| {
        let answer = answer?;
        match session.finish(function, input?.bytes(), answer.room())? {
            Output::Length(length) => answer.needs(length as CK_ULONG),
            Output::Bytes(bytes) => answer.give(bytes.expose()),
        }
    })
}

pub(crate) fn finish(
    function: Function,
    handle: Handle,
    answer: Result<OutBuffer<u8>>,
) -> Result<()> {
    run(function, handle, Ok(Buffer::EMPTY), answer)
}

pub(crate) fn verify(handle: Handle, input: Result<&[u8]>, signature: Result<&[u8]>) -> Result<()> {
    go_on(Function::Verify, handle, |session| {
        session.verify(input?, signature?)
    })
}

pub(crate) fn finish_verifying(handle: Handle, signature: Result<&[u8]>) -> Result<()> {
    verify(handle, Ok(&[]), signature)
}

pub(crate) fn seed(handle: Handle, _: Ignored) -> Result<()> {
    session(handle).and(Err(Error::Code(ck::CKR_RANDOM_SEED_NOT_SUPPORTED)))
}

pub(crate) fn random(handle: Handle, buffer: Buffer<u8>) -> Result<()> {
    buffer.fill(&session(handle)?.random(buffer.len())?)
}

fn session(handle: Handle) -> Result<Arc<Session>> {
    Module::current()?.session(handle)
}

fn pairs<'a>(template: &Template<'a>) -> Vec<(CK_ULONG, &'a [u8])> {
    template.iter().map(|it| (it.name, it.value)).collect()
}

/// Each error ends the operation, except too little room.
fn go_on(
    function: Function,
    handle: Handle,
    step: impl FnOnce(&Session) -> Result<()>,
) -> Result<()> {
    let session = session(handle)?;
    step(&session).inspect_err(|error| {
        if error.code() != ck::CKR_BUFFER_TOO_SMALL {
            session.cancel(function);
        }
    })
}
