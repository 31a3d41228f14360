//! [`Session`]: a program's searches and operations in one token.

mod writes;

use crate::error::{Error, Result, ensure};
use crate::fork::{Mutex, new_handle};
use crate::limits::{MESSAGE_BYTES_MAX, RANDOM_BYTES_PER_USE};
use crate::mechanism::{Mechanism, Parameter};
use crate::object::{Object, Template};
use crate::objects::Objects;
use crate::operation::{Function, Operation, Output};
use crate::program;
use conclave_client::{Client, v1};
use cryptoki_sys::{
    self as ck, CK_ATTRIBUTE_TYPE, CK_OBJECT_HANDLE, CK_RV, CK_SESSION_HANDLE, CK_SLOT_ID,
};
use std::sync::Arc;
use std::vec;
use zeroize::Zeroizing;

const NOT_BEGUN: Error = Error::Code(ck::CKR_OPERATION_NOT_INITIALIZED);

pub struct Session {
    objects: Arc<Objects>,
    pub(crate) handle: CK_SESSION_HANDLE,
    pub(crate) slot: CK_SLOT_ID,
    keyring: String,
    pub(crate) may_write: bool,
    found: Mutex<Option<vec::IntoIter<CK_OBJECT_HANDLE>>>,
    /// One for each [`Function`]. Only threads that share this session wait for these locks.
    operations: [Mutex<Option<Operation>>; 4],
}

impl Session {
    pub(crate) fn new(
        objects: Arc<Objects>,
        slot: CK_SLOT_ID,
        keyring: String,
        may_write: bool,
    ) -> Self {
        Self {
            objects,
            handle: new_handle(),
            slot,
            keyring,
            may_write,
            found: Mutex::default(),
            operations: Default::default(),
        }
    }

    pub fn begin_search(&self, template: &Template<'_>) -> Result<()> {
        program::refuse_enrolment()?;
        let mut found = self.found.lock();
        ensure(found.is_none(), ck::CKR_OPERATION_ACTIVE)?;
        let objects = self.objects.find(&self.keyring, template)?.into_iter();
        let handles: Vec<_> = objects.map(|it| self.objects.handle(it)).collect();
        *found = Some(handles.into_iter());
        Ok(())
    }

    pub fn next_found(&self, count: usize) -> Result<Vec<CK_OBJECT_HANDLE>> {
        let mut found = self.found.lock();
        Ok(found.as_mut().ok_or(NOT_BEGUN)?.take(count).collect())
    }

    pub fn end_search(&self) -> Result<()> {
        self.found.lock().take().map(drop).ok_or(NOT_BEGUN)
    }

    /// The value of each attribute, or why the object does not give it.
    pub fn attributes(
        &self,
        handle: CK_OBJECT_HANDLE,
        names: impl Iterator<Item = CK_ATTRIBUTE_TYPE>,
    ) -> Result<Vec<std::result::Result<Vec<u8>, CK_RV>>> {
        let object = self.object(handle, ck::CKR_OBJECT_HANDLE_INVALID)?;
        let values = names.map(|name| {
            let value = object.attribute(name, self.objects.cluster())?;
            Ok(value.ok_or(if object.hides(name) {
                ck::CKR_ATTRIBUTE_SENSITIVE
            } else {
                ck::CKR_ATTRIBUTE_TYPE_INVALID
            }))
        });
        values.collect()
    }

    pub fn begin(
        &self,
        function: Function,
        mechanism: &Mechanism,
        parameter: &Parameter<'_>,
        key: CK_OBJECT_HANDLE,
    ) -> Result<()> {
        let mut operation = self.operations[function as usize].lock();
        ensure(operation.is_none(), ck::CKR_OPERATION_ACTIVE)?;
        let key = self.object(key, ck::CKR_KEY_HANDLE_INVALID)?;
        *operation = Some(Operation::new(function, mechanism, parameter, &key)?);
        Ok(())
    }

    /// PKCS#11 ends an operation at each error, also at a bad pointer.
    pub fn cancel(&self, function: Function) {
        *self.operations[function as usize].lock() = None;
    }

    pub fn add(&self, function: Function, part: &[u8]) -> Result<()> {
        let mut operation = self.operations[function as usize].lock();
        operation.as_mut().ok_or(NOT_BEGUN)?.add(part)
    }

    /// Uses the key, unless the caller only asks for the length (`room` is `None`), or certainly has too little room. After an
    /// [`Output::Length`], the caller can repeat the call.
    pub fn finish(&self, function: Function, last: &[u8], room: Option<usize>) -> Result<Output> {
        let mut operation = self.operations[function as usize].lock();
        let begun = operation.as_ref().ok_or(NOT_BEGUN)?;
        let output = begun.finish(last, room, self.objects.cluster())?;
        operation.take_if(|_| matches!(output, Output::Bytes(_)));
        Ok(output)
    }

    pub fn verify(&self, last: &[u8], signature: &[u8]) -> Result<()> {
        let operation = self.operations[Function::Verify as usize].lock().take();
        operation
            .ok_or(NOT_BEGUN)?
            .verify(last, signature, self.objects.cluster())
    }

    pub fn random(&self, bytes: usize) -> Result<Zeroizing<Vec<u8>>> {
        if bytes > MESSAGE_BYTES_MAX {
            let problem = format!("one call gives at most {MESSAGE_BYTES_MAX} random bytes");
            return Err(Error::explained(ck::CKR_ARGUMENTS_BAD, problem));
        }
        let mut random = Zeroizing::new(Vec::with_capacity(bytes));
        while random.len() < bytes {
            let length = RANDOM_BYTES_PER_USE.min(bytes - random.len());
            let request = v1::GenerateRandomRequest {
                request_id: Vec::new(),
                length: u32::try_from(length).expect("it is small"),
            };
            let answer = self
                .objects
                .cluster()
                .call(async move |it: Client| it.generate_random(request).await);
            let part = Zeroizing::new(answer?.random);
            ensure(part.len() == length, ck::CKR_DEVICE_ERROR)?;
            random.extend_from_slice(&part);
        }
        Ok(random)
    }

    fn object(&self, handle: CK_OBJECT_HANDLE, missing: CK_RV) -> Result<Object> {
        self.objects
            .get(&self.keyring, handle)
            .ok_or(Error::Code(missing))
    }
}
