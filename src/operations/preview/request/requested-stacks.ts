// Loads the stacks that an unmerged request would create, with its variables and plugs but without any secret.
import type { Manifest } from '../../../core/archive/manifest.ts';
import { SEALED_PREFIX } from '../../../core/archive/sealed-path.ts';
import {
  type Clone,
  getRequestTarget,
  type Move,
  type Recover,
  type Restore,
} from '../../../core/spec/kinds/request.ts';
import { MAX_TEXT_BYTES, parseDocument, stringifyDocument } from '../../../core/spec/yaml.ts';
import type { RestoreOverrides, RestoreRequest } from '../../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { createSyntheticFile } from '../../archive/synthetic-commit.ts';
import { assertMatchingArchive, assertWholeArchive } from '../../restore/plan/check-archive.ts';
import { buildSyntheticStack } from '../../restore/plan/synthetic-stack.ts';
import { listMemberRequests } from '../../restore/recover/plan-recover.ts';
import type { FleetSnapshot } from '../../source/fleet-reader.ts';
import type { MergedFleet } from './merged-fleet.ts';

export interface RequestedStack {
  readonly source: string;
  readonly target: string;
  readonly overrides: RestoreOverrides;
  /** Null for a copy of the live stack. */
  readonly manifest: Manifest | null;
  /** Declares the stack as `name`. */
  readonly snapshot: FleetSnapshot;
  readonly name: string;
}

export const isSealedFile = ({ path }: { readonly path: string }): boolean => path.startsWith(SEALED_PREFIX);

/** Throws NOT_FOUND or USAGE as the request's planning would. */
export async function loadRequestedStacks(
  merged: MergedFleet,
  request: Restore | Recover | Clone | Move,
): Promise<readonly RequestedStack[]> {
  const planned = new Map<string, string>();
  if (request.kind === 'Recover') {
    const stacks: RequestedStack[] = [];
    for (const member of await listMemberRequests(merged.real, request, merged.signal))
      stacks.push(await loadArchived(merged, member, planned));
    return stacks;
  }
  const { archive } = request;
  const named = { ...request, target: getRequestTarget(request) };
  return archive === undefined
    ? loadDeployed(merged, named)
    : [await loadArchived(merged, { ...named, archive }, planned)];
}

/** Adds the stack to `plannedProviders`. */
async function loadArchived(
  { real, confined, snapshot: live, commits, signal }: MergedFleet,
  request: RestoreRequest,
  plannedProviders: Map<string, string>,
): Promise<RequestedStack> {
  const { stack, target = stack } = request;
  const { archives } = requireArchiveTools(real.deps);
  const archive = await readArchive(archives, request.archive);
  const { id, manifest } = archive;
  assertMatchingArchive(real.deps, request, manifest);
  assertWholeArchive(archive);
  const { synthetic } = await buildSyntheticStack({
    ctx: confined,
    isPreview: true,
    archive: id,
    manifest: { ...manifest, files: manifest.files.filter((file) => !isSealedFile(file)) },
    target,
    overrides: request,
    live,
    plannedProviders,
    archives: archives.store,
    signal,
  });
  const commit = commits.addPlannedCommit(
    { ...synthetic, files: synthetic.files.filter(({ sealed }) => !sealed) },
    null,
  );
  plannedProviders.set(target, commit);
  const overrides = { ...request, ports: synthetic.ports ?? {} };
  return { source: stack, target, overrides, manifest, snapshot: await confined.reader.read(commit), name: target };
}

/** A copy of a live stack has no archive yet, so the overrides go into the document of the version that it will copy. */
async function loadDeployed(
  { confined: { deps, reader }, snapshot: live, changed, commits }: MergedFleet,
  request: RestoreOverrides & { readonly stack: string; readonly target: string },
): Promise<readonly RequestedStack[]> {
  const { stack: name, target } = request;
  const revision = deps.store.applied(name)?.revision;
  const isChanged = changed.includes(name) && live.fleet.stacks.has(name);
  const snapshot = isChanged || revision === undefined ? live : await reader.read(revision);
  const stack = snapshot.fleet.stacks.get(name);
  const entry = snapshot.listing.entries.find(({ path }) => path === stack?.place.file);
  if (!stack || !entry) return [];
  const requested = { source: name, target, overrides: request, manifest: null, snapshot, name };
  const text = Buffer.from(await deps.source.blob(entry.oid, MAX_TEXT_BYTES)).toString();
  const document = parseDocument(entry.path, text).parsed?.value as
    | { kind?: string; vars?: object; integrate?: object }
    | undefined;
  if (document?.kind !== 'Stack') return [requested];
  const plugs = Object.entries({ ...document.integrate, ...request.integrate });
  const integrate = Object.fromEntries(plugs.filter(([plug]) => !request.skipIntegration?.includes(plug)));
  const patched = stringifyDocument({ ...document, vars: { ...document.vars, ...request.vars }, integrate });
  const files = snapshot.listing.entries.flatMap(({ path, mode, oid, isSealed }) =>
    mode === '160000' || isSealed || path === entry.path ? [] : { path, mode, oid },
  );
  const synthetic = {
    archive: '',
    stack: name,
    subject: '',
    madeAtMs: 0,
    files: [...files, createSyntheticFile(entry.path, patched)],
  };
  return [{ ...requested, snapshot: await reader.read(commits.addPlannedCommit(synthetic, null)) }];
}
