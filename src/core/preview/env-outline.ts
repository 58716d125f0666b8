// The outline of a private env file: which variables it sets, and what kind of value each has. It holds no value, so a
// preview may use it in place of the file.

import { readRawEnvFile, withoutUnset } from '../render/interpolation.ts';
import { SURELY_SECRET } from '../render/secrets/secret-names.ts';

/**
 * The kind of a value, such as a number or a path. Its placeholder must be of the same kind, so that Compose can parse
 * it.
 */
export type Shape = 'empty' | 'text' | 'path' | (typeof TYPED_SHAPES)[number][0];

export interface VariableOutline {
  readonly name: string;
  readonly shape: Shape;
  /** The variables that the value is built from. */
  readonly uses?: readonly string[];
  /** The value of a setting that chooses the project's name, files or profiles. Plans and labels show those anyway. */
  readonly setting?: string;
}

const TYPED_SHAPES = [
  ['boolean', /^(?:true|false|yes|no|on|off)$/i],
  ['count', /^-?\d{1,2}$/],
  ['number', /^\d{3,5}$/],
  ['decimal', /^\d{1,3}\.\d{1,3}$/],
  ['quantity', /^(?:\d{1,6}(?:\.\d+)?(?:ms|[shd]|[kmgt]i?b?)){1,3}$/i],
  ['pair', /^\d{1,5}:\d{1,5}$/],
  ['address', /^\d{1,3}(?:\.\d{1,3}){3}$/],
  ['endpoint', /^\d{1,3}(?:\.\d{1,3}){3}:\d{1,5}$/],
] as const;

const PATH = /^(?:\/|(?:~|\.\.?)(?:\/|$))[\w./@ -]*$/;
export const COMPOSE_SETTING = /^COMPOSE_(?:PROJECT_NAME|FILE|PROFILES|PATH_SEPARATOR)$/;

function findShape(name: string, value: string, isComposed: boolean): Shape {
  if (value === '') return 'empty';
  // Even the shape would narrow down a guess of a secret.
  if (SURELY_SECRET.test(name)) return 'text';
  if (PATH.test(value)) return 'path';
  return (isComposed ? undefined : TYPED_SHAPES.find(([, pattern]) => pattern.test(value))?.[0]) ?? 'text';
}

/**
 * Whether a parsed line is a real variable. The last line of an unquoted key in base64 ends in `=`, and so reads as an
 * assignment whose name is a part of the secret.
 */
const isVariable = (name: string, value: string): boolean =>
  /^[A-Za-z_]\w{0,99}$/.test(name) && !(/^=*$/.test(value) && /[a-z]/.test(name));

/** `values` are those of the file with this `text`. `isSet` knows the variables that come from elsewhere. */
export function outlineEnvFile(
  text: string,
  values: ReadonlyMap<string, string>,
  isSet: (name: string) => boolean,
): readonly VariableOutline[] {
  const written = readRawEnvFile(text.replace(/^[ \t]*export[ \t]+/gm, ''));
  return [...values].flatMap(([name, traced]): VariableOutline[] => {
    const value = withoutUnset(traced);
    if (!isVariable(name, value)) return [];
    if (COMPOSE_SETTING.test(name)) return [{ name, shape: 'text', setting: value }];
    const template = written.get(name) ?? '';
    // In `PASSWORD=abc$def`, the name of the unset variable is a part of the password.
    const uses = Array.from(template.matchAll(/\$\{?([A-Za-z_]\w*)(:?-)?/g)).flatMap(([whole, other = '', fallback]) =>
      !value.includes(whole) && (values.has(other) || isSet(other) || (fallback && whole[1] === '{')) ? other : [],
    );
    return [{ name, shape: findShape(name, value, uses.length > 0), ...(uses.length > 0 ? { uses } : {}) }];
  });
}

const SHAPES_BY_NAME: readonly (readonly [Shape, RegExp])[] = [
  ['number', /(?:PORT|UID|GID)(?:_|$)/],
  ['path', /(?:DIR|DIRECTORY|FOLDER|PATH|ROOT|LOCATION|HOME|FILE)$/],
  ['address', /(?:^|_)(?:IP|BIND)$/],
  ['quantity', /(?:^|_)(?:MEM|MEMORY|INTERVAL|TIMEOUT)(?:_|$)/],
];

export const guessShape = (name: string, fallback: Shape = 'text'): Shape =>
  SHAPES_BY_NAME.find(([, pattern]) => pattern.test(name))?.[0] ?? fallback;

/** For a `.env` without an outline: the variables that the Compose files use without a default. */
export function guessOutline(composeText: string): readonly VariableOutline[] {
  const shapes = new Map<string, Shape>();
  const required = /(- ["']?)?\$(?:\{([A-Za-z_]\w*)(?::?\?[^}\n]*)?\}|([A-Za-z_]\w*))(:?\/)?/g;
  for (const [, item, braced, name = braced ?? '', slash] of composeText.replaceAll('$$', '').matchAll(required))
    if (!/^(?:COMPOSE_|PWD$)/.test(name) && shapes.get(name) !== 'path')
      shapes.set(name, item && slash ? 'path' : guessShape(name));
  return [...shapes].map(([name, shape]) => ({ name, shape }));
}
