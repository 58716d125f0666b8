// A restored folder brings back the archived version of the files that git has in it. This file tells the deploy of a
// partial restore which version that is, so that it updates the files that no service has edited.

import { isWithin } from '../../../core/paths.ts';
import { formatUnownedLine, recordChoice } from '../../../core/state/file-record.ts';
import type { Written } from '../../../ports/files.ts';
import type { RestoreRecord } from '../../../state/records/restore.ts';
import type { PartialRestore } from '../../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { collectStackFiles } from '../plan/synthetic-stack.ts';
import type { PartsReview } from './review-parts.ts';
import { liesInside } from './stack-parts.ts';

export async function planFileRecords(
  ctx: OperationContext,
  { archive: { manifest }, next, parts, chosen }: PartsReview,
  signal: AbortSignal,
): Promise<PartialRestore['files']> {
  const isRestored = (file: string): boolean => {
    const holders = parts.filter(({ path }) => path !== null && isWithin(file, path));
    return holders.some((part) => chosen.includes(part) && !holders.some((inner) => liesInside(inner, part)));
  };
  const deployed = next.subject.stack.files.filter(({ path, isSealed }) => !isSealed && isRestored(path));
  if (deployed.length === 0) return {};
  const archives = requireArchiveTools(ctx.deps).archives.store;
  const files = await collectStackFiles({ ctx, manifest, archives, signal }, false);
  const archived = new Map(files.filter(({ sealed }) => !sealed).map((file) => [file.path, file]));
  return Object.fromEntries(
    deployed.map((file) => {
      const before = archived.get(file.path);
      // A file that a service had edited is data, so it wins over a later change in git.
      return [file.path, before ? recordChoice(formatUnownedLine(before), file, 'service') : null];
    }),
  );
}

export const selectFileRecords = ({ files }: PartialRestore, isSelected: (path: string) => boolean): Written =>
  Object.fromEntries(Object.entries(files).flatMap(([path, line]) => (line && isSelected(path) ? [[path, line]] : [])));

/** Replaces the records of the restored files that lie in the overlay. The switch replaces all other records. */
export function putOverlayRecords({ state }: Dependencies, stack: string, only: PartialRestore): void {
  const record = state.stack.overlayFiles.get(stack);
  if (!record) return;
  const others = Object.entries(record.written).filter(([path]) => !Object.hasOwn(only.files, path));
  const restored = selectFileRecords(only, (path) => Object.hasOwn(record.written, path));
  state.stack.overlayFiles.put(stack, { ...record, written: { ...Object.fromEntries(others), ...restored } });
}

export function resetOverlayRecords({ state }: Dependencies, { plan, before }: RestoreRecord): void {
  const record = state.stack.overlayFiles.get(plan.target);
  if (record && before.overlayFiles)
    state.stack.overlayFiles.put(plan.target, { ...record, written: before.overlayFiles });
}
