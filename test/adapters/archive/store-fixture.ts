// Shared fixtures for archive store tests: streams, error capture and test servers.
import { afterEach, beforeEach } from 'vitest';
import type { RemoteStore } from '../../../src/adapters/archive/remote/remote-store.ts';
import type { S3Config } from '../../../src/adapters/archive/s3/s3-client.ts';
import type { SftpConfig } from '../../../src/adapters/archive/sftp/sftp-connection.ts';
import { pinHostKey } from '../../../src/adapters/archive/sftp/sftp-host-key.ts';
import { encodeManifest } from '../../../src/core/archive/manifest.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { ArchiveStore } from '../../../src/ports/archive-store.ts';
import { SAMPLE_TEXTS, sampleManifest } from '../../core/archive/sample.ts';
import { ACCESS_KEY, type S3Double, SECRET_KEY } from './s3/s3-double.ts';
import { type SftpDouble, USER } from './sftp/sftp-double.ts';

export async function* chunksOf(...chunks: (string | Uint8Array)[]): AsyncGenerator<Uint8Array> {
  for (const chunk of chunks) yield Buffer.from(chunk as string);
}

/** Stores `count` archives that share the same blobs. */
export async function putArchives(store: ArchiveStore, count: number): Promise<void> {
  for (const text of SAMPLE_TEXTS) await store.putBlob(chunksOf(text));
  for (let madeAtMs = 1; madeAtMs <= count; madeAtMs++)
    await store.putManifest(encodeManifest(sampleManifest({ madeAtMs })).bytes, 'signed');
}

export async function readAll(source: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of source) chunks.push(chunk);
  return Buffer.concat(chunks);
}

const thrownBy = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => null,
    (error: unknown) => error,
  );

/** Returns the Fault that `work` rejects with, and throws on any other outcome. */
export async function catchFault(work: Promise<unknown>): Promise<Fault> {
  const error = await thrownBy(work);
  if (error instanceof Fault) return error;
  throw new Error(`expected a Fault, but got ${String(error)}`);
}

/** Returns the Fault's code, the text of any other error, or 'null' if `work` succeeds. */
export async function catchFaultCode(work: Promise<unknown>): Promise<string> {
  const error = await thrownBy(work);
  return error instanceof Fault ? error.code : String(error);
}

/** Works like `catchFaultCode`, but appends the Fault's message. */
export async function catchFaultText(work: Promise<unknown>): Promise<string> {
  const error = await thrownBy(work);
  return error instanceof Fault ? `${error.code} ${error.message}` : String(error);
}

interface Double {
  /** Stops injecting failures. */
  calm(): void;
  stop(): Promise<void>;
}

/** Starts a server for each test of the enclosing suite, and closes it and the registered stores afterwards. */
export function useServerDouble<D extends Double>(start: () => Promise<D>) {
  let double: D | null = null;
  const opened: RemoteStore[] = [];
  beforeEach(async () => {
    double = await start();
  });
  afterEach(async () => {
    double?.calm();
    for (const store of opened.splice(0)) await store.close();
    await double?.stop();
  });
  return {
    get double(): D {
      if (double === null) throw new Error('the server is available only during a test');
      return double;
    },
    set double(other: D) {
      double = other;
    },
    keep: (store: RemoteStore): RemoteStore => {
      opened.push(store);
      return store;
    },
  };
}

export const createS3Config = (double: S3Double, change: Partial<S3Config> = {}): S3Config => ({
  endpoint: double.endpoint,
  bucket: double.bucket,
  region: double.region,
  prefix: '',
  pathStyle: true,
  ca: null,
  credentials: async () => ({ accessKeyId: ACCESS_KEY, secretAccessKey: SECRET_KEY }),
  ...change,
});

export const createSftpConfig = (double: SftpDouble, change: Partial<SftpConfig> = {}): SftpConfig => ({
  host: '127.0.0.1',
  port: double.port,
  username: USER,
  path: '/archives',
  hostKeys: async () => pinHostKey(double.fingerprint),
  login: async () => ({ privateKey: double.clientKey }),
  ...change,
});

/** Returns one call for each read-only operation of a store. */
export const listReadOperations = (
  store: {
    hasBlob(digest: string): Promise<boolean>;
    manifest(id: string): Promise<unknown>;
    list(): Promise<unknown>;
    readBlob(digest: string): AsyncIterable<Uint8Array>;
  },
  digest: string,
): readonly (() => Promise<unknown>)[] => [
  () => store.hasBlob(digest),
  () => store.manifest('b'.repeat(64)),
  () => store.list(),
  () => readAll(store.readBlob(digest)),
];
