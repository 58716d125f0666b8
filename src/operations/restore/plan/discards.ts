// Lists and measures the live data that a restore replaces or a purge removes.
import { listVolumesToCreate } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import type { Generation } from '../../../core/render/variant.ts';
import type { Discard, ReplacedData } from '../../../core/request/discard.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { NO_GENERATION } from '../../../state/data-generations.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { isPathPayload, locateLivePath, toTreePath } from './archived-paths.ts';

function listReplacedData(
  deps: Dependencies,
  applied: Applied | null,
  restored: { readonly volumes: readonly string[]; readonly folders: readonly string[] },
): readonly ReplacedData[] {
  if (!applied) return [];
  const tree = `${deps.settings.stateDir}/stacks/${applied.stack}/tree`;
  const current: Generation = deps.state.stack.generations.get(applied.stack) ?? NO_GENERATION;
  const { overlay, mountRoots = [] } = applied.desired;
  const findRoot = (path: string): string => mountRoots.find((place) => place.path === path)?.root ?? tree;
  const locate = (path: string): string =>
    overlay?.paths.includes(path)
      ? `${overlay.directory}/${path}`
      : `${findRoot(path)}/${current.folders[path] ?? path}`;
  return [
    ...applied.desired.volumes
      .filter((volume) => !volume.external && restored.volumes.includes(volume.key))
      .map(({ name }) => ({ kind: 'volume' as const, name })),
    ...restored.folders.map((path) => ({ kind: 'folder' as const, name: locate(path) })),
  ];
}

/**
 * Whether the data is a folder outside the stacks' directory. That belongs to the operator, and is never cleaned up.
 */
export const isInOverlay = ({ settings }: Dependencies, { kind, name }: ReplacedData): boolean =>
  kind === 'folder' && !name.startsWith(`${settings.stateDir}/stacks/`);

/**
 * Lists the live data that restoring the archive would replace. It uses only the manifest and the stored state, so it
 * needs no restore plan. It cannot name anonymous volumes.
 */
export function listDataReplacedByArchive(
  deps: Dependencies,
  applied: Applied | null,
  manifest: Manifest,
): readonly ReplacedData[] {
  const isSameStack = applied?.stack === manifest.stack;
  const archived = listVolumesToCreate(manifest);
  // Git may have given a volume another key since the backup.
  const sameNamed = applied?.desired.volumes.filter(
    ({ name }) => isSameStack && archived.some((one) => one.name === name),
  );
  const own = listReplacedData(deps, applied, {
    volumes: [...archived, ...(sameNamed ?? [])].map(({ key }) => key),
    folders: manifest.payloads.filter((payload) => isPathPayload(payload) && payload.kind !== 'host').map(toTreePath),
  });
  if (!isSameStack) return own;
  return [
    ...own,
    ...manifest.volumes.flatMap(({ name, external, payload }) =>
      external && payload !== null ? { kind: 'volume' as const, name } : [],
    ),
    ...manifest.payloads.flatMap(({ kind, name }) => (kind === 'host' ? { kind: 'folder' as const, name } : [])),
  ];
}

/** Throws PAYLOAD_NO_WAY for a host path that windlass.yaml does not allow. */
export async function listReplacedByPlan(
  deps: Dependencies,
  plan: Pick<RestorePlan, 'target' | 'made' | 'volumes' | 'folders' | 'volumeNodes' | 'overlayPaths' | 'sharedFolders'>,
): Promise<readonly ReplacedData[]> {
  const applied = deps.store.applied(plan.target);
  if (!applied) return [];
  const shared = plan.volumes.flatMap(({ live }): ReplacedData[] => (live ? [{ kind: 'volume', name: live }] : []));
  const folders: string[] = [];
  for (const folder of plan.folders) {
    const { isOnHost, path } = await locateLivePath(deps, plan, folder);
    if (isOnHost) shared.push({ kind: 'folder', name: path });
    else folders.push(folder.path);
  }
  const volumes = plan.volumes.filter(({ live }) => live === undefined).map(({ key }) => key);
  return [...listReplacedData(deps, applied, { volumes, folders }), ...shared].map((replaced) => {
    const { node } = plan.volumeNodes?.find(({ names }) => names.includes(replaced.name)) ?? {};
    return node === undefined ? replaced : { ...replaced, node };
  });
}

/** A plan lists a volume once for each of its keys. */
export const listDistinctData = (replaced: readonly ReplacedData[]): readonly ReplacedData[] => [
  ...new Map(replaced.map((data) => [`${data.node} ${data.name}`, data])).values(),
];

export async function measureDiscards(
  ctx: OperationContext,
  stack: string,
  replaced: readonly ReplacedData[],
  sinceMs: number | null,
  signal: AbortSignal,
): Promise<readonly Discard[]> {
  const measure = async (data: ReplacedData): Promise<Discard> => {
    const { kind, name, node } = data;
    const { payloads } = (node === undefined ? ctx.forStack(stack) : ctx.forNode(node)).deps;
    // A volume that cannot be measured is still listed, without a size.
    const size = kind === 'volume' ? await payloads?.volumeSizeBytes(name, signal).catch(() => null) : null;
    return { ...data, stack, sizeBytesAtMost: size ?? null, sinceMs };
  };
  // Concurrent calls share one measurement of the node's volumes.
  return Promise.all(listDistinctData(replaced).map(measure));
}
