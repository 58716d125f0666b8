// Builds request documents from arguments and flags. `readRequest` validates them afterwards.

import { parseJson } from '../../../core/json.ts';
import { formatStackId, getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Flags, listFlag, textFlag } from '../../command.ts';

export type RequestDocument = Readonly<Record<string, unknown>>;

const buildHeader = (kind: string): RequestDocument => ({ apiVersion: 'windlass/v1', kind });

const omitUndefined = (content: RequestDocument): RequestDocument =>
  Object.fromEntries(Object.entries(content).filter(([, value]) => value !== undefined));

function requireFlag(flags: Flags, name: string, example: string): string {
  const text = textFlag(flags, name);
  if (text === undefined) throw new UsageError(`--${name} is missing\n  example  --${name} ${example}`);
  return text;
}

const splitCommas = (text: string): readonly string[] =>
  text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');

/** Splits comma-separated lists into their distinct names. */
export const splitNames = (lists: readonly string[]): readonly string[] => [...new Set(lists.flatMap(splitCommas))];

/** An empty value, as from an unset shell variable, must not turn a partial restore into a whole one. */
function readOnly(flags: Flags): readonly string[] | undefined {
  if (flags['only'] === undefined) return undefined;
  const names = splitNames(listFlag(flags, 'only'));
  if (names.length === 0) throw new UsageError('--only names nothing\n  example  --only db,./uploads');
  return names;
}

function readPairs(flags: Flags, name: string): readonly (readonly [string, string])[] {
  return listFlag(flags, name).map((text) => {
    const [, key = '', value = ''] = /^([^=]+)=([\s\S]*)$/.exec(text) ?? [];
    if (key === '') throw new UsageError(`--${name} takes NAME=VALUE, not ${text}`);
    return [key, value];
  });
}

function readMap<T>(flags: Flags, name: string, read: (text: string) => T): Readonly<Record<string, T>> | undefined {
  const pairs = readPairs(flags, name);
  if (pairs.length === 0) return undefined;
  const map = new Map<string, T>();
  for (const [key, value] of pairs) {
    if (map.has(key)) throw new UsageError(`--${name} ${key} is given twice`);
    map.set(key, read(value));
  }
  return Object.fromEntries(map);
}

/** Parses the value as JSON if possible. `null`, and numbers such as `1.10` that would change, stay strings. */
function parseVarValue(text: string): unknown {
  const value = parseJson(text) ?? text;
  return typeof value === 'number' && String(value) !== text ? text : value;
}

function readLists(flags: Flags, name: string): Readonly<Record<string, readonly string[]>> | undefined {
  const lists = new Map<string, string[]>();
  for (const [key, value] of readPairs(flags, name)) lists.getOrInsert(key, []).push(value);
  return lists.size === 0 ? undefined : Object.fromEntries(lists);
}

function parseOrigin(text: string): RequestDocument {
  const [, stack, archive] = /^([^:]+):(.+)$/.exec(text) ?? [];
  if (stack === undefined) throw new UsageError(`--from takes STACK=ORIGINAL:ID, not ${text}`);
  return { stack: formatStackId(getProjectName(stack), getNodeName(stack)), archive };
}

/** Groups the values of `--flag STACK.KEY=VALUE` by stack. It splits at the first dot, which no stack name contains. */
function groupByStack<T>(
  values: Readonly<Record<string, T>> | undefined,
  flag: string,
  form: string,
): Readonly<Record<string, Readonly<Record<string, T>>>> | undefined {
  const stacks: Record<string, Record<string, T>> = {};
  for (const [name, value] of Object.entries(values ?? {})) {
    const [, stack, key] = /^([^.]+)\.(.+)$/.exec(name) ?? [];
    if (stack === undefined || key === undefined)
      throw new UsageError(`--${flag} takes ${form} here, not ${name}=${[value].flat()[0]}`);
    stacks[stack] = { ...stacks[stack], [key]: value };
  }
  return values && stacks;
}

const readList = (flags: Flags, name: string): readonly string[] | undefined => {
  const values = listFlag(flags, name);
  return values.length === 0 ? undefined : values;
};

const readOverrides = (flags: Flags): RequestDocument => ({
  vars: readMap(flags, 'var', parseVarValue),
  ports: readLists(flags, 'port'),
  integrate: readMap(flags, 'integrate', (text) => text),
  skipIntegration: readList(flags, 'skip-integration'),
  images: textFlag(flags, 'images'),
});

/** The default is written into the file, because a request without the key was signed for a copy without isolation. */
function readIsolated(flags: Flags, mayCopy: boolean): boolean | undefined {
  if (flags['no-isolation']) return false;
  return mayCopy ? true : undefined;
}

const readRestoreOptions = (flags: Flags): readonly (readonly [string, unknown])[] => [
  ['replay', textFlag(flags, 'replay')],
  ['safety', textFlag(flags, 'safety')],
  ['then', textFlag(flags, 'then')],
];

export function buildPurgeDocument([stack]: readonly string[], flags: Flags): RequestDocument {
  const volumes = requireFlag(flags, 'volumes', 'pgdata,uploads');
  return omitUndefined({ ...buildHeader('Purge'), stack, volumes: volumes === 'all' ? 'all' : splitCommas(volumes) });
}

export function buildRestoreDocument([stack = '']: readonly string[], flags: Flags): RequestDocument {
  const renames = getProjectName(textFlag(flags, 'target') ?? stack) !== getProjectName(stack);
  return omitUndefined({
    ...buildHeader('Restore'),
    stack,
    target: textFlag(flags, 'target'),
    node: textFlag(flags, 'node'),
    archive: textFlag(flags, 'archive'),
    only: readOnly(flags),
    hooks: textFlag(flags, 'hooks') ?? (flags['only'] === undefined ? undefined : 'auto'),
    keepSecrets: readList(flags, 'keep-secret'),
    archivedSecrets: readList(flags, 'archived-secret'),
    ...readOverrides(flags),
    isolated: readIsolated(flags, renames),
    ...Object.fromEntries(readRestoreOptions(flags)),
  });
}

export function buildRecoverDocument(_: readonly string[], flags: Flags): RequestDocument {
  const hold = textFlag(flags, 'hold');
  return omitUndefined({
    ...buildHeader('Recover'),
    stacks: splitCommas(requireFlag(flags, 'stacks', 'pg,sso')),
    node: textFlag(flags, 'node'),
    archive: textFlag(flags, 'archive'),
    from: readMap(flags, 'from', parseOrigin),
    hold: hold && splitCommas(hold),
    archivedSecrets: readLists(flags, 'archived-secret'),
    rename: readMap(flags, 'rename', (text) => text),
    ports: groupByStack(readLists(flags, 'port'), 'port', 'STACK.SERVICE=PORT'),
    integrate: groupByStack(readMap(flags, 'integrate', String), 'integrate', 'STACK.PLUG=PROVIDER'),
    hooks: textFlag(flags, 'hooks'),
    skipIntegration: readList(flags, 'skip-integration'),
    images: textFlag(flags, 'images'),
    isolated: readIsolated(flags, flags['rename'] !== undefined),
    ...Object.fromEntries(readRestoreOptions(flags)),
  });
}

export function buildCloneDocument([stack = '']: readonly string[], flags: Flags): RequestDocument {
  const keepsName = flags['node'] !== undefined && flags['target'] === undefined;
  return omitUndefined({
    ...buildHeader('Clone'),
    stack,
    target: keepsName ? getProjectName(stack) : requireFlag(flags, 'target', 'shop-test'),
    archive: textFlag(flags, 'archive'),
    node: textFlag(flags, 'node'),
    secrets: textFlag(flags, 'secrets'),
    ...readOverrides(flags),
    isolated: readIsolated(flags, true),
    replay: textFlag(flags, 'replay'),
  });
}

export function buildMoveDocument([stack]: readonly string[], flags: Flags): RequestDocument {
  const leave = listFlag(flags, 'leave');
  return omitUndefined({
    ...buildHeader('Move'),
    stack,
    target: textFlag(flags, 'target'),
    node: textFlag(flags, 'node'),
    archive: textFlag(flags, 'archive'),
    leave: leave.length === 0 ? undefined : leave,
    ...readOverrides(flags),
  });
}

export function buildUpgradeDocument([stack]: readonly string[], flags: Flags): RequestDocument {
  const mounts = listFlag(flags, 'mount');
  return omitUndefined({
    ...buildHeader('Upgrade'),
    stack,
    service: textFlag(flags, 'service'),
    image: textFlag(flags, 'image'),
    mounts: mounts.length === 0 ? undefined : mounts,
    safety: textFlag(flags, 'safety'),
  });
}
