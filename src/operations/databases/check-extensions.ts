// Checks that a dump would bring back the tables and sequences that a live server's extensions own. It compares them
// with a fresh installation of the extensions in an empty server of the same image, and remembers that installation.
//
// Every backup checks, because the rows can change while the schema stays the same. Comparing with the replayed server
// would not do: a replay installs an extension's default version, whose own rows may differ.
import { sha256Hex } from '../../core/archive/canonical-json.ts';
import { type ExtensionTable, type LostTable, listLostTables } from '../../core/databases/extension-tables.ts';
import type { Database } from '../../core/databases/recipes.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import type { FreshExtensions } from '../../state/records/dump-proof.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { type LocatedServer, observeServer } from './find-server.ts';
import { removeAbandonedProofs } from './proof-containers.ts';
import { describeProofServer } from './proof-server.ts';
import { type ProofOptions, tryInEmptyServer } from './prove-dump.ts';

export interface CheckedServer extends LocatedServer {
  readonly database: Database;
  /** The deployed revision, which defines the server. */
  readonly resolved: Resolved;
  /** The service's container, if it is known. It must be given for an isolated server that runs in its place. */
  readonly container?: ObservedContainer;
}

/** Throws DUMP_FAILED if there is no fresh installation to compare with. */
export async function findLostTables(live: CheckedServer, options: ProofOptions): Promise<readonly LostTable[]> {
  const { server, ctx, database, resolved } = live;
  const databases = await server.listExtendedDatabases();
  if (databases.length === 0) return [];
  const container = live.container ?? (await observeServer(server, options.signal));
  if (!container) throw new Fault('DUMP_FAILED', `cannot inspect database ${database.service}: its container is gone`);
  const toKey = (setup: string): string => sha256Hex(Buffer.from(`${container.imageId} ${setup}`, 'latin1'));
  const { freshExtensions } = ctx.deps.state.stack;
  const id = `${resolved.desired.stack}/${database.service}`;
  let installations = freshExtensions.get(id) ?? {};
  const setups = new Map(databases.map(({ setup }) => [toKey(setup), setup]));
  if ([...setups.keys()].some((key) => !installations[key])) {
    installations = await installAfresh(live, container, setups, options);
    freshExtensions.put(id, installations);
  }
  return databases.flatMap((extended) => listLostTables(extended, installations[toKey(extended.setup)] ?? []));
}

async function installAfresh(
  { server, ctx, database, resolved }: CheckedServer,
  container: ObservedContainer,
  setups: ReadonlyMap<string, string>,
  options: ProofOptions,
): Promise<FreshExtensions> {
  const { signal, note } = options;
  const { service } = database;
  note?.(`installing the extensions of database ${service} in an isolated server, to compare their tables`);
  // A container that cannot be removed now stays recorded.
  await removeAbandonedProofs(ctx, signal).catch(ignoreFault);
  const dataDirectory = await server.findDataDirectory();
  const refuse = (reason: string, output: readonly string[] = []): Fault =>
    new Fault('DUMP_FAILED', `cannot check the extensions of database ${service}: ${reason}`, {
      data: { service, output },
    });
  const live = { server, container, service, dataDirectory };
  const empty = {
    database: { ...database, dataDirectory },
    container: await describeProofServer(resolved, live, signal).catch((error: unknown) => {
      throw signal.aborted || !(error instanceof Fault) || isLeaseLost(error) ? error : refuse(error.message);
    }),
    settings: await server.readSettings(),
    sizeBytes: 0,
  };
  const installations: Record<string, readonly ExtensionTable[]> = {};
  const verdict = await tryInEmptyServer(ctx.unrouted, empty, options, async (fresh) => {
    for (const [key, setup] of setups) installations[key] = await fresh.installExtensions(setup);
  });
  if (verdict.kind === 'replayed') return installations;
  throw refuse(verdict.reason, verdict.kind === 'failed' ? verdict.output : []);
}
