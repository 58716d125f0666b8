// Asks a stack's database servers whether they can be dumped. Declaring one that cannot would make its backups fail.
import { relative } from 'node:path';
import type { ComposeProject } from '../../core/compose/project.ts';
import { findHoldingMount } from '../../core/databases/data-directory.ts';
import type { DeclaredDatabase } from '../../core/databases/declared.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import { guessDatabase } from '../../core/protect/guess-database.ts';
import { hasDumpJobs } from '../../core/spec/kinds/backup.ts';
import type { NextBackup } from '../../operations/backup/capture/plan-capture.ts';
import type { RebuiltFolder } from '../../operations/backup/capture/rebuilt-folders.ts';
import { findServer } from '../../operations/databases/find-server.ts';

export interface Server {
  readonly database: DeclaredDatabase;
  readonly isDeclared: boolean;
  /** The data folder that is backed up as a dump instead of as files, or the reason why no dump can be made. */
  readonly folder: RebuiltFolder | string;
}

export async function surveyServers(
  next: NextBackup,
  model: ComposeProject,
  declared: readonly DeclaredDatabase[],
  signal: AbortSignal,
): Promise<readonly Server[]> {
  const mayPropose = next.subject.stack.layout.kind !== 'app' && !hasDumpJobs(next.settings);
  const servers: Server[] = [];
  for (const [service, definition] of Object.entries(model.services)) {
    const targets = listMountsOf(next, service).flatMap(({ target, isWritable }) => (isWritable ? target : []));
    const known = declared.find((database) => database.service === service);
    const database = known ?? (mayPropose ? guessDatabase(service, definition, targets) : null);
    if (!database) continue;
    const folder = await findDumpedFolder(next, database, signal).catch((error: unknown) => {
      if (!(error instanceof Fault) || signal.aborted || isEngineUnavailable(error.code)) throw error;
      return error.message;
    });
    servers.push({ database, isDeclared: known !== undefined, folder });
  }
  return servers;
}

const listMountsOf = ({ capture }: NextBackup, service: string) =>
  capture.locations.flatMap(({ mounts }) => mounts.filter((mount) => mount.service === service));

async function findDumpedFolder(
  next: NextBackup,
  database: DeclaredDatabase,
  signal: AbortSignal,
): Promise<Server['folder']> {
  const server = await findServer(next.dataCtx, next.subject.resolved.desired, database, signal);
  if (!server) return 'it is not running, or has several replicas';
  const found = await server.inspect();
  if ('obstacle' in found) return found.obstacle;
  const { dataDirectory, sizeBytes } = found.facts;
  const mounts = listMountsOf(next, database.service);
  const mount = findHoldingMount(mounts, dataDirectory);
  if (!mount) return `its data directory ${dataDirectory} is on no volume or mounted folder`;
  const inner = mounts.find(({ target }) => isStrictlyWithin(target, dataDirectory));
  if (inner) return `${inner.target} is mounted inside its data directory`;
  return {
    source: mount.source,
    inside: relative(mount.target, dataDirectory),
    servers: [database.service],
    sizeBytes,
  };
}
