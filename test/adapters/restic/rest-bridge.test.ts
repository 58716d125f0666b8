// The bridge reuses the buffers of its replies, so each reply must be complete before its buffer serves another one.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { get } from 'node:http';
import { connect } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { duplexPair, type Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { openFolderFiles, toFilePath } from '../../../src/adapters/restic/repository-files.ts';
import { RestBridge } from '../../../src/adapters/restic/rest-bridge.ts';
import { sha256Hex } from '../../../src/core/archive/canonical-json.ts';

type Ask = (path: string, range: string) => Promise<Readable>;

const root = mkdtempSync(join(tmpdir(), 'wlt-bridge-'));
const files = openFolderFiles(`${root}/`);
const packs = [0, 1, 2].map(() => randomBytes(2_000_000));

beforeAll(() => Promise.all(packs.map((pack) => files.write(toFilePath('data/', sha256Hex(pack)), pack))));
afterAll(() => rmSync(root, { recursive: true }));

async function overSocket(bridge: RestBridge): Promise<Ask> {
  const socketPath = join(root, 'socket');
  await bridge.serveSocket(socketPath);
  return async (path, range) => (await once(get({ socketPath, path, headers: { range } }), 'response'))[0];
}

function overStream(bridge: RestBridge): Ask {
  const [near, far] = duplexPair();
  bridge.serveStream(far);
  const session = connect('http://localhost', { createConnection: () => near }).on('error', () => {});
  onTestFinished(() => session.destroy());
  return async (path, range) => {
    const stream = session.request({ ':path': path, range });
    await once(stream, 'response');
    return stream;
  };
}

it.each([
  ['a socket', overSocket],
  ['a stream', overStream],
])('keeps a reply intact over %s while later ones overtake it', async (_name, serve) => {
  const bridge = new RestBridge(files);
  onTestFinished(() => bridge.close());
  const ask = await serve(bridge);
  const askFor = (pack: Buffer) => ask(`/data/${sha256Hex(pack)}`, `bytes=7-${pack.length - 2}`);
  const waiting = await askFor(packs[0]!);
  const later = [];
  for (const pack of packs.slice(1)) later.push(await buffer(await askFor(pack)));
  const received = [await buffer(waiting), ...later];
  expect(received.map(sha256Hex)).toEqual(packs.map((pack) => sha256Hex(pack.subarray(7, -1))));
});
