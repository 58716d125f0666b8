// Gives the caller's environment to the Docker credential helpers of a build, but not to Compose, where a Compose file
// could read it through build arguments and secrets. Small scripts with the helpers' names come first in Compose's
// PATH. They pass each request over a private socket to this process, which runs the real helper, so no credential is
// written to disk.
import { once } from 'node:events';
import { mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Run } from '../../process/run.ts';
import { type Environment, getDockerConfigDir, readDockerConfig } from '../api/endpoint.ts';
import { CREDENTIALS_NOT_FOUND, HELPER_NAME, runCredentialHelper } from '../credential-helper.ts';

export interface CredentialRelayOptions {
  readonly environment: Environment;
  readonly run: Run;
  readonly signal: AbortSignal;
  readonly onFailure: (message: string) => void;
}

interface RelayReply {
  readonly exitCode: number;
  readonly output: string;
}

const MAX_REQUEST_LENGTH = 8 * 1024;

// The empty environment keeps a stack's variables, such as NODE_OPTIONS, away from Node.js.
const STAND_IN = `#!/bin/sh
exec env -i "\${0%/*}/relay-node" "\${0%/*}/relay.cjs" "\${0##*/docker-credential-}" "$1"
`;

const RELAY_CLIENT = `const socket = require('node:net').connect(__dirname + '/socket');
const [helper, action] = process.argv.slice(2);
const input = action === 'get' ? require('node:fs').readFileSync(0, 'utf8').trim() : '';
socket.end(JSON.stringify({ helper, action, input }));
require('node:stream/consumers').json(socket).then(({ exitCode, output }) => {
  process.stdout.write(output);
  process.exitCode = exitCode;
});
`;

/** Calls `work` with the folder to put first in PATH, or with null if config.json names no helper. */
export async function withCredentialRelay<T>(
  options: CredentialRelayOptions,
  work: (folder: string | null) => Promise<T>,
): Promise<T> {
  const helpers = await listConfiguredHelpers(options.environment);
  if (helpers.size === 0) return work(null);
  const folder = await mkdtemp(join(tmpdir(), 'windlass-relay-'));
  const finished = new AbortController();
  const signal = AbortSignal.any([options.signal, finished.signal]);
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    readRequest(socket)
      .then((request) => answerRequest(request, helpers, { ...options, signal }))
      .then(
        (reply) => socket.end(JSON.stringify(reply)),
        () => socket.destroy(),
      );
  });
  try {
    await symlink(process.execPath, join(folder, 'relay-node'));
    await writeFile(join(folder, 'relay.cjs'), RELAY_CLIENT);
    for (const helper of helpers)
      await writeFile(join(folder, `docker-credential-${helper}`), STAND_IN, { mode: 0o700 });
    await once(server.listen(join(folder, 'socket')), 'listening');
    return await work(folder);
  } finally {
    finished.abort();
    server.close();
    await rm(folder, { recursive: true, force: true });
  }
}

async function listConfiguredHelpers(environment: Environment): Promise<ReadonlySet<string>> {
  const { credsStore, credHelpers } = await readDockerConfig(getDockerConfigDir(environment));
  const names: readonly unknown[] = [credsStore, ...Object.values(credHelpers ?? {})];
  return new Set(names.filter((name): name is string => typeof name === 'string' && HELPER_NAME.test(name)));
}

function readRequest(socket: Socket): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = '';
    socket.setEncoding('utf8');
    socket.on('data', (chunk: string) => {
      text += chunk;
      if (text.length > MAX_REQUEST_LENGTH) socket.destroy(new Error('the request is too long'));
    });
    socket.on('end', () => resolve(text)).on('error', reject);
  });
}

async function answerRequest(
  request: string,
  helpers: ReadonlySet<string>,
  { onFailure, ...access }: CredentialRelayOptions,
): Promise<RelayReply> {
  const { helper, action, input } = JSON.parse(request) as Record<string, unknown>;
  if (typeof helper !== 'string' || !helpers.has(helper) || (action !== 'get' && action !== 'list'))
    return { exitCode: 1, output: 'a build may only read credentials' };
  const result = await runCredentialHelper({ ...access, helper, action, input: String(input) });
  if (result.kind === 'found') return { exitCode: 0, output: JSON.stringify(result.output) };
  if (result.kind === 'failed') onFailure(result.message);
  // As for a pull, a broken helper must not prevent the use of public images.
  return action === 'list' ? { exitCode: 0, output: '{}' } : { exitCode: 1, output: CREDENTIALS_NOT_FOUND };
}
