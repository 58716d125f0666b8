// Handles an `extends` whose target a preview cannot know: a private variable chooses it, or its file is on the host.
// Both revisions are resolved without it, and what a service inherits is taken from the real state. That holds only
// while nothing but image versions change.
import { isNode, parseAllDocuments, visit } from 'yaml';
import { asMap } from '../../core/json.ts';
import { listChangedFiles } from '../../core/plan/changed-files.ts';
import { type FileVersion, isImageBump } from '../../core/preview/image-bump.ts';
import type { Placeholders } from '../../core/preview/placeholders.ts';
import { interpolate } from '../../core/render/interpolation.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { MAX_TEXT_BYTES } from '../../core/spec/yaml.ts';
import type { StagedInputs } from '../resolve/inputs/stage-inputs.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import type { PlaceholderScope } from './placeholder-ports.ts';

export interface HiddenExtends {
  readonly service: string;
  /** The value of `extends`, as JSON. */
  readonly written: string;
  readonly inheritsImage: boolean;
}

export function findHiddenExtends(
  { services }: StagedInputs,
  placeholders: Placeholders,
  hasUnreadFiles: boolean,
): readonly HiddenExtends[] {
  const isPrivate = (value = ''): boolean => placeholders.occursIn(value) || placeholders.isTyped(value);
  return [...services].flatMap(([name, parts]) =>
    parts.flatMap(({ fields, lookup, hasParent }, index) => {
      if (!fields.extends) return [];
      const { file = '', service = fields.extends } = asMap(fields.extends);
      let usesPrivateValue = false;
      interpolate(String(service), (variable) => {
        usesPrivateValue ||= isPrivate(lookup(variable));
        return lookup(variable);
      });
      // A file name with a variable is always hidden, because Compose can be kept from reading other files only if it
      // gets plain paths.
      if (!String(file).includes('$') && (hasParent || !(usesPrivateValue || (file && hasUnreadFiles)))) return [];
      const inheritsImage = parts.slice(hasParent ? index : 0).every((part) => !part.fields.image);
      return { service: name, written: JSON.stringify(fields.extends), inheritsImage };
    }),
  );
}

/** Renames each hidden `extends` in a Compose file to `x-extends`, which Compose ignores. */
export function removeHiddenExtends(bytes: Uint8Array, hidden: readonly HiddenExtends[]): Uint8Array {
  if (hidden.length === 0 || !Buffer.from(bytes).includes('extends')) return bytes;
  let text = Buffer.from(bytes).toString();
  const edits: (readonly [start: number, end: number, replacement: string])[] = [];
  for (const document of parseAllDocuments(text, { merge: true }))
    visit(document, {
      Map(_, map) {
        const { key, value } = map.items.find((pair) => String(pair.key) === 'extends') ?? {};
        if (document.errors.length > 0 || !isNode(key) || !key.range || !isNode(value)) return;
        const written = JSON.stringify(value.toJS(document));
        const uses = hidden.filter((use) => use.written === written);
        if (uses.length === 0) return;
        const [start, end] = key.range;
        const separator = map.flow ? ', ' : `\n${' '.repeat(start - text.lastIndexOf('\n', start) - 1)}`;
        const needsImage = uses.some(({ inheritsImage }) => inheritsImage) && !asMap(map.toJS(document)).image;
        edits.push([start, end, `${needsImage ? `image: inherited${separator}` : ''}x-extends`]);
      },
    });
  for (const [start, end, replacement] of edits.sort(([a], [b]) => b - a))
    text = text.slice(0, start) + replacement + text.slice(end);
  return Buffer.from(text);
}

interface StackVersion {
  readonly stack: LoadedStack;
  readonly snapshot: FleetSnapshot;
}

export async function changesOnlyImages(
  { source, realFleet }: PlaceholderScope,
  before: StackVersion,
  after: StackVersion,
): Promise<boolean> {
  const describe = ({ stack }: StackVersion): string =>
    JSON.stringify([stack.layout, stack.vars, stack.ports, stack.replicas, stack.runtime, stack.integrate]);
  if (describe(before) !== describe(after)) return false;
  // Include the files of the real stack, because a stack that was loaded with placeholder values may not list them all.
  const stacks = [before.stack, after.stack, realFleet.stacks.get(after.stack.name) ?? []].flat();
  const used = new Set(stacks.flatMap(({ files }) => files.map(({ path }) => path)));
  const { layout, place } = after.stack;
  // Leave out the file of the Stack document, whose settings for Compose were compared above.
  if (layout.kind === 'compose' && !layout.files.includes(place.file)) used.delete(place.file);
  const read = async ({ snapshot }: StackVersion, path: string): Promise<FileVersion | null> => {
    const entry = snapshot.listing.entries.find((other) => other.path === path);
    if (!entry?.mode.startsWith('100')) return null;
    return { mode: entry.mode, text: Buffer.from(await source.blob(entry.oid, MAX_TEXT_BYTES)).toString('latin1') };
  };
  for (const path of listChangedFiles(before.snapshot.listing.entries, after.snapshot.listing.entries))
    if (used.has(path) && !isImageBump([{ path, before: await read(before, path), after: await read(after, path) }]))
      return false;
  return true;
}
