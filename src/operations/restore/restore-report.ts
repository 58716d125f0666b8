// Compares a restored stack with its manifest, field by field. The report never contains a secret.
import type { Manifest } from '../../core/archive/manifest.ts';
import { parseMint } from '../../core/spec/ref.ts';
import type { PublishedPort, VolumeOwner } from '../../core/state/desired.ts';
import { canonicalJson } from '../../engine/digest.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { toRestoredVar, toTargetScope } from './plan/synthetic-stack.ts';
import { openVaultValues } from './vault-values.ts';

export interface RestoreReport {
  readonly same: number;
  /** One line per difference, in the form `field: archived value → current value`. */
  readonly differing: readonly string[];
}

export async function reportRestore(
  ctx: OperationContext,
  plan: RestorePlan,
  manifest: Manifest,
  { stack, resolved }: EvaluatedStack,
  signal: AbortSignal,
): Promise<RestoreReport> {
  const { deps } = ctx;
  let same = 0;
  const differing: string[] = [];
  const compare = (field: string, archived: unknown, current: unknown, showValues = true): void => {
    const [left, right] = [archived ?? null, current ?? null].map((value) => canonicalJson(value)) as [string, string];
    if (left === right) same++;
    else differing.push(showValues ? `${field}: ${left} → ${right}` : `${field}: changed`);
  };
  const compareEntries = (
    label: string,
    archived: Readonly<Record<string, unknown>>,
    current: Readonly<Record<string, unknown>>,
  ): void => {
    for (const key of new Set([...Object.keys(archived), ...Object.keys(current)]))
      compare(`${label} ${key}`, archived[key], current[key]);
  };
  // Show the full mapping, because a bare host port hides the address and container port that it inherited.
  const published = Object.entries(plan.made.ports ?? {}).map(([service, requested]) => {
    if (requested.join() === manifest.requestedPorts?.[service]?.join()) return [service, requested] as const;
    const { ports = [] } = resolved.desired.services.find(({ name }) => name === service) ?? {};
    return [service, ports.map(formatPort)] as const;
  });
  compareEntries(
    'ports',
    { ...manifest.ports, ...manifest.requestedPorts },
    { ...stack.ports, ...Object.fromEntries(published) },
  );
  compareEntries('replicas', manifest.replicas, stack.replicas);
  compareEntries(
    'plug',
    Object.fromEntries(Object.entries(manifest.integrate).map(([plug, { provider }]) => [plug, provider])),
    stack.integrate,
  );
  for (const name of new Set([...Object.keys(manifest.vars), ...Object.keys(stack.vars)])) {
    const [archived, current] = [manifest.vars[name], stack.vars[name]];
    if (archived === undefined) differing.push(`var ${name}: not in the archive`);
    else if (archived.kind === 'secret' && isMinted(current)) differing.push(`var ${name}: regenerated`);
    else compare(`var ${name}`, toRestoredVar(archived, manifest, plan.target), current, false);
  }
  if (manifest.app && stack.layout.kind === 'app') compare('app', manifest.app.version, stack.layout.app.version);
  const containers = await observeProjectContainers(ctx, resolved.desired.project);
  for (const { service, reference, imageId } of manifest.images) {
    const running = containers.filter((container) => container.service === service);
    if (imageId === null) continue;
    for (const container of running) compare(`image ${reference} of ${container.name}`, imageId, container.imageId);
  }
  // Compare by volume key, because the Docker volume name changes with each generation.
  const indexOwners = (
    list: readonly VolumeOwner[],
    volumes: readonly { readonly key: string; readonly name: string }[],
  ) =>
    Object.fromEntries(
      list.map(({ volume, mode, uid, gid }) => [
        volumes.find((candidate) => candidate.name === volume)?.key ?? volume,
        { mode, uid, gid },
      ]),
    );
  compareEntries(
    'owner of',
    indexOwners(manifest.owners, manifest.volumes),
    indexOwners(resolved.desired.owners, resolved.desired.volumes),
  );
  if (deps.vault && plan.vaultKeys.length > 0)
    for (const { scope, key, value } of await openVaultValues(deps, manifest, signal)) {
      const targetScope = toTargetScope(scope, plan.stack, plan.target) as Parameters<
        typeof deps.vault.find
      >[1][number];
      compare(`secret ${key} of ${targetScope}`, value, await deps.vault.find(key, [targetScope]), false);
    }
  // Staging has already read back and verified each payload.
  same += plan.volumes.filter((candidate) => candidate.payload !== null).length + plan.folders.length;
  return { same, differing };
}

export const formatPort = ({ hostIp, published, target, protocol }: PublishedPort): string => {
  const address = hostIp.includes(':') ? `[${hostIp}]:` : hostIp === '' ? '' : `${hostIp}:`;
  return `${address}${published === 0 ? '' : published}:${target}${protocol === 'tcp' ? '' : `/${protocol}`}`;
};

const isMinted = (value: unknown): boolean => typeof value === 'string' && parseMint(value) !== null;

export const formatRestoreReport = ({ same, differing }: RestoreReport): string =>
  `${same} fields match the archive${differing.length === 0 ? ', none differs' : `; ${differing.length} differ: ${differing.join('; ')}`}`;
