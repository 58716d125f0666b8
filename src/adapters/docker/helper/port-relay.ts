// Relays TCP connections over the Engine API, through a helper container in the network namespace of their target. The
// helper listens on no port, so the target cannot use it. It removes itself when its connection to this process closes.
//
// The relay is written in bash, because the service's image may have no tools, and Node.js would make the helper image
// over ten times as large.

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { type Duplex, Readable, Writable } from 'node:stream';
import { DOCKER_WORDINGS } from '../../../core/docker-wordings.ts';
import { Fault, getErrorMessage, ignoreFault } from '../../../core/fault.ts';
import { hasWording } from '../../../core/wording.ts';
import type { ContainerRelay, LoopbackListener, PortRelay } from '../../../ports/port-relay.ts';
import { guardBrowser } from '../../http/browser-guard.ts';
import type { ApiClient } from '../api/client.ts';
import { createExec } from '../exec.ts';
import { connectTerminal } from '../jobs/terminal.ts';
import type { HelperImage } from './helper-image.ts';
import { requestPage } from './page-request.ts';
import { MAX_TABLE_LENGTH, MAX_TABLE_ROWS, parseListeningPorts, readLocalSocketTables } from './socket-table.ts';
import { FILES_HELPER, helperLabel, helperOwnerLabel, removeHelper } from './temporary-container.ts';

const LOOPBACK = '127.0.0.1';
/** The limit on open connections to one forwarded port. Each connection costs three processes on the node. */
const MAX_CONNECTIONS = 256;
/**
 * A relay helper ends after this long, in case the node never notices that this process has gone. The next connection
 * starts a new helper.
 */
const MAX_LIFETIME_SECONDS = 24 * 60 * 60;
const REMOVE_TIMEOUT_MS = 5_000;
const NOBODY = '65534:65534';

/**
 * The bash script that relays one connection. Its arguments are a port and the addresses to try, and it writes to
 * standard error only once an address has accepted. bash cannot close one direction of a socket, so the server gets some time
 * to answer after the client has finished.
 */
const RELAY_SCRIPT = `port=$1; shift
for address; do
  { exec 3<>"/dev/tcp/$address/$port"; } 2>/dev/null || continue
  echo connected >&2
  { cat; kill -0 $$ && sleep 10 && kill $$; } <&0 >&3 2>/dev/null &
  exec cat <&3 2>/dev/null
done`;

const TABLE_TIMEOUT_MS = 30_000;
const END_OF_TABLES = 'end';
/** Prints the start of the socket tables. There is no table for IPv6 if the kernel has it turned off. */
const TABLES_SCRIPT = `for table in /proc/net/tcp /proc/net/tcp6; do
  [ -e $table ] && mapfile -n ${MAX_TABLE_ROWS} rows <$table && printf %s "\${rows[@]}"
done
echo ${END_OF_TABLES}`;

interface Inspected {
  readonly Id: string;
  readonly State: { readonly Running: boolean; readonly StartedAt: string; readonly Pid: number };
  readonly HostConfig: { readonly NetworkMode: string };
  readonly NetworkSettings: { readonly Networks: Readonly<Record<string, { readonly IPAddress: string }>> | null };
}

/**
 * `owner` identifies this process in a label, so that a helper that was created but never started can be removed later.
 */
export const createPortRelay = (client: ApiClient, image: HelperImage, owner: string): PortRelay => ({
  listen: listenOnLoopback,
  guardBrowser,
  open: (containerId, signal) => openRelay({ client, image, owner }, containerId, signal),
  async listPorts(containerId, includesLoopback, signal) {
    const { target, isOnHost } = await inspectNetwork(client, containerId, signal);
    if (isOnHost) return [];
    const tables = await readLocalSocketTables(target.Id, target.State.Pid);
    if (tables !== null) return parseListeningPorts(tables, includesLoopback);
    const relay = await openRelay({ client, image, owner }, containerId, signal);
    return relay.listPorts(includesLoopback).finally(() => relay.close());
  },
});

async function listenOnLoopback(port: number, onConnection: (connection: Duplex) => void): Promise<LoopbackListener> {
  const connections = new Set<Socket>();
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (connection) => {
    connections.add(connection);
    // A client that resets its connection only ends that connection.
    connection.on('error', () => {}).once('close', () => connections.delete(connection));
    onConnection(connection);
  });
  server.maxConnections = MAX_CONNECTIONS;
  await once(server.listen(port, LOOPBACK), 'listening').catch((cause: unknown) => {
    throw new Fault('PORT_TAKEN', `cannot listen on ${LOOPBACK}:${port}: ${getErrorMessage(cause)}`, {
      data: { cure: 'choose another local port, or leave it out to get a free one' },
      cause,
    });
  });
  // A failed accept, as without file descriptors, loses one connection.
  server.on('error', () => {});
  return {
    address: `${LOOPBACK}:${(server.address() as AddressInfo).port}`,
    close() {
      server.close();
      for (const connection of connections) connection.destroy();
    },
  };
}

async function inspectRunning(client: ApiClient, id: string, signal: AbortSignal): Promise<Inspected> {
  const request = { method: 'GET', path: `/containers/${encodeURIComponent(id)}/json`, accept: [404], signal } as const;
  const inspected = await client.json<Inspected | { readonly State?: undefined }>(request);
  if (!inspected.State?.Running) throw new Fault('NOT_FOUND', `container ${id.slice(0, 12)} is not running`);
  return inspected;
}

/**
 * Lists the addresses at which to try the target. The container's own addresses come before loopback, as for a
 * published port: some servers listen only there, and PostgreSQL asks for no password on loopback.
 */
function listAddresses({ NetworkSettings: { Networks } }: Inspected): readonly string[] {
  return [...Object.values(Networks ?? {}).flatMap(({ IPAddress }) => IPAddress || []), LOOPBACK, '::1'];
}

async function inspectNetwork(
  client: ApiClient,
  containerId: string,
  signal: AbortSignal,
): Promise<{ readonly target: Inspected; readonly addresses: readonly string[]; readonly isOnHost: boolean }> {
  const target = await inspectRunning(client, containerId, signal);
  const parent = /^container:(.+)/.exec(target.HostConfig.NetworkMode)?.[1];
  const namespaceOwner = parent ? await inspectRunning(client, parent, signal) : target;
  const isOnHost = Object.hasOwn(namespaceOwner.NetworkSettings.Networks ?? {}, 'host');
  return { target, addresses: listAddresses(namespaceOwner), isOnHost };
}

async function openRelay(
  { client, image, owner }: { readonly client: ApiClient; readonly image: HelperImage; readonly owner: string },
  containerId: string,
  signal: AbortSignal,
): Promise<ContainerRelay> {
  const { target, addresses, isOnHost } = await inspectNetwork(client, containerId, signal);
  const name = `windlass-relay-${randomUUID()}`;
  const path = `/containers/${name}`;
  const closed = new AbortController();
  const lifetime = AbortSignal.any([signal, closed.signal]);
  const close = async (): Promise<void> => {
    closed.abort();
    await removeHelper(client, name, AbortSignal.timeout(REMOVE_TIMEOUT_MS)).catch(ignoreFault);
  };
  try {
    const body = buildCreateRequest(await image.ensure(), containerId, owner);
    await client.send({ method: 'POST', path: '/containers/create', query: { name }, body });
    const query = { stream: true, stdin: true, stdout: true };
    const lifeline = await client.stream({ method: 'POST', path: `${path}/attach`, query, signal: lifetime });
    lifeline
      .on('error', () => {})
      .once('close', () => closed.abort())
      .resume();
    await client.send({ method: 'POST', path: `${path}/start`, signal });
  } catch (error) {
    await close();
    const lacksBash = error instanceof Fault && hasWording(DOCKER_WORDINGS.noProgram, error.message);
    if (!lacksBash) throw error;
    throw image.createFault(
      `${image.isConfigured ? 'it' : "the controller's host"} has no \`bash\`, which relays ports`,
    );
  }
  const connect = (port: number, connection: Duplex, onConnected?: () => void): Promise<boolean> =>
    relayConnection(client, name, [String(port), ...addresses], connection, lifetime, onConnected);
  return {
    listPorts: async (includesLoopback) =>
      isOnHost ? [] : parseListeningPorts(await readSocketTables(client, name, lifetime), includesLoopback),
    request: (page, signal) => requestPage((...args) => connect(page.port, ...args), page, signal),
    async isUsable() {
      // A restarted container has a new network namespace.
      const current = await inspectRunning(client, containerId, lifetime).catch(ignoreFault);
      return current?.State.StartedAt === target.State.StartedAt;
    },
    connect,
    close,
  };
}

async function startScript(client: ApiClient, helper: string, script: string, args: readonly string[] = []) {
  const command = ['bash', '-c', script, 'relay', ...args];
  const id = await createExec(client, helper, {
    command,
    user: '',
    environment: [],
    privileged: false,
    hasInput: true,
  });
  const socket = await client.hijack({ method: 'POST', path: `/exec/${id}/start`, body: { Tty: false } });
  return { path: `/exec/${id}`, socket };
}

async function readSocketTables(client: ApiClient, helper: string, lifetime: AbortSignal): Promise<string> {
  const { path, socket } = await startScript(client, helper, TABLES_SCRIPT);
  let text = '';
  const output = new Writable({
    write(chunk: Buffer, _encoding, done) {
      if (text.length < MAX_TABLE_LENGTH) text += chunk.toString('latin1');
      done();
    },
  });
  const terminal = { stdin: new Readable({ read() {} }), stdout: output, stderr: output };
  const signal = AbortSignal.any([lifetime, AbortSignal.timeout(TABLE_TIMEOUT_MS)]);
  // Whatever has cut the output short, its last line is then missing.
  await connectTerminal(client, path, socket, terminal, signal).catch(() => {});
  socket.destroy();
  if (!text.endsWith(`${END_OF_TABLES}\n`)) throw new Fault('ENGINE_REFUSED', "cannot list the container's ports");
  return text;
}

async function relayConnection(
  client: ApiClient,
  helper: string,
  args: readonly string[],
  connection: Duplex,
  lifetime: AbortSignal,
  onConnected?: () => void,
): Promise<boolean> {
  const { path, socket } = await startScript(client, helper, RELAY_SCRIPT, args);
  const gone = new AbortController();
  const signal = AbortSignal.any([lifetime, gone.signal]);
  if (connection.destroyed) gone.abort();
  connection.once('close', () => gone.abort());
  let isConnected = false;
  const stderr = new Writable({
    write(_chunk, _encoding, done) {
      if (!isConnected) onConnected?.();
      isConnected = true;
      done();
    },
  });
  try {
    await connectTerminal(client, path, socket, { stdin: connection, stdout: connection, stderr }, signal);
  } catch (error) {
    if (!connection.destroyed) throw error;
  } finally {
    socket.destroy();
  }
  return isConnected || connection.destroyed;
}

function buildCreateRequest(image: string, containerId: string, owner: string): unknown {
  return {
    Image: image,
    // `read` returns when the connection to this process closes, which ends the container. As process 1, bash also
    // reaps the processes that relayed connections leave behind.
    Entrypoint: ['bash', '-c', `read -r -t ${MAX_LIFETIME_SECONDS}`],
    Cmd: [],
    Env: ['LC_ALL=C'],
    User: NOBODY,
    WorkingDir: '/',
    StopSignal: 'SIGKILL',
    OpenStdin: true,
    StdinOnce: true,
    AttachStdin: true,
    Healthcheck: { Test: ['NONE'] },
    Labels: { [helperLabel]: FILES_HELPER, [helperOwnerLabel]: owner },
    HostConfig: {
      AutoRemove: true,
      NetworkMode: `container:${containerId}`,
      ReadonlyRootfs: true,
      LogConfig: { Type: 'none' },
      SecurityOpt: ['no-new-privileges'],
      CapDrop: ['ALL'],
    },
  };
}
