// Step: the stack's project folder holds the files of the revision.

import { join } from 'node:path';
import { parseLine, recordIntent } from '../../core/state/file-record.ts';
import type { Step } from '../../engine/step.ts';
import type { Store } from '../../ports/store.ts';
import { filesInPlace, generationOf } from '../archive/generations.ts';
import { type DeployRun, type DeployTarget, judgedOf } from '../deploy-run.ts';
import { findConflictFault } from '../mounted-files/conflicts.ts';
import { areWritableFilesRecorded, recordWritableFiles } from '../mounted-files/ownership.ts';
import { areWritten, describeFiles, savedDirOf } from '../mounted-files/tracked-files.ts';
import { listWritablePaths } from '../mounted-files/writable-paths.ts';
import { openOverlayRoot } from '../overlay/tracked-files.ts';
import { FILE_BYTES, treeDirOf } from '../resolve.ts';
import { isPlaintextCurrent, writePlaintext } from '../sops/plaintext.ts';
import { editedKey, type Judged } from '../survey.ts';

export function materialize(run: DeployRun): Step<DeployTarget> {
  const { files, store } = run.house;
  return {
    name: 'materialize',
    title: 'write the files of the revision',
    touches: 'runtime',
    deadlineMs: 10 * 60_000,
    applicable: () => true,
    async check(ctx, { payload }) {
      const judged = await judgedOf(run, ctx, payload.stack);
      const edited = judged.diff.changes.some((change) => change.cause === 'file-edited');
      // After an execute the folder was just written: what is edited again meanwhile is the next pass's.
      const there = await files.exists(judged.resolved.desired.projectDir);
      const isRecorded = areWritten(store, judged.stack) && areWritableFilesRecorded(run.house, judged);
      const isOverlayWritten = openOverlayRoot(run.house, judged.name)?.isWritten(judged) ?? true;
      const isDecrypted = await isPlaintextCurrent(run.house, judged.resolved.desired);
      return { satisfied: isRecorded && isDecrypted && isOverlayWritten && there && (ctx.fresh || !edited) };
    },
    async execute(ctx, { payload }) {
      const judged = await judgedOf(run, ctx, payload.stack);
      // The service may have written since the plan was made.
      const conflict = await findConflictFault(run.house, judged);
      if (conflict) throw conflict;
      await noteFound(run, judged);
      await writeFiles(run, judged, ctx.signal);
    },
  };
}

const foundKey = (stack: string): string => `found/${stack}`;

/** Which files of the revision lie there already, though it is not known that we wrote them: the record of what is written cannot tell later, and
 * were the service's the very same, they would be taken from it when the deploy fails and others are put back. */
async function noteFound(
  { house: { files, store, settings } }: Pick<DeployRun, 'house'>,
  judged: Judged,
): Promise<void> {
  const { name, stack } = judged;
  // Nothing is put back then.
  if (!store.applied(name)) return store.deleteValue(foundKey(name));
  const directory = treeDirOf(settings.stateDir, name);
  const written = store.written(name);
  const before = foundIn(store, name);
  const found: string[] = [];
  for (const { path } of filesInPlace(stack.files, generationOf(store, name))) {
    const isNew = parseLine(written[path] ?? '').facts === '';
    // What cannot be looked at may be there. What an earlier try found is on record as written since.
    if (isNew ? await files.exists(join(directory, path)).catch(() => true) : before.has(path)) found.push(path);
  }
  if (found.length > 0 || before.size > 0) store.putValue(foundKey(name), found);
}

const foundIn = (store: Store, stack: string): ReadonlySet<string> =>
  new Set((store.value(foundKey(stack)) as readonly string[] | undefined) ?? []);

/** The files of what is deployed, in place of those of a revision that failed; what was there before that one stays. Answers why some could not
 * be written, each by itself: what the service wrote meanwhile keeps none of the others. */
export async function writeFilesBack(
  run: Pick<DeployRun, 'house' | 'bench'>,
  judged: Judged,
): Promise<readonly string[]> {
  const { store } = run.house;
  const { name, stack } = judged;
  const wanted = new Set(filesInPlace(stack.files, generationOf(store, name)).map(({ path }) => path));
  const found = foundIn(store, name);
  const written = Object.entries(store.written(name)).filter(([path]) => wanted.has(path) || !found.has(path));
  store.putWritten(name, Object.fromEntries(written));
  const left: string[] = [];
  await writeFiles(run, judged, undefined, (_path, why) => left.push(why));
  store.deleteValue(foundKey(name));
  return left;
}

async function writeFiles(
  { house, bench }: Pick<DeployRun, 'house' | 'bench'>,
  judged: Judged,
  signal?: AbortSignal,
  left?: (path: string, why: string) => void,
): Promise<void> {
  const { files, store, settings, source } = house;
  const { name } = judged;
  // On record before the files are mended: the containers that saw the edit are still to be made anew, also after a crash.
  const edits = await bench.surveyor.edited(judged);
  if (edits.length > 0) store.putValue(editedKey(name), edits);
  const input = await describeFiles(house, judged);
  const writable = await listWritablePaths(judged, input.directory, signal);
  store.putWritten(name, recordIntent(input.before, input.files));
  const written = await files.materialize({
    ...input,
    writable,
    saveTo: savedDirOf(settings.stateDir, name),
    read: (oid) => source.blob(oid, FILE_BYTES),
    cut: (placed) => store.putWritten(name, placed),
    ...(left ? { left } : {}),
    ...(signal ? { signal } : {}),
  });
  store.putWritten(name, written);
  await recordWritableFiles(house, judged);
  await writePlaintext(house, judged.resolved.desired);
  await openOverlayRoot(house, name)?.write(judged, signal, left);
  await files.ensureFolder(judged.resolved.desired.projectDir);
}
