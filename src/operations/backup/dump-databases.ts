// Streams the dump of each declared database into the archive. If there can be no usable dump, it tells the backup to
// stop the server and archive its files instead.
import { join, relative } from 'node:path';
import { sha256Hex } from '../../core/archive/canonical-json.ts';
import type { RestoreCaveat } from '../../core/archive/caveats.ts';
import type { DatabaseRecord } from '../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { listMounts } from '../../core/compose/project.ts';
import { findHoldingMount } from '../../core/databases/data-directory.ts';
import { type Database, RECIPES } from '../../core/databases/recipes.ts';
import { describeTables } from '../../core/databases/tables.ts';
import { Fault } from '../../core/fault.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import { formatSourceGlob, isForRestic } from '../../core/spec/backup-selection.ts';
import type { BackupConfig } from '../../core/spec/kinds/backup.ts';
import type { BlobWriter as RepositoryWriter } from '../../ports/blob-repository.ts';
import { requireArchivedFiles } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import { locateServer } from '../databases/find-server.ts';
import { listOutput } from '../databases/prove-dump.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { type TransferListeners, withTransferMeter } from '../transfer-meter.ts';
import { createDowntimeFault } from './backup-options.ts';
import type { BlobWriter } from './blob-writer.ts';
import type { DataLocation } from './capture/data-location.ts';
import { cleanPath } from './capture/live-mounts.ts';
import type { RebuiltFolder } from './capture/rebuilt-folders.ts';
import type { BackupProofs } from './dump-proofs.ts';

export interface DumpInput extends TransferListeners {
  readonly subject: HookSubject;
  readonly settings: BackupConfig;
  readonly locations: readonly DataLocation[];
  readonly writer: BlobWriter;
  readonly repository: RepositoryWriter | null;
  readonly proofs: BackupProofs;
  /**
   * Falls back to the server's files after any fault, because a broken database must not block the restore or the
   * deploy that would repair it.
   */
  readonly toleratesFailure: boolean;
  readonly mustKeepServing?: boolean | undefined;
  readonly isForOtherStack?: boolean | undefined;
  readonly signal: AbortSignal;
}

export interface Dump {
  readonly database: DatabaseRecord;
  readonly payload: PayloadRecord;
  readonly folder: RebuiltFolder;
  readonly caveats: readonly RestoreCaveat[];
}

export interface Dumps {
  readonly dumped: readonly Dump[];
  readonly skipped: readonly { readonly service: string; readonly message: string }[];
}

export async function dumpDatabases(
  ctx: OperationContext,
  databases: readonly Database[],
  input: DumpInput,
): Promise<Dumps> {
  const dumped: Dump[] = [];
  const skipped: Dumps['skipped'][number][] = [];
  for (const database of databases) {
    const result = await dumpAtMostTwice(ctx, database, input).catch((error: unknown) => {
      if (!input.toleratesFailure || input.signal.aborted || !(error instanceof Fault)) throw error;
      if (error.data['needsDowntime']) throw error;
      return useFiles(error.message);
    });
    if (typeof result !== 'string') dumped.push(result);
    else skipped.push({ service: database.service, message: `database ${database.service} ${result}` });
  }
  return { dumped, skipped };
}

const useFiles = (reason: string): string => `is backed up as stopped files instead of a dump: ${reason}`;

/** Status 409 counts as a failed dump, because the engine answers with it if the container has stopped meanwhile. */
const isDumpFailure = (error: unknown): error is Fault =>
  error instanceof Fault && (error.code === 'DUMP_FAILED' || error.data['status'] === 409);

/**
 * Returns the dump, or a sentence that says why there is none. It tries twice, because a migration or a restart can
 * fail one dump, which is no reason to stop the server and read its files.
 */
async function dumpAtMostTwice(ctx: OperationContext, database: Database, input: DumpInput): Promise<Dump | string> {
  const { proofs, signal, note } = input;
  for (let isRetry = false; ; isRetry = true) {
    let result: Dump | string | Fault;
    try {
      result = await dumpDatabase(ctx, database, input);
    } catch (error) {
      if (signal.aborted || !isDumpFailure(error)) throw error;
      note?.(isRetry ? error.message : `${error.message}; trying once more`);
      proofs.noteOutput(listOutput(error));
      if (!isRetry) continue;
      assertNotLocked(database, error, input);
      proofs.reject(database.service, error.message);
      return useFiles(error.message);
    }
    if (result instanceof Fault) throw result;
    return result;
  }
}

/**
 * A stop of the server would end the work that holds the lock, such as a migration. Only the deploy or restore of the
 * server's own stack may do that, because it cannot go on without the archive.
 */
function assertNotLocked({ service, kind }: Database, error: Fault, input: DumpInput): void {
  if (input.toleratesFailure && !input.isForOtherStack) return;
  if (!listOutput(error).some((line) => RECIPES[kind].lockTimeout.test(line))) return;
  throw new Fault('DUMP_FAILED', `cannot dump database ${service}: another session has kept a table locked`, {
    data: { ...error.data, needsDowntime: true, cure: 'let that session finish or end it, and run the backup again' },
    cause: error,
  });
}

/**
 * Returns the dump, or a sentence that says why there is none, or a fault if archiving the server's files would not
 * help either.
 */
async function dumpDatabase(
  ctx: OperationContext,
  database: Database,
  input: DumpInput,
): Promise<Dump | string | Fault> {
  const { subject, signal, note, onStep = note, writer, proofs } = input;
  const { service } = database;
  const live = await locateServer(ctx, subject.resolved.desired, database, signal);
  if (!live) return useFiles('it is not running, or has several replicas');
  const { server } = live;
  const found = await server.inspect();
  if ('obstacle' in found) return useFiles(found.obstacle);
  if (input.mustKeepServing && found.facts.dumpLocks) return createDowntimeFault(`lock the tables of ${service}`);
  const { dataDirectory, sizeBytes, version, caveats } = found.facts;
  // A restore of an app sets the passwords of all logins that `RECIPES` lists for this kind of database, because the
  // stacks that use the database get their passwords from the vault.
  const { logins } = subject.stack.layout.kind === 'app' ? RECIPES[database.kind] : found.facts;

  const mounts = input.locations.flatMap((data) =>
    data.mounts.flatMap((mount) => (mount.service === service ? { target: mount.target, data } : [])),
  );
  const mount = findHoldingMount(mounts, dataDirectory);
  const refuse = (reason: string) =>
    new Fault('DUMP_FAILED', `no restore could bring database ${service} back: ${reason}`);
  if (!mount?.data.verdict) return refuse(`its data directory ${dataDirectory} is on no volume or mounted folder`);
  const { verdict, location, source } = mount.data;
  if (verdict.status === 'excluded') return refuse(`\`backup.volumes\` leaves out ${formatSourceGlob(location)}`);
  if (verdict.status === 'uncovered') return `is not backed up: ${verdict.help}`;
  const inner = mounts.find(({ target }) => isStrictlyWithin(target, dataDirectory));
  if (inner) return useFiles(`${inner.target} is mounted inside its data directory`);
  // After a failed deploy, the server may use other storage than the archived revision declares. A restore would then
  // replay the dump into the wrong place.
  if (mounts.some(({ target, data }) => target === mount.target && data !== mount.data))
    return useFiles('it runs on other storage than its last successful deploy');
  const declared = listMounts(await subject.resolved.project(signal));
  const own = declared.find((other) => other.service === service && cleanPath(other.target) === mount.target);
  const inside = join(own?.volume?.subpath ?? '', relative(mount.target, dataDirectory));
  const nested = [
    ...input.locations.flatMap((data) => (data.verdict ? data.source : [])),
    ...declared.flatMap(({ named, volume }) => (named ? join(named.name, volume?.subpath ?? '') : [])),
  ].find((path) => isStrictlyWithin(path, join(source, inside)));
  if (nested) return useFiles(`its data directory also holds ${nested}, which is mounted elsewhere`);

  const obstacle =
    proofs.findFailure(service) ?? (await server.findInexactValues()) ?? (await proofs.checkExtensions(live, database));
  if (obstacle !== null) return useFiles(obstacle);

  onStep?.(`dumping database ${service}`);
  const settingsFiles = await server.readSettings();
  const settings = await writer.put(Buffer.from(JSON.stringify(settingsFiles)));
  const dump = server.dump();
  const repository = isForRestic(input.settings, location) ? input.repository : null;
  const payload = await storeDump(ctx, service, dump.stream, { ...input, repository });
  const tables = [...dump.getTables()];
  onStep?.(`dumped ${describeTables(tables)}`);
  const record = { service, kind: database.kind, version, dataDirectory, logins: [...logins], settings, tables };
  const taken = { database: record, payload, schema: dump.getSchemaDigest(), settings: settingsFiles, sizeBytes };
  // The tables of an extension may have changed since they were checked.
  const rejection = (await proofs.checkExtensions(live, database)) ?? (await proofs.admit(live, taken));
  if (rejection !== null) return useFiles(rejection);
  return { database: record, payload, caveats, folder: { source, inside, servers: [service], sizeBytes } };
}

function storeDump(
  { deps }: OperationContext,
  service: string,
  dump: AsyncIterable<Uint8Array>,
  input: DumpInput,
): Promise<PayloadRecord> {
  const { repository, writer, subject, signal } = input;
  return withTransferMeter(deps.clock, input, async (report) => {
    let plainBytes = 0;
    async function* measure(): AsyncGenerator<Uint8Array> {
      for await (const chunk of dump) {
        plainBytes += chunk.length;
        report(`dumping database ${service}`, plainBytes, null);
        yield chunk;
      }
    }
    const stored = repository
      ? await repository.put(measure(), { stack: subject.stack.name, signal })
      : { blob: await writer.put(requireArchivedFiles(deps).compress(measure())) };
    return {
      kind: 'dump',
      name: service,
      format: repository ? 'raw' : 'raw+zstd',
      ...stored,
      plainDigest: stored.blob.digest,
      plainBytes,
      entries: { count: 0, digest: sha256Hex(new Uint8Array()) },
      root: null,
      way: 'engine-api',
      notCaptured: [],
    };
  });
}
