// Parses and validates a request file, and derives its ID and digest.

import { type Diagnostic, hasErrors, sortDiagnostics } from '../../spec/diagnostic.ts';
import {
  formatInstant,
  getRecoverTarget,
  getRequestTarget,
  isInPlaceRequest,
  parseTimestamp,
  REQUEST_KINDS,
  type Request,
  type RequestKind,
  WHOLE_RESTORE_KEYS,
} from '../../spec/kinds/request.ts';
import { didYouMean, formatNameList } from '../../spec/suggest.ts';
import { checkText } from '../../spec/validate/check-document.ts';
import { MAX_TEXT_BYTES, type Path, parseDocument } from '../../spec/yaml.ts';
import { formatStackId, getNodeName, getProjectName } from '../../state/stack-id.ts';
import { decodeUtf8, hashFileBytes } from '../policy/policy-file.ts';

export interface RequestFile {
  readonly id: string;
  /** The hex SHA-256 of the file. Statements use it as their subject. */
  readonly sha256: string;
  readonly request: Request;
  readonly expiresMs: number;
  readonly notBeforeMs: number | null;
}

export interface RequestParseResult {
  /** Null when there are errors. */
  readonly file: RequestFile | null;
  readonly diagnostics: readonly Diagnostic[];
}

export const requestPath = (id: string): string => `requests/${id}.yaml`;

/** Returns the ID in a request file's path, or null for any other path. */
export const parseRequestPath = (path: string): string | null =>
  /^requests\/([a-z0-9][a-z0-9_-]{0,62})\.yaml$/.exec(path)?.[1] ?? null;

/**
 * Detects a file that looks like a request but is ignored because of its subdirectory, extension or name. The name may
 * contain a line break.
 */
export const isMisnamedRequest = (path: string): boolean =>
  /^requests\/.+\.(?:ya?ml|json)$/is.test(path) && parseRequestPath(path) === null;

/** Never throws: errors are returned as diagnostics with file, line and column. */
export function readRequest(path: string, bytes: Uint8Array): RequestParseResult {
  const invalid = (
    summary: string,
    place: Diagnostic['place'],
    overrides: Partial<Diagnostic> = {},
  ): RequestParseResult => ({
    file: null,
    diagnostics: [{ severity: 'error', code: 'REQUEST_INVALID', summary, ...overrides, ...(place ? { place } : {}) }],
  });
  const filePlace = { file: path, line: 0, column: 0 };
  const id = parseRequestPath(path);
  if (id === null)
    return invalid(`${path} is not a valid request path`, filePlace, { detail: 'expected requests/ID.yaml' });
  if (bytes.length > MAX_TEXT_BYTES) return invalid(`${path} is larger than 1 MiB`, filePlace);
  const text = decodeUtf8(bytes);
  if (text === null) return invalid(`${path} is not UTF-8`, filePlace);

  const { parsed, diagnostics } = parseDocument(path, text);
  if (parsed === null) return { file: null, diagnostics };
  const declaredKind = readKind(parsed.value);
  const kind = REQUEST_KINDS.find((candidate) => candidate === declaredKind);
  if (kind === undefined)
    return invalid(
      declaredKind === undefined ? '`kind` is missing' : `unknown request kind \`${declaredKind}\``,
      parsed.place(['kind']),
      {
        detail: `expected one of ${formatNameList(REQUEST_KINDS)}`,
        ...(declaredKind === undefined ? {} : didYouMean(declaredKind, REQUEST_KINDS)),
      },
    );
  const checked = checkText<RequestKind>(kind, path, text);
  const errors: Diagnostic[] = [];
  const addError: AddError = (fieldPath, summary, detail) =>
    errors.push({ severity: 'error', code: 'REQUEST_INVALID', summary, detail, place: checked.place(fieldPath) });
  if (checked.value === null) return { file: null, diagnostics: checked.diagnostics };
  checkNodes(checked.value, addError);
  const request = normalizeStackIds(checked.value);
  const expiresMs = parseTimestamp(request.expires);
  const notBeforeMs = request.notBefore === undefined ? null : parseTimestamp(request.notBefore);
  if (expiresMs === null) addError(['expires'], '`expires` is not a valid date', `found ${request.expires}`);
  if (request.notBefore !== undefined && notBeforeMs === null)
    addError(['notBefore'], '`notBefore` is not a valid date', `found ${request.notBefore}`);
  if (expiresMs !== null && notBeforeMs !== null && notBeforeMs >= expiresMs)
    addError(['notBefore'], 'the request expires before it may run', 'expected `notBefore` before `expires`');
  checkTargets(request, addError);
  const allDiagnostics = sortDiagnostics([...checked.diagnostics, ...errors]);
  if (expiresMs === null || hasErrors(allDiagnostics)) return { file: null, diagnostics: allDiagnostics };
  // Every view shows the times in one form, however the file spells them.
  const times = {
    expires: formatInstant(expiresMs),
    ...(notBeforeMs !== null && { notBefore: formatInstant(notBeforeMs) }),
  };
  return {
    file: { id, sha256: hashFileBytes(bytes), request: { ...request, ...times }, expiresMs, notBeforeMs },
    diagnostics: allDiagnostics,
  };
}

function readKind(value: unknown): string | undefined {
  const kind = typeof value === 'object' && value !== null ? (value as { kind?: unknown }).kind : undefined;
  return typeof kind === 'string' ? kind : undefined;
}

type AddError = (fieldPath: Path, summary: string, detail: string) => void;

/** Spells `NAME@local` as `NAME`, which is that stack's ID. */
function normalizeStackIds(request: Request): Request {
  const toId = (stack: string): string => formatStackId(getProjectName(stack), getNodeName(stack));
  if (request.kind !== 'Recover') {
    const target = isInPlaceRequest(request) ? undefined : request.target;
    return { ...request, stack: toId(request.stack), ...(target === undefined ? {} : { target: toId(target) }) };
  }
  const { stacks, rename, ports, integrate } = request;
  const mapByStack = <T>(map: Readonly<Record<string, T>>, convert: (value: T) => T): Record<string, T> =>
    Object.fromEntries(Object.entries(map).map(([stack, value]) => [toId(stack), convert(value)]));
  const toProviderIds = (plugs: Record<string, string>): Record<string, string> =>
    Object.fromEntries(Object.entries(plugs).map(([plug, provider]) => [plug, toId(provider)]));
  return {
    ...request,
    stacks: stacks.map(toId),
    ...(rename && { rename: mapByStack(rename, toId) }),
    ...(ports && { ports: mapByStack(ports, (value) => value) }),
    ...(integrate && { integrate: mapByStack(integrate, toProviderIds) }),
  };
}

function checkNodes(request: Request, addError: AddError): void {
  if (isInPlaceRequest(request) || request.node === undefined) return;
  const targets: readonly (readonly [Path, string])[] =
    request.kind === 'Recover'
      ? Object.entries(request.rename ?? {}).map(([from, to]) => [['rename', from], to])
      : [[['target'], request.target ?? '']];
  for (const [path, target] of targets)
    if (target.includes('@') && getNodeName(target) !== request.node)
      addError(path, `\`${target}\` is not on node ${request.node}`, 'name the node only once');
}

function checkTargets(request: Request, addError: AddError): void {
  switch (request.kind) {
    case 'Clone':
      if (getRequestTarget(request) === request.stack)
        addError(['target'], 'a stack cannot be cloned onto itself', '`target` must differ from `stack`');
      return;
    case 'Move':
      if (request.target === undefined && request.node === undefined)
        addError(['stack'], 'the move has no destination', 'expected `node`, `target` or both');
      if (request.target === request.stack && request.node === undefined)
        addError(['target'], 'a stack cannot be moved onto itself', '`target` must differ from `stack`');
      return;
    case 'Recover': {
      const { stacks, rename = {}, ports = {}, integrate = {}, from = {}, archivedSecrets = {}, hold = [] } = request;
      const names = new Map<string, string>();
      const keys = Object.entries({ rename, ports, integrate, from, archivedSecrets }).flatMap(([field, byStack]) =>
        Object.keys(byStack).map((stack) => ({ stack, path: [field, stack] })),
      );
      for (const { stack, path } of [...keys, ...hold.map((stack) => ({ stack, path: ['hold'] }))])
        if (!stacks.includes(stack))
          addError(path, `\`${stack}\` is not listed in \`stacks\``, `expected one of ${formatNameList(stacks)}`);
      for (const stack of stacks) {
        const name = getRecoverTarget(request, stack);
        const other = names.get(name);
        if (other !== undefined)
          addError(
            Object.hasOwn(rename, stack) ? ['rename', stack] : ['stacks'],
            `two stacks would be named \`${name}\``,
            `found ${other} and ${stack}`,
          );
        names.set(name, stack);
      }
      return;
    }
    case 'Restore':
      if (request.hooks && request.hooks !== 'skip' && !request.only)
        addError(
          ['hooks'],
          `\`hooks: ${request.hooks}\` needs \`only\``,
          'a whole restore runs all its restore hooks, or none with `hooks: skip`',
        );
      if (request.stays && !request.only)
        addError(['stays'], '`stays` needs `only`', 'a whole restore replaces every part; remove `stays`');
      for (const key of WHOLE_RESTORE_KEYS)
        if (request.only && request[key] !== undefined)
          addError(
            [key],
            `\`${key}\` cannot be combined with \`only\``,
            'a partial restore keeps the deployed stack and its version; remove one of the two',
          );
      return;
    case 'Purge':
    case 'Upgrade':
      return;
  }
}
