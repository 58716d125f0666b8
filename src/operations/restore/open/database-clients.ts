// Finds the command that opens a client for each database of an opened backup. A command is offered only after a test
// login with it has worked.
import { listDatabases } from '../../../core/databases/declared.ts';
import { guessClientKind } from '../../../core/databases/products.ts';
import { type Database, RECIPES } from '../../../core/databases/recipes.ts';
import { Fault } from '../../../core/fault.ts';
import type { ClientCommand } from '../../../core/opened-backup/client-commands.ts';
import type { Applied } from '../../../core/state/applied.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { loadStackAtRevision } from '../../hooks/load-revision.ts';
import { listRunningContainers } from '../../runtime/running-containers.ts';
import type { Member } from '../drill/copies.ts';

/** A server without a healthcheck may still be recovering its files when its container counts as started. */
const START_TIMEOUT_MS = 120_000;
const LOGIN_TIMEOUT_MS = 30_000;
const RETRY_MS = 500;
const MAX_OUTPUT_LINES = 10;

export interface DatabaseClient extends Database, ClientCommand {
  /** The ID of the copy that has the service. */
  readonly copy: string;
}

interface ClientOptions {
  readonly signal: AbortSignal;
  readonly warn: (line: string) => void;
}

export async function listDatabaseClients(
  ctx: OperationContext,
  copy: Applied,
  { manifest }: Member,
  { signal, warn }: ClientOptions,
): Promise<readonly DatabaseClient[]> {
  const { stack } = await loadStackAtRevision(ctx, copy.revision, copy.stack);
  const guessed = manifest.images.flatMap(({ service, reference }) => {
    const kind = guessClientKind(reference);
    // Skip a service without mounts. A one-shot such as a migration often uses the server's image only for its client.
    const hasData = manifest.mounts?.some((mount) => mount.service === service) ?? true;
    return kind && hasData ? { service, kind } : [];
  });
  const kinds = new Map([...guessed, ...listDatabases(stack)].map(({ service, kind }) => [service, kind]));
  const clients: DatabaseClient[] = [];
  for (const [service, kind] of kinds)
    try {
      clients.push({ copy: copy.stack, service, kind, ...(await findClient(ctx, copy, { service, kind }, signal)) });
    } catch (error) {
      if (signal.aborted || !(error instanceof Fault)) throw error;
      const shell = `windlass stack exec ${copy.stack} ${service} -- sh`;
      warn(`cannot log in to database ${service}: ${error.message}; try it yourself with \`${shell}\``);
    }
  return clients;
}

async function findClient(
  ctx: OperationContext,
  { desired }: Applied,
  { service, kind }: Database,
  signal: AbortSignal,
): Promise<ClientCommand> {
  const [container] = await listRunningContainers(ctx, desired, service, signal);
  if (!container) throw new Fault('NOT_FOUND', 'it has no running container');
  const { deps } = await container.findContext(`runs database ${service}`);
  const settings = await deps.engine.readSettings(container.id, signal);
  const recipe = RECIPES[kind];
  const candidates = recipe.listClientCommands({
    environment: { ...settings.image.environment, ...settings.container.environment },
    isSecret: (value) => deps.redact(value) !== value,
  });
  const untilMs = deps.clock.nowMs() + START_TIMEOUT_MS;
  const errors: string[] = [];
  for (const candidate of candidates)
    for (;;) {
      const test = { ...candidate, command: [...candidate.command, ...recipe.loginTest] };
      const error = await findLoginError(deps, container.id, test, signal);
      if (error === null) return candidate;
      if (!recipe.startingError.test(error) || deps.clock.nowMs() > untilMs) {
        errors.push(error);
        break;
      }
      await deps.clock.sleep(RETRY_MS, signal);
    }
  throw new Fault('NOT_FOUND', `no account in its variables works (${errors[0]})`);
}

async function findLoginError(
  { engine }: Dependencies,
  containerId: string,
  test: ClientCommand,
  cancel: AbortSignal,
): Promise<string | null> {
  const lines: string[] = [];
  const { exitCode } = await engine.exec(containerId, {
    ...test,
    signal: AbortSignal.any([cancel, AbortSignal.timeout(LOGIN_TIMEOUT_MS)]),
    onLine: ({ text }) => void (lines.length < MAX_OUTPUT_LINES && lines.push(text.trim().slice(0, 300))),
  });
  cancel.throwIfAborted();
  return exitCode === 0 ? null : lines.join(' ') || `exit code ${exitCode}`;
}
