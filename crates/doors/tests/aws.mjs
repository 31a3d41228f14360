// Encrypts its argument with AWS's SDK for JavaScript, and prints the ciphertext. test_aws_clients.py runs it.
import assert from "node:assert/strict";
import { DisabledException, KMS } from "@aws-sdk/client-kms";

const kms = new KMS();
const Plaintext = Buffer.from(process.argv[2]);
const { KeyId, CreationDate } = (await kms.createKey({})).KeyMetadata;
assert.ok(CreationDate instanceof Date);

const { CiphertextBlob } = await kms.encrypt({ KeyId, Plaintext });
await kms.disableKey({ KeyId });
await assert.rejects(kms.decrypt({ CiphertextBlob }), DisabledException);
await kms.enableKey({ KeyId });
assert.deepEqual(Buffer.from((await kms.decrypt({ CiphertextBlob })).Plaintext), Plaintext);
console.log(Buffer.from(CiphertextBlob).toString("base64"));
