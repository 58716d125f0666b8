// Tells the signer of a restore what happens to the stack's databases and to their clients.
import { formatNameList } from '../../core/spec/suggest.ts';
import type { OperationContext } from '../context.ts';
import { loadDeployedSubject } from '../hooks/load-revision.ts';
import {
  type Candidate,
  findCertainClients,
  findPossibleClients,
  type RestoredServices,
  runsRestoreHooks,
} from '../links/database-clients.ts';
import { findOwnDatabaseClients } from '../links/database-uses.ts';
import { findNeighbours } from '../links/neighbours.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { type RestoredMember, warnOfNewerClients, warnOfStayingDatabases } from './clients/split-restore.ts';

const MAX_NAMED = 50;

/**
 * Tells a signer which databases go back or stay, for whom, and which clients are stopped. It says
 * nothing of a single database that only its own stack uses.
 */
export async function describeClients(
  ctx: OperationContext,
  restored: RestoredServices & RestoredMember,
  members: readonly RestoredMember[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { target, manifest } = restored;
  const certain = await findCertainClients(ctx, restored, signal);
  const { servers, candidates } = await findPossibleClients(ctx, restored, [...certain.keys()]);
  const isMember = (stack: string): boolean => members.some((member) => member.target === stack);
  const others = [...certain.keys()].filter((stack) => !isMember(stack));
  const explainUse = async ({ applied, link }: Candidate): Promise<string | null> => {
    if (link !== 'network') return link;
    const neighbours = await loadDeployedSubject(ctx, applied, signal)
      .then((version) => findNeighbours(ctx, applied.stack, signal, version))
      .catch(ignoreUnresolved);
    if (!neighbours) return 'perhaps: it shares a network, and its settings cannot be read';
    const named = neighbours.find(({ stack }) => stack === target)?.services.find((name) => servers.includes(name));
    if (named) return `names ${named}`;
    return certain.has(applied.stack) ? 'names its host' : null;
  };
  const clients: string[] = [];
  for (const candidate of candidates) {
    const { stack } = candidate.applied;
    const use = isMember(stack) ? null : await explainUse(candidate);
    const hooks = runsRestoreHooks(candidate, others) ? '; its post_restore hooks then run' : '';
    if (use !== null) clients.push(`${stack} (${use}${hooks})`);
  }
  const lines = servers.flatMap((server) => {
    const { tables = [] } = manifest.databases?.find(({ service }) => service === server) ?? {};
    const databases = [...new Set(tables.map(({ name }) => name.replace(/\..*/s, '')))];
    if (clients.length === 0 && databases.length < 2) return [];
    const names = databases.length > 0 ? ` (${formatNameList(databases, MAX_NAMED)})` : '';
    return `every database of ${server} goes back${names}, and any that is newer than the archive is lost`;
  });
  if (clients.length > 0)
    lines.push(`what these stacks keep in ${target} goes back too: ${formatNameList(clients, MAX_NAMED)}`);
  const stopped = [...certain].flatMap(([stack, services]) => {
    const until = isMember(stack) ? '; down until its archived version starts' : '';
    return services.length > 0 ? `${stack} (${services.join(', ')}${until})` : [];
  });
  // The signer of a whole restore expects all services of the stack to restart.
  const own = restored.writers ? await findOwnDatabaseClients(ctx, target, restored.writers, signal) : [];
  const unlisted = own.filter((service) => !restored.stopped?.includes(service));
  if (unlisted.length > 0) stopped.unshift(`${target} (${unlisted.join(', ')})`);
  if (stopped.length > 0)
    lines.push(`these clients are stopped while the data is switched: ${formatNameList(stopped, MAX_NAMED)}`);
  lines.push(...(await warnOfNewerClients(ctx, restored, others, members)));
  // The signer of a partial restore has chosen what stays.
  if (!restored.writers) lines.push(...(await warnOfStayingDatabases(ctx, restored, members, signal)));
  return lines;
}
