// Records the operator's choice between a service's version of a file and git's. The next deploy carries it out, so
// a file of a new revision never reaches a service ahead of that revision's checks and hooks.
import { join, relative, resolve } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { isUpToDate, recordChoice, type Side } from '../../core/state/file-record.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { isLocked } from '../../state/leases.ts';
import type { Dependencies } from '../dependencies.ts';
import { withStackAccess } from '../guards/with-stack-run.ts';
import type { EvaluatedStack, StackEvaluation } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { getTreeDir, MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';
import { type Conflict, findConflicts } from './conflicts.ts';
import { listFileRoots } from './roots.ts';
import { getSavedDir } from './tracked-files.ts';
import { listWritablePaths } from './writable-paths.ts';

export interface Resolution {
  readonly path: string;
  readonly kept: Side;
  /**
   * The path at which the service's version was saved. It is null for a folder or link, which is moved to the folder of
   * saved files only when it is replaced.
   */
  readonly copy: string | null;
}

type Selected = Omit<Conflict, 'detail'>;

const LEASE_WAIT_MS = 30_000;
const LEASE_POLL_MS = 200;

/** Without `paths` it resolves every conflict. A path may also name a service's file that has no conflict. */
export async function resolveConflicts(
  deps: Dependencies,
  evaluation: StackEvaluation,
  { side, paths, signal }: { readonly side: Side; readonly paths: readonly string[]; readonly signal: AbortSignal },
): Promise<readonly Resolution[]> {
  const subject = requireEvaluated(evaluation);
  const { files, settings, clock } = deps;
  const { name } = subject;
  // A running controller may be healing the stack right now.
  for (let waitedMs = 0; waitedMs < LEASE_WAIT_MS && isLocked(deps, name); waitedMs += LEASE_POLL_MS)
    await clock.sleep(LEASE_POLL_MS, signal);
  return withStackAccess(deps, [{ operation: 'resolve-files', stack: name }], { signal, outermost: true }, async () => {
    const resolutions: Resolution[] = [];
    for (const selected of await selectFiles(deps, subject, paths)) {
      const { directory, path } = selected;
      const copy = await files.saveCopy(directory, path, getSavedDir(settings.stateDir, name));
      await applyChoice(deps, subject, selected, side);
      resolutions.push({ path, kept: side, copy });
      publishEvent(deps, {
        stack: name,
        level: 'info',
        reason: 'FileConflictResolved',
        message: `${path}: keeping the ${side} version${copy ? `; the service's version is saved as ${copy}` : ''}`,
        revision: subject.snapshot.revision.commit,
      });
    }
    return resolutions;
  });
}

function requireEvaluated(evaluation: StackEvaluation): EvaluatedStack {
  if (evaluation.kind === 'evaluated') return evaluation;
  if (evaluation.kind === 'invalid') throw new InvalidStack(evaluation.diagnostics);
  if (evaluation.evaluated === null) throw evaluation.fault;
  return evaluation.evaluated;
}

async function selectFiles(
  deps: Dependencies,
  subject: EvaluatedStack,
  paths: readonly string[],
): Promise<readonly Selected[]> {
  const candidates: Selected[] = [...(await findConflicts(deps, subject))];
  if (paths.length === 0) return candidates;
  for (const root of listFileRoots(deps, subject.name)) {
    const { directory, files } = await root.describe(subject);
    for (const { path } of await root.listServiceFiles())
      if (files.some((file) => file.path === path)) candidates.push({ root, directory, path });
  }
  const stackFolder = relative(getTreeDir(deps.settings.stateDir, subject.name), subject.resolved.desired.projectDir);
  const selected = paths.map((given) => {
    const [found] = ['', stackFolder].flatMap((base) =>
      candidates.filter(({ directory, path }) => join(directory, path) === resolve(directory, base, given)),
    );
    if (found) return found;
    throw new Fault('NOT_FOUND', `${given} has no conflict and was not changed by a service of ${subject.name}`, {
      data: { stack: subject.name, files: [...new Set(candidates.map(({ path }) => path))] },
    });
  });
  return [...new Set(selected)];
}

async function applyChoice(deps: Dependencies, subject: EvaluatedStack, selected: Selected, side: Side): Promise<void> {
  const { root, path, renamedTo } = selected;
  const input = await root.describe(subject);
  const file = input.files.find((candidate) => candidate.path === (renamedTo ?? path))!;
  const { [path]: line, ...others } = input.before;
  if (renamedTo === undefined) {
    root.putWritten({ ...others, [path]: recordChoice(line, file, side) });
    if (side === 'git' && isUpToDate(line, file)) await resetFile(deps, subject, selected);
  } else if (side === 'git') root.putWritten(others);
  else {
    // A crash after the move leaves an ordinary conflict at the new path.
    await deps.files.move(input.directory, path, renamedTo);
    root.putWritten({ ...others, [renamedTo]: recordChoice(undefined, file, side) });
  }
}

/**
 * Writes git's version of a file at once, because no deploy is due for a file that git did not change. The services
 * that mount the file then count as drifted.
 */
async function resetFile(deps: Dependencies, subject: EvaluatedStack, { root, path }: Selected): Promise<void> {
  const { state, files, source, settings } = deps;
  const { name } = subject;
  const { directory, files: tracked, before } = await root.describe(subject);
  const edited = state.stack.editedFiles.get(name) ?? [];
  state.stack.editedFiles.put(name, [...edited, join(directory, path)]);
  const written = await files.materialize({
    directory,
    files: tracked.filter((file) => file.path === path),
    before: { [path]: before[path]! },
    writable: await listWritablePaths(subject, directory),
    saveTo: getSavedDir(settings.stateDir, name),
    read: (oid) => source.blob(oid, MAX_PROJECT_FILE_BYTES),
  });
  root.putWritten({ ...before, ...written });
}
