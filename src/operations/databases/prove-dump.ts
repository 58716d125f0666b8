// Replays a dump into an empty, isolated server, to find out whether a restore could use it. It stops nothing.

import type { DatabaseRecord } from '../../core/archive/manifest.ts';
import type { SettingsFile } from '../../core/databases/write-ahead-log.ts';
import { Fault } from '../../core/fault.ts';
import { formatSize } from '../../core/size.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import type { OperationContext } from '../context.ts';
import { getStacksDir } from '../stack-paths.ts';
import { startIsolatedContainer } from './isolated-container.ts';
import { withProofContainer } from './proof-containers.ts';
import { DatabaseServer } from './server.ts';
import type { SideContainer } from './side-container.ts';

const MIB = 1024 * 1024;
/** The live server usually writes to the same disk, so a replay leaves it this much. */
const RESERVE_BYTES = 256 * MIB;
/** A replay also writes its data to the write-ahead log, which PostgreSQL recycles at this size by default. */
const MAX_LOG_BYTES = 1024 * MIB;
const DISK_POLL_MS = 2_000;

export interface EmptyServer {
  readonly database: Pick<DatabaseRecord, 'service' | 'kind' | 'dataDirectory'>;
  readonly container: Omit<SideContainer, 'name'>;
  readonly settings: readonly SettingsFile[];
  /** An estimate of the data that the server will get. */
  readonly sizeBytes: number;
}

export interface ProofInput extends EmptyServer {
  readonly database: DatabaseRecord;
  readDump(signal: AbortSignal): AsyncIterable<Uint8Array>;
}

export type Verdict =
  | { readonly kind: 'replayed' }
  /** The dump cannot be restored. `output` may name tables and quote values, so it must not be published. */
  | { readonly kind: 'failed'; readonly reason: string; readonly output: readonly string[] }
  /** The replay could not be made or finished, for a reason that says nothing about the dump, such as a full disk. */
  | { readonly kind: 'unproven'; readonly reason: string };

type Trial = (server: DatabaseServer, signal: AbortSignal) => Promise<void>;

export interface ProofOptions {
  readonly signal: AbortSignal;
  readonly note?: ((line: string) => void) | undefined;
  /** A replay that has not ended by then is given up. */
  readonly untilMs?: number | undefined;
}

/**
 * Tries out a dump in an isolated server. `ctx` belongs to the live server's node, which has the image. Throws if the
 * replay is cancelled or the stored dump is damaged.
 */
export const proveDump = (ctx: OperationContext, input: ProofInput, options: ProofOptions): Promise<Verdict> =>
  tryInEmptyServer(ctx, input, options, async (server, signal) => {
    await server.replay(input.readDump(signal), input.database.logins);
    await server.assertRows(input.database.tables);
  });

/** Runs `trial` on an isolated server that has the live one's settings, and removes the server afterwards. */
export async function tryInEmptyServer(
  ctx: OperationContext,
  input: EmptyServer,
  options: ProofOptions,
  trial: Trial,
): Promise<Verdict> {
  const { desired, service } = input.container;
  const container = `${desired.project}-${service}-proof-${ctx.deps.clock.id().slice(-8)}`;
  try {
    await assertRoom(ctx, input.sizeBytes, options.signal);
    return await withProofContainer(ctx, { stack: desired.stack, container }, options, (signal) =>
      judgeTrial(ctx, container, input, { ...options, signal }, trial),
    );
  } catch (error) {
    options.signal.throwIfAborted();
    if (!(error instanceof Fault) || isLeaseLost(error) || error.code === 'ARCHIVE_DAMAGED') throw error;
    return { kind: 'unproven', reason: error.message };
  }
}

async function assertRoom({ deps }: OperationContext, sizeBytes: number, signal: AbortSignal): Promise<void> {
  const disk = await deps.payloads?.findDisk('volumes', signal);
  const neededBytes = sizeBytes + Math.min(sizeBytes, MAX_LOG_BYTES) + RESERVE_BYTES;
  if (!disk || disk.freeBytes >= neededBytes) return;
  const sizes = `${formatSize(neededBytes)} on the disk of Docker's volumes, and ${formatSize(disk.freeBytes)} are free`;
  throw new Fault('PAYLOAD_NO_SPACE', `there is no room for a replay, which needs ${sizes}`);
}

const createNoRoomFault = (): Fault =>
  new Fault('PAYLOAD_NO_SPACE', "there is no room for a replay, which would fill the disk of Docker's volumes");

/**
 * Runs the trial and returns the verdict. Throws if the trial ended for a reason that says nothing about the dump.
 */
async function judgeTrial(
  ctx: OperationContext,
  container: string,
  input: EmptyServer,
  { signal: parent, untilMs }: ProofOptions,
  trial: Trial,
): Promise<Verdict> {
  const { deps } = ctx;
  const { database } = input;
  // The container gets a Compose project of its own. In the stack's project, a deploy could remove the container and
  // leave its volumes behind.
  const projectDir = `${getStacksDir(deps.settings.stateDir)}/${container}`;
  const desired = { ...input.container.desired, project: container, projectDir };
  await startIsolatedContainer(deps, database.kind, { ...input.container, name: container, desired }, parent);
  const ended = new AbortController();
  const signal = AbortSignal.any([parent, ended.signal]);
  const watching = waitForFullDisk(ctx, container, database.dataDirectory, signal).then(
    () => ended.abort(createNoRoomFault()),
    () => {},
  );
  if (untilMs !== undefined)
    deps.clock.sleep(Math.max(0, untilMs - deps.clock.nowMs()), signal).then(
      () => ended.abort(new Fault('HOOK_FAILED', 'the `timeout` of the `backup` action leaves no time for a replay')),
      () => {},
    );
  try {
    const server = new DatabaseServer(deps, container, database, signal);
    await applySettings(server, input.settings, signal);
    await trial(server, signal);
    return { kind: 'replayed' };
  } catch (error) {
    signal.throwIfAborted();
    if (!(error instanceof Fault)) throw error;
    const output = listOutput(error);
    if (output.some(isAboutFullDisk)) throw createNoRoomFault();
    const { kind: state } = await deps.jobs.find(container, signal);
    const isOfServer = ['REPLAY_FAILED', 'ROWS_DIFFER', 'DUMP_FAILED'].includes(error.code) || state === 'ended';
    if (!isOfServer || state === 'absent') throw error;
    return { kind: 'failed', reason: error.message, output };
  } finally {
    ended.abort();
    await watching;
  }
}

async function applySettings(
  server: DatabaseServer,
  settings: readonly SettingsFile[],
  signal: AbortSignal,
): Promise<void> {
  await server.waitUntilReady();
  // The replay may depend on the settings, for example on a preloaded library.
  if (await server.writeSettings(settings)) {
    await server.deps.engine.restart(server.containerId, signal);
    await server.waitUntilReady();
  }
}

/** The lines that the database's tools printed before they failed. */
export const listOutput = ({ data: { output } }: Fault): readonly string[] =>
  Array.isArray(output) ? output.map(String) : [];

/**
 * A lack of shared memory gives the same message as a full disk. It counts against the dump, because a restore would
 * run into it too.
 */
const isAboutFullDisk = (line: string): boolean =>
  /No space left on device|Disk (?:is )?full/i.test(line) && !line.includes('shared memory');

/**
 * Resolves when the disk is nearly full. The check before the replay is not enough, because the size is an estimate and
 * other programs write too. `stat` runs in the container, since this process may not see that disk.
 */
async function waitForFullDisk(
  { deps }: OperationContext,
  container: string,
  directory: string,
  signal: AbortSignal,
): Promise<void> {
  for (let freeBytes = Infinity; freeBytes >= RESERVE_BYTES / 2;) {
    await deps.clock.sleep(DISK_POLL_MS, signal);
    const onLine = ({ text }: { readonly text: string }): void => {
      const [, blocks, blockBytes] = /^(\d+) (\d+)$/.exec(text) ?? [];
      if (blocks) freeBytes = Number(blocks) * Number(blockBytes);
    };
    // The server may be restarting.
    await deps.engine
      .exec(container, { command: ['stat', '-f', '-c', '%a %S', directory], signal, onLine })
      .catch(() => {});
  }
}
