// A rehearsal updates a temporary copy of the live stack. This file builds the synthetic commit, which exists only in
// Windlass's state, that declares a revision of the live stack under the name of that copy.

import { Fault } from '../../core/fault.ts';
import type { Variant } from '../../core/render/variant.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { SyntheticCommit, SyntheticFile } from '../../state/records/synthetic-commit.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { protectSealed, readHostFiles } from '../archive/sealed-files.ts';
import { computeBlobOid, putSyntheticCommit } from '../archive/synthetic-commit.ts';
import { describeDeclaration } from '../backup/build-manifest.ts';
import { listAppFiles, listProjectFiles } from '../backup/store-project.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { encloseWith, type Member, toCopyName } from '../restore/drill/copies.ts';
import { buildSyntheticStack } from '../restore/plan/synthetic-stack.ts';

export type Revision = Pick<HookSubject, 'stack' | 'snapshot' | 'resolved'>;

export interface CopyContexts {
  /** Reads the revision's files and the live stack's host files. */
  readonly live: Dependencies;
  readonly isolated: OperationContext;
  /** The content of the host files by blob ID, which the source of `isolated` serves. */
  readonly hostBlobs: Map<string, Uint8Array>;
}

/** Stores the commit and returns its ID. The copy gets the host files as they are now, like the real update. */
export async function putCopyCommit(
  { live, isolated, hostBlobs }: CopyContexts,
  { archive, manifest }: Member,
  revision: Revision,
  signal: AbortSignal,
  leftOut?: readonly string[],
): Promise<string> {
  const { state, store, clock } = isolated.deps;
  const { stack, snapshot } = revision;
  const target = toCopyName(isolated, stack.name);
  const restored = state.archive.syntheticCommits.get(store.applied(target)?.revision ?? '');
  if (!restored?.rehearsal) throw new Error(`the copy ${target} is not deployed`);
  if (stack.runtime !== manifest.runtime)
    throw new Fault('REHEARSAL_INCONCLUSIVE', `the archive is of a ${manifest.runtime} stack, and the update is not`);
  const hostFiles = (await readHostFiles(live, revision, signal)).map(
    ({ path, mode, bytes, isMounted }): SyntheticFile => {
      hostBlobs.set(computeBlobOid(bytes), bytes);
      return {
        path,
        mode: mode as SyntheticFile['mode'],
        oid: computeBlobOid(bytes),
        sealed: { salt: clock.id() },
        ...(isMounted && { isMounted }),
      };
    },
  );
  const app = stack.layout.kind === 'app' ? stack.layout.app : null;
  const { synthetic } = await buildSyntheticStack({
    ctx: isolated,
    archive,
    manifest: {
      ...manifest,
      ...(await describeDeclaration(live, revision, hostFiles.length > 0)),
      app: app && { name: app.name, version: app.version, catalog: { origin: app.origin, directory: '' }, source: [] },
    },
    files: [...(app ? listAppFiles(snapshot, app) : listProjectFiles(revision)), ...hostFiles],
    target,
    overrides: {
      ...encloseWith(isolated, stack.integrate),
      // The variables keep their `@secret` expressions, and the rehearsal's vault knows the live values.
      secrets: 'mint',
      rehearsal: { memoryBytes: restored.rehearsal.memoryBytes, ...listBuilds(revision.resolved.desired) },
    },
    live: snapshot,
    plannedProviders: new Map(),
    archives: requireArchiveTools(live).archives.store,
    signal,
  });
  const { private: _planned, ...declared } = synthetic;
  const commit: SyntheticCommit = {
    ...declared,
    subject: `rehearsal of ${snapshot.revision.commit.slice(0, 12)}`,
    ...(restored.imitation && { imitation: { ...restored.imitation, ...(leftOut && { leftOut }) } }),
    ...(restored.private && { private: restored.private }),
    ...(restored.constraints && { constraints: restored.constraints }),
  };
  await protectSealed(isolated.deps, commit);
  return putSyntheticCommit(state, commit);
}

function listBuilds({ services }: Desired): Pick<NonNullable<Variant['rehearsal']>, 'builds'> {
  const builds = services.flatMap(({ name, image, build }) =>
    build ? [[name, { image, bases: build.bases ?? [] }]] : [],
  );
  return builds.length > 0 ? { builds: Object.fromEntries(builds) } : {};
}
