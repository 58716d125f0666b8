// Finds the data that recovered stacks used to share, and of which each would now get a copy of its own.
import { join } from 'node:path';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { isWithin } from '../../../core/paths.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import type { Carried } from '../../../core/storage/compare-storage.ts';
import { formatLocation, isHostResource, type Location, overlaps } from '../../../core/storage/location.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import type { OperationContext } from '../../context.ts';
import { readPins } from '../../overlay/pins.ts';
import { getTreeDir } from '../../stack-paths.ts';
import type { OverlayOrigin } from '../plan/overlay-data.ts';

export interface RecoveredStack {
  readonly plan: RestorePlan;
  readonly manifest: Manifest;
  readonly origins: readonly OverlayOrigin[];
}

interface Route extends Carried {
  readonly target: string;
  readonly label: string;
  /** Whether it is certain that the stack had the data at `from`, and that the restore puts something at `to`. */
  readonly isRestored: boolean;
  readonly cure: string;
}

/** Stands for the overlay, whose path on the old host is not known. */
const OVERLAY = '/overlay/of/the/node';

function listRoutes({ deps }: OperationContext, { plan, manifest, origins }: RecoveredStack): readonly Route[] {
  const { target, made, overlayPaths = [], folders, volumeNodes } = plan;
  const [oldNode, node] = [getNodeName(manifest.stack), getNodeName(target)];
  const isRenamed = getProjectName(target) !== getProjectName(manifest.stack);
  const toPrivate = (path: string): string => join(getTreeDir(deps.settings.stateDir, target), 'private', path);
  const routePath = (from: string, to: string) =>
    ({ target, from: { kind: 'path', node: oldNode, path: from }, to: { kind: 'path', node, path: to } }) as const;
  const keepNames = 'recover them under their own names';
  const inOverlay = origins.map(({ path, isCertain }): Route => {
    const from = join(OVERLAY, path);
    const isPinned = overlayPaths.includes(path) || (!isRenamed && readPins(deps.state, target).has(path));
    const cure = isRenamed
      ? keepNames
      : `give node ${node} an \`overlay\`, and move any such folder in the state directory away`;
    return { ...routePath(from, isPinned ? from : toPrivate(from)), label: path, isRestored: isCertain, cure };
  });
  // Stacks that shared a folder in the state directory have archived it from the same source.
  const inState = (manifest.mounts ?? [])
    .filter(({ type }) => type === 'project-path')
    .map(({ source, status }): Route => {
      const route = routePath(source, isRenamed ? toPrivate(source) : source);
      return { ...route, label: source, isRestored: status === 'captured', cure: keepNames };
    });
  const hostPaths = [
    ...manifest.payloads.flatMap(({ kind, name }) => (kind === 'host' ? name : [])),
    ...(manifest.mounts ?? []).flatMap(({ type, source }) =>
      type === 'host-path' && !isHostResource(source) ? source : [],
    ),
  ];
  const onHost = [...new Set(hostPaths)].map((path): Route => {
    const isPrivate = made.private?.paths?.some((folder) => isWithin(path, folder));
    const isRestored = folders.some(({ kind, payload }) => kind === 'host' && payload === path);
    return { ...routePath(path, isPrivate ? toPrivate(path) : path), label: path, isRestored, cure: keepNames };
  });
  const inVolumes = manifest.volumes.map(({ key, name, external, payload }): Route => {
    const isPrivate = external ? made.private?.volumes?.includes(key) : isRenamed;
    const oldHost = manifest.swarm?.nodes[key];
    const newHost = volumeNodes?.find((placed) => placed.key === key)?.swarmNodeId;
    const from: Location = { kind: 'volume', node: oldNode, name, ...(oldHost && { swarmNode: oldHost }) };
    const newName = isPrivate ? `${getProjectName(target)}_${key}` : name;
    const to: Location = { kind: 'volume', node, name: newName, ...(newHost && { swarmNode: newHost }) };
    const cure = isRenamed ? keepNames : 'pin their services to the same node';
    return { target, from, to, label: formatLocation(from), isRestored: payload !== null, cure };
  });
  return [...inOverlay, ...inState, ...onHost, ...inVolumes];
}

export interface SharedData {
  /** A reason to wait, or null. */
  readonly why: string | null;
  readonly lines: readonly string[];
}

export function checkSharedData(ctx: OperationContext, stacks: readonly RecoveredStack[]): SharedData {
  const routes = stacks.flatMap((stack) => listRoutes(ctx, stack));
  const lines = new Set<string>();
  for (const [index, first] of routes.entries())
    for (const second of routes.slice(index + 1)) {
      if (first.target === second.target || !(first.isRestored || second.isRestored)) continue;
      if (!overlaps(first.from, second.from)) continue;
      const names = `${first.target} and ${second.target}`;
      if (!overlaps(first.to, second.to)) {
        const why = `${names} shared ${first.label}, and each would get a copy of its own: ${first.cure}, or accept that with a request for each`;
        return { why, lines: [] };
      }
      lines.add(`${names} share ${first.label} again`);
    }
  return { why: null, lines: [...lines] };
}
