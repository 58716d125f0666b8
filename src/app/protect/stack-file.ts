// Finds the file in the checkout that holds a stack's settings, or that is to hold them.
import { Fault } from '../../core/fault.ts';
import type { Checkout } from '../../core/init/checkout.ts';
import { getAt } from '../../core/json.ts';
import type { BackupConfig } from '../../core/spec/kinds/backup.ts';
import type { DocumentByKind } from '../../core/spec/kinds/registry.ts';
import type { Stack } from '../../core/spec/kinds/stack.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { dirname, join } from '../../core/spec/repository-path.ts';
import { checkText } from '../../core/spec/validate/check-document.ts';
import { parseDocument } from '../../core/spec/yaml.ts';

export const EMPTY_STACK = 'apiVersion: windlass/v1\nkind: Stack\n';

export interface StackFile {
  readonly path: string;
  /** Null if the file does not exist yet. */
  readonly text: string | null;
  readonly document: Stack;
}

export function locateStackFile(
  checkout: Checkout,
  { place, layout, folder = dirname(place.file) }: LoadedStack,
): string {
  if (layout.kind === 'app' || place.file !== layout.files[0]) return place.file;
  const uncommitted = join(folder, 'stack.yml');
  return readKey(checkout, uncommitted, ['kind']) === 'Stack' ? uncommitted : join(folder, 'stack.yaml');
}

/** Reads the working tree, so that edits which are not committed yet count. */
export function readStackFile(checkout: Checkout, stack: LoadedStack): StackFile {
  const path = locateStackFile(checkout, stack);
  if (!checkout.exists(stack.place.file))
    throw new Fault('NOT_FOUND', `this checkout has no ${stack.place.file}; pull the deployed branch`);
  const text = readEditableText(checkout, path);
  return { path, text, document: requireValid('Stack', path, text ?? EMPTY_STACK) };
}

/** Returns null if the file does not exist yet. */
export function readEditableText(checkout: Checkout, path: string): string | null {
  const text = checkout.exists(path) ? checkout.read(path) : null;
  if (text !== null && typeof text !== 'string')
    throw new Fault('EDIT_REFUSED', `cannot read ${path} (${text.refused}); make it a readable file of at most 1 MiB`);
  if (checkout.links.includes(path)) throw new Fault('EDIT_REFUSED', `cannot edit ${path}: it is a symbolic link`);
  return text;
}

export function requireValid<Kind extends 'Stack' | 'Fleet' | 'Controller'>(
  kind: Kind,
  path: string,
  text: string,
): DocumentByKind[Kind] {
  const { value, diagnostics } = checkText(kind, path, text);
  if (value) return value;
  const { place, summary } = diagnostics.find(({ severity }) => severity === 'error') ?? {};
  throw new Fault('EDIT_REFUSED', `cannot edit ${path}: line ${place?.line ?? 1}: ${summary}`);
}

export const readFleetDefault = (checkout: Checkout, key: string): unknown =>
  readKey(checkout, 'fleet.yaml', ['defaults', key]) ?? readKey(checkout, 'fleet.yml', ['defaults', key]);

/** Returns null if fleet.yaml is missing or invalid. It then gives no stack any defaults. */
export function readFleet(checkout: Checkout, proposedText?: string): DocumentByKind['Fleet'] | null {
  const path = checkout.exists('fleet.yaml') ? 'fleet.yaml' : 'fleet.yml';
  const text = proposedText ?? checkout.read(path);
  return typeof text === 'string' ? checkText('Fleet', path, text).value : null;
}

export const readBackupDefaults = (checkout: Checkout): BackupConfig | undefined =>
  readFleet(checkout)?.defaults?.backup;

function readKey(checkout: Checkout, path: string, keys: readonly string[]): unknown {
  const text = checkout.read(path);
  return typeof text === 'string' ? getAt(parseDocument(path, text).parsed?.value, keys) : undefined;
}
