// Finds the file position of a hook or job field for an error. It parses the file again, as stacks keep no positions.
import { ignoreFault } from '../../core/fault.ts';
import { findDeclaredPath } from '../../core/hook/plan-actions.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import { listDeclaredActions } from '../../core/render/hooks.ts';
import type { Diagnostic, Place } from '../../core/spec/diagnostic.ts';
import type { HookPhase } from '../../core/spec/kinds/hooks.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { join } from '../../core/spec/repository-path.ts';
import { type Path, parseDocument } from '../../core/spec/yaml.ts';
import type { Dependencies } from '../dependencies.ts';
import { type FleetSnapshot, MAX_SPEC_BYTES } from '../source/fleet-reader.ts';

export type HookField = { readonly path: Path; readonly of: 'key' | 'value' } & (
  | { readonly in: 'action'; readonly phase: HookPhase; readonly id: string }
  | { readonly in: 'job'; readonly job: string }
);

/** A diagnostic whose file position has not been looked up yet. */
export type UnlocatedDiagnostic = Omit<Diagnostic, 'place' | 'stack'> & { readonly location: HookField };

/** Returns null if the document cannot be read. The caller then reports the error without an exact position. */
export async function locateHookField(
  deps: Pick<Dependencies, 'source' | 'settings'>,
  stack: LoadedStack,
  snapshot: FleetSnapshot,
  field: HookField,
): Promise<Place | null> {
  const { file, path } = findDocument(stack, field);
  const text = await readDocument(deps, stack, snapshot, file);
  return (text === null ? null : parseDocument(file, text).parsed?.place(path, field.of)) ?? null;
}

function findDocument(stack: LoadedStack, field: HookField): { readonly file: string; readonly path: Path } {
  const { layout, place } = stack;
  const directory = layout.kind === 'app' ? layout.app.directory : layout.directory;
  if (field.in === 'job') return { file: join(directory, `${field.job}.job.yaml`), path: field.path };
  const { phase } = field;
  const [index = 0, ...nestedPath] = findDeclaredPath(listDeclaredActions(stack, phase).listed, field.id);
  // The app's actions precede the stack's in the merged list.
  const spec = layout.kind === 'app' ? (layout.app.spec as { hooks?: Partial<Record<HookPhase, unknown[]>> }) : {};
  const appActionCount = spec.hooks?.[phase]?.length ?? 0;
  const path = ['hooks', phase, index < appActionCount ? index : index - appActionCount, ...nestedPath, ...field.path];
  return { file: index < appActionCount ? join(directory, 'app.yaml') : place.file, path };
}

async function readDocument(
  { source, settings }: Pick<Dependencies, 'source' | 'settings'>,
  { layout }: LoadedStack,
  { listing }: FleetSnapshot,
  file: string,
): Promise<string | null> {
  if (layout.kind === 'app' && layout.app.origin === 'bundled' && isStrictlyWithin(file, layout.app.directory))
    return settings.bundled[`${layout.app.name}${file.slice(layout.app.directory.length)}`] ?? null;
  const entry = listing.entries.find((candidate) => candidate.path === file);
  if (!entry) return null;
  const bytes = await source.blob(entry.oid, MAX_SPEC_BYTES).catch(ignoreFault);
  return bytes && Buffer.from(bytes).toString('utf8');
}
