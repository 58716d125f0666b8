// Checks the streaming age format against the age library.
import { randomBytes } from 'node:crypto';
import { Decrypter, Encrypter } from 'age-encryption';
import { expect, it } from 'vitest';
import {
  AGE_PREFIX_BYTES,
  AgePayloadError,
  createAgeEncryptor,
  decryptAgePayload,
  locateChunk,
  openAgeHeader,
  toEncryptedSize,
  toPlainSize,
} from '../../../src/adapters/vault/age-stream.ts';
import { generateAgeKey } from '../archive/encryption/encryption-fixture.ts';
import { readAll } from '../archive/store-fixture.ts';

const CHUNK = 64 * 1024;
const key = await generateAgeKey();

async function decrypt(file: Uint8Array, fromByte = 0): Promise<Buffer> {
  const payloadKey = await openAgeHeader([key.identity], file.subarray(0, AGE_PREFIX_BYTES));
  return await readAll(decryptAgePayload(payloadKey!, [file.subarray(locateChunk(fromByte))], fromByte));
}

function encryptWithLibrary(plain: Uint8Array): Promise<Uint8Array> {
  const encrypter = new Encrypter();
  encrypter.addRecipient(key.recipient);
  return encrypter.encrypt(plain);
}

it.each([0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK])('exchanges %i bytes with the library', async (size) => {
  const plain = randomBytes(size);
  const encryptor = await createAgeEncryptor(key.recipient);
  const pieces = [...encryptor.update(plain.subarray(0, 7)), ...encryptor.update(plain.subarray(7))];
  const file = Buffer.concat([...pieces, ...encryptor.final()]);
  expect([toEncryptedSize(size), toPlainSize(file.length)]).toEqual([file.length, size]);
  const decrypter = new Decrypter();
  decrypter.addIdentity(key.identity);
  expect(plain.equals(await decrypter.decrypt(file))).toBe(true);
  expect(plain.equals(await decrypt(await encryptWithLibrary(plain)))).toBe(true);
});

it.each([5, CHUNK, 2 * CHUNK + 9])('decrypts from byte %i on', async (fromByte) => {
  const plain = randomBytes(3 * CHUNK);
  expect(plain.subarray(fromByte).equals(await decrypt(await encryptWithLibrary(plain), fromByte))).toBe(true);
});

it('rejects a file that is cut at or near the end of a chunk, or extended', async () => {
  const file = await encryptWithLibrary(randomBytes(2 * CHUNK));
  for (const size of [AGE_PREFIX_BYTES, locateChunk(CHUNK), locateChunk(CHUNK) + 3])
    await expect(decrypt(file.subarray(0, size))).rejects.toBeInstanceOf(AgePayloadError);
  await expect(decrypt(Buffer.concat([file, Buffer.from('x')]))).rejects.toBeInstanceOf(AgePayloadError);
  expect([0, AGE_PREFIX_BYTES, locateChunk(CHUNK) + 3].map(toPlainSize)).toEqual([null, null, null]);
});
