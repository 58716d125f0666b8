// Declares the deployed version of a stack as a synthetic commit. The first boot of a partial restore runs that commit,
// so that a database is rebuilt with today's image, settings and passwords.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { sha256 } from '../../../engine/digest.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import type { SyntheticCommit, SyntheticFile } from '../../../state/records/synthetic-commit.ts';
import { ArchiveSource } from '../../archive/archive-source.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { readHostFiles } from '../../archive/sealed-files.ts';
import { computeBlobOid } from '../../archive/synthetic-commit.ts';
import { describeDeclaration } from '../../backup/build-manifest.ts';
import { listAppFiles, listProjectFiles } from '../../backup/store-project.ts';
import { OperationContext } from '../../context.ts';
import { type HookSubject, loadDeployedSubject } from '../../hooks/load-revision.ts';
import { buildSyntheticStack } from '../plan/synthetic-stack.ts';
import { openRestoreContext } from '../swarm/restore-context.ts';

export async function buildDeployedCommit(
  ctx: OperationContext,
  subject: HookSubject,
  { id, manifest }: { readonly id: string; readonly manifest: Manifest },
  signal: AbortSignal,
): Promise<SyntheticCommit> {
  const { deps } = ctx;
  const { stack, snapshot } = subject;
  // The salt keeps the plan's digest from confirming a guess at a secret file, and must be the same in every planning.
  const salt = sha256(`host files ${deps.state.controller.salt.get()}`);
  const hostFiles = (await readHostFiles(deps, subject, signal)).map(
    ({ path, mode, bytes, isMounted }): SyntheticFile => ({
      path,
      mode: mode as SyntheticFile['mode'],
      oid: computeBlobOid(bytes),
      sealed: { salt },
      ...(isMounted && { isMounted }),
    }),
  );
  const app = stack.layout.kind === 'app' ? stack.layout.app : null;
  const { private: privateData, isolation } = deps.state.archive.syntheticCommits.get(snapshot.revision.commit) ?? {};
  const { synthetic } = await buildSyntheticStack({
    ctx,
    archive: id,
    manifest: {
      ...manifest,
      ...(await describeDeclaration(deps, subject, hostFiles.length > 0)),
      app: app && { name: app.name, version: app.version, catalog: { origin: app.origin, directory: '' }, source: [] },
      privateVolumes: [...(privateData?.volumes ?? [])],
      privatePaths: [...(privateData?.paths ?? [])],
    },
    files: [...(app ? listAppFiles(snapshot, app) : listProjectFiles(subject)), ...hostFiles],
    target: stack.name,
    overrides: {},
    live: snapshot,
    plannedProviders: new Map(),
    archives: requireArchiveTools(deps).archives.store,
    signal,
  });
  return { ...synthetic, ...(isolation && { isolation }) };
}

/**
 * Returns a context that can read every file of the plan's synthetic commit. In a partial restore, the env and secret
 * files of that commit are neither in git nor in the archive, but only on the host.
 */
export async function openCommitContext(
  ctx: OperationContext,
  plan: RestorePlan,
  signal: AbortSignal,
): Promise<OperationContext> {
  const { deps } = ctx.unrouted;
  const applied = deps.store.applied(plan.target);
  if (!plan.only || !applied || plan.made.files.every(({ sealed }) => !sealed)) return ctx;
  const hostFiles = await readHostFiles(deps, await loadDeployedSubject(ctx, applied, signal), signal);
  const blobs = new Map(hostFiles.map(({ bytes }) => [computeBlobOid(bytes), bytes]));
  const { store } = requireArchiveTools(deps).archives;
  const source = new ArchiveSource(
    deps,
    store,
    async (oid, maxBytes) => blobs.get(oid) ?? deps.source.blob(oid, maxBytes),
  );
  return openRestoreContext(new OperationContext({ ...deps, source }), plan);
}
