// Scans a Compose file for the paths that it references and for `x-windlass` settings. It neither interpolates nor
// merges, because a superset of the files that Compose reads is enough.
import { asList, asMap } from '../../../json.ts';
import type { OnFileChange } from '../../../state/desired.ts';
import type { Diagnostic, Place } from '../../diagnostic.ts';
import { isSecretRef, parseMint } from '../../ref.ts';
import { didYouMean } from '../../suggest.ts';
import type { Parsed, Path } from '../../yaml.ts';
import { type Drain, parseDrain } from './drain.ts';
import { type FileLink, listIncludes, readExtends } from './follow.ts';

export type ReferenceKind = 'include' | 'extends' | 'env_file' | 'label_file' | 'config' | 'secret' | 'bind' | 'build';

export interface Reference extends Partial<FileLink> {
  readonly kind: ReferenceKind;
  /** The path as written, before interpolation. */
  readonly text: string;
  readonly place: Place;
  /** The path is a guess, or may be the host's, so it is no error if it leaves the repository. */
  readonly isOptional?: true;
  readonly isReadOnly?: boolean;
}

/** The `x-windlass` settings of a service. */
export interface Extension {
  readonly onFileChange?: OnFileChange;
  readonly oneShot?: boolean;
  /** Whether SOPS files that the service mounts are decrypted. */
  readonly decrypt?: boolean;
  readonly drain?: Drain;
  /** False keeps the old containers running beside a one-shot that mounts their storage. */
  readonly stopForOneShots?: boolean;
  /** The files and folders in the container whose databases may be lost with it. They may have wildcards. */
  readonly disposable?: readonly string[];
}

export interface ComposeScan {
  /** Top-level `name`, uninterpolated. */
  readonly name: string | null;
  readonly services: readonly string[];
  readonly references: readonly Reference[];
  readonly extensions: Readonly<Record<string, Extension>>;
  readonly diagnostics: readonly Diagnostic[];
}

type YamlMap = Readonly<Record<string, unknown>>;

const isText = (value: unknown): value is string => typeof value === 'string' && value !== '';

/** Build contexts and includes that Compose fetches by itself. */
export const isRemote = (text: string): boolean =>
  /^[a-z][a-z0-9+.-]*:\/\//i.test(text) ||
  /^git@/.test(text) ||
  /^github\.com\//.test(text) ||
  /^(?:service|target|docker-image|oci-layout):/.test(text);

const startsAsPath = (text: string): boolean => /^(?:\.|\/|~|\$)/.test(text);

/** If `only` is set, scans just that service and the services that it extends in the same file. */
export function scanCompose(parsed: Parsed, only: string | null = null): ComposeScan {
  const root = asMap(parsed.value);
  const references: Reference[] = [];
  const diagnostics: Diagnostic[] = [];
  const extensions: Record<string, Extension> = {};
  const services = asMap(root.services);
  const add = (kind: ReferenceKind, text: unknown, path: Path, more: Partial<Reference> = {}) => {
    if (isText(text)) references.push({ kind, text, place: parsed.place(path), ...more });
  };

  const addLink = (kind: ReferenceKind, link: FileLink | null): void => {
    const files = link?.files.filter(isText) ?? [];
    if (link && files[0]) references.push({ ...link, kind, text: files[0], files });
  };

  const scanService = (name: string, service: YamlMap): void => {
    const servicePath = (...path: Path): Path => ['services', name, ...path];
    const { env_file: envFile, label_file: labelFile, build, volumes } = service;
    addLink('extends', readExtends(parsed, name));
    for (const [index, item] of asList(envFile).entries())
      add(
        'env_file',
        isText(item) ? item : asMap(item).path,
        servicePath('env_file', ...(Array.isArray(envFile) ? [index] : [])),
      );
    for (const [index, item] of asList(labelFile).entries())
      add('label_file', item, servicePath('label_file', ...(Array.isArray(labelFile) ? [index] : [])));
    for (const [index, item] of asList(volumes).entries()) {
      if (isText(item)) {
        const source = parseShortSource(item);
        const isReadOnly = /:(?:[^:]*,)?ro(?:,[^:]*)?$/.test(item);
        if (source !== null) add('bind', source, servicePath('volumes', index), { isReadOnly });
      } else if (asMap(item).type === 'bind') {
        const { source, read_only: readOnly } = asMap(item);
        add('bind', source, servicePath('volumes', index, 'source'), { isReadOnly: readOnly === true });
      }
    }
    scanEnvironment(service.environment, servicePath('environment'));
    const secretFile = asMap(service.credential_spec).file;
    add('config', secretFile, servicePath('credential_spec', 'file'));
    for (const [index, option] of asList(service.security_opt).entries()) {
      const profile = isText(option) ? /^seccomp[=:](.*\/.*)/.exec(option)?.[1] : undefined;
      add('config', profile, servicePath('security_opt', index), { isOptional: true });
    }
    scanBuild(build, servicePath('build'));
    const settings = service['x-windlass'];
    if (settings !== undefined) {
      const extension = parseServiceExtension(settings, (path, of) =>
        parsed.place(servicePath('x-windlass', ...path), of),
      );
      extensions[name] = extension.value;
      diagnostics.push(...extension.diagnostics);
    }
  };

  /** Secret references in a plain Compose file are not resolved, so the reference text would become the password. */
  const scanEnvironment = (environment: unknown, path: Path): void => {
    const values = Array.isArray(environment)
      ? environment.map((item, index): [Path, unknown] => [
          [...path, index],
          isText(item) ? item.slice(item.indexOf('=') + 1) : item,
        ])
      : Object.entries(asMap(environment)).map(([name, value]): [Path, unknown] => [[...path, name], value]);
    for (const [place, value] of values)
      if (isText(value) && (isSecretRef(value) || parseMint(value) !== null))
        diagnostics.push({
          severity: 'warning',
          code: 'SECRET_NOT_OPENED',
          summary: `${JSON.stringify(value)} is not resolved in a plain Compose file`,
          detail: 'the container receives this literal text as the value',
          help: 'move it to `vars:` in a stack.yaml next to this file, for example `vars: { PASSWORD: "…" }`, and use $PASSWORD here',
          place: parsed.place(place),
        });
  };

  const scanBuild = (build: unknown, path: Path): void => {
    const context = isText(build) ? build : asMap(build).context;
    const isLocal = isText(context) && !isRemote(context);
    if (isLocal) add('build', context, isText(build) ? path : [...path, 'context']);
    const dockerfile = asMap(build).dockerfile;
    if (isText(dockerfile) && !dockerfile.startsWith('/') && (isLocal || context === undefined)) {
      // Without a context here, another file may set one.
      const file = `${context ?? '.'}/${dockerfile}`;
      add('build', file, [...path, 'dockerfile'], isLocal ? {} : { isOptional: true });
      add('build', `${file}.dockerignore`, [...path, 'dockerfile'], { isOptional: true });
    }
    const additional = asMap(build).additional_contexts;
    const contexts = Array.isArray(additional)
      ? additional.map((item) => (isText(item) ? item.slice(item.indexOf('=') + 1) : null))
      : Object.values(asMap(additional));
    for (const item of contexts)
      if (isText(item) && !isRemote(item)) add('build', item, [...path, 'additional_contexts']);
  };

  if (only === null) {
    for (const [index, include] of listIncludes(parsed).entries()) {
      addLink('include', include);
      for (const envFile of include.envFiles) add('env_file', envFile, ['include', index, 'env_file']);
    }
    for (const [name, service] of Object.entries(services)) scanService(name, asMap(service));
    for (const [section, kind] of [
      ['configs', 'config'],
      ['secrets', 'secret'],
    ] as const)
      for (const [name, definition] of Object.entries(asMap(root[section])))
        add(kind, asMap(definition).file, [section, name, 'file']);
  } else {
    const names = new Set([only]);
    for (const name of names) {
      scanService(name, asMap(services[name]));
      const parent = readExtends(parsed, name);
      if (parent?.files.length === 0) names.add(parent.service);
    }
  }
  return {
    name: isText(root.name) ? root.name : null,
    services: Object.keys(services),
    references,
    extensions,
    diagnostics,
  };
}

/** Returns the host path of a mount in short syntax, or null for a named or anonymous volume. */
function parseShortSource(text: string): string | null {
  if (!startsAsPath(text)) return null;
  // A `:` inside `${NAME:-default}` does not end the source.
  let depth = 0;
  for (let index = 0; index < text.length; index++) {
    if (text.startsWith('${', index)) depth++;
    else if (text[index] === '}' && depth > 0) depth--;
    else if (text[index] === ':' && depth === 0) return text.slice(0, index);
  }
  return null;
}

const FILE_CHANGES = ['recreate', 'restart', 'ignore'] as const;

/** Parses a service's `x-windlass` settings and rejects unknown keys. */
export function parseServiceExtension(
  settings: unknown,
  place: (path: Path, of?: 'key' | 'value') => Place,
): { readonly value: Extension; readonly diagnostics: readonly Diagnostic[] } {
  const diagnostics: Diagnostic[] = [];
  const reportError = (
    path: Path,
    of: 'key' | 'value',
    summary: string,
    detail: string,
    more: { help?: string } = {},
  ) => diagnostics.push({ severity: 'error', code: 'SPEC_INVALID', summary, detail, ...more, place: place(path, of) });
  if (typeof settings !== 'object' || settings === null || Array.isArray(settings)) {
    reportError([], 'value', 'wrong type for `x-windlass`', 'expected a map with `onFileChange` or `oneShot`');
    return { value: {}, diagnostics };
  }
  let value: Extension = {};
  for (const [key, item] of Object.entries(settings)) {
    if (key === 'oneShot' || key === 'decrypt' || key === 'stopForOneShots') {
      if (typeof item === 'boolean') value = { ...value, [key]: item };
      else reportError([key], 'value', `wrong type for \`x-windlass.${key}\``, 'expected true or false');
    } else if (key === 'drain') value = { ...value, drain: parseDrain(item, reportError) };
    else if (key === 'disposable') {
      if (Array.isArray(item) && item.every((path) => isText(path) && path.startsWith('/')))
        value = { ...value, disposable: item };
      else
        reportError(
          [key],
          'value',
          'wrong value for `x-windlass.disposable`',
          'expected a list of absolute paths in the container, such as [/app/cache.db]',
        );
    } else if (key === 'onFileChange') {
      const signal = typeof item === 'string' ? /^signal:((?:SIG)?[A-Z][A-Z0-9+-]{0,15})$/.exec(item) : null;
      const kind = FILE_CHANGES.find((candidate) => candidate === item);
      if (signal) value = { ...value, onFileChange: { kind: 'signal', signal: signal[1] ?? '' } };
      else if (kind) value = { ...value, onFileChange: { kind } };
      else
        reportError(
          [key],
          'value',
          'wrong value for `x-windlass.onFileChange`',
          'expected recreate, restart, ignore or signal:NAME such as signal:HUP',
          {
            ...(typeof item === 'string' ? didYouMean(item, FILE_CHANGES) : {}),
          },
        );
    } else
      reportError(
        [key],
        'key',
        `unknown key \`${key}\` in \`x-windlass\``,
        'expected one of onFileChange, oneShot, decrypt, drain, stopForOneShots, disposable',
        didYouMean(key, ['onFileChange', 'oneShot', 'decrypt', 'drain', 'stopForOneShots', 'disposable']),
      );
  }
  return { value, diagnostics };
}
