// Parses and matches `hostAccess.grants`: the paths, devices and other parts of the host that a confined stack may use.
import { posix } from 'node:path';

const GRANT_KINDS = ['paths', 'devices', 'capabilities', 'namespaces', 'volumes'] as const;
export type GrantKind = (typeof GRANT_KINDS)[number];

/** The grants of one stack, as windlass.yaml writes them. */
export type WrittenGrants = { readonly [Kind in GrantKind]?: readonly string[] };

export interface Grant {
  readonly kind: GrantKind;
  readonly name: string;
  /** Of a path or device: `r` to read, `w` to write, and `m` to create the device's node. */
  readonly mode: string;
}

/** A missing mode allows everything, as in a Compose file. */
export function parseGrant(kind: GrantKind, text: string): Grant {
  if (kind === 'capabilities') return { kind, name: text.toUpperCase().replace(/^CAP_/, ''), mode: '' };
  if (kind !== 'paths' && kind !== 'devices') return { kind, name: text, mode: '' };
  const [, name = text, mode = kind === 'paths' ? 'rw' : 'rwm'] = /^(.*):(ro|[rwm]+)$/s.exec(text) ?? [];
  // A path with `..` is not normalized, because after a symlink `..` leads elsewhere than it seems to. Such a path
  // matches no grant, since the schema allows none with `..`.
  const isPlain = name.startsWith('/') && !name.split('/').includes('..');
  return { kind, name: isPlain ? posix.resolve(name) : name, mode: mode === 'ro' ? 'r' : mode };
}

export const parseGrants = (written: WrittenGrants): readonly Grant[] =>
  GRANT_KINDS.flatMap((kind) => (written[kind] ?? []).map((text) => parseGrant(kind, text)));

export const formatGrant = ({ kind, name, mode }: Grant): string =>
  mode === '' || mode === 'rwm' ? name : `${name}:${kind === 'paths' && mode === 'r' ? 'ro' : mode}`;

/** The grant of a path does not cover the paths below it, because any of those may be a symlink. */
export const isGranted = (grants: readonly Grant[], needed: Grant | undefined): boolean =>
  grants.some(
    ({ kind, name, mode }) =>
      kind === needed?.kind && name === needed.name && [...needed.mode].every((right) => mode.includes(right)),
  );
