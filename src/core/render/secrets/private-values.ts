// Decides how to hide a value from a host env file or an encrypted one. Every value is secret unless it is recognizably a setting.

import type { Desired } from '../../state/desired.ts';
import { MAYBE_SECRET, STORED_AS_DIGEST } from './secret-names.ts';
import { maskValue } from './secret-values.ts';

/** `redact` removes a value from all text. `mask` hides only the fields that hold it, because it is short enough to occur by chance. */
export type Protection = 'none' | 'mask' | 'redact';

const COMMON_WORDS = new Set(
  `true false null none auto enabled disabled default always never unless-stopped on-failure bridge host local localhost json-file
  trace debug info warn warning error json text prod production staging development test latest stable main alpine http https
  postgres postgresql mysql mariadb sqlite redis mongo database root admin user password secret`.split(/\s+/),
);
const SETTING_NAME = /^COMPOSE_(?:PROJECT_NAME|FILE|PROFILES)$|(?:^|_)(?:IMAGE|TAG|VERSION|NETWORK)$/;
const PATH_NAME = /(?:DIR|DIRECTORY|FOLDER|ROOT|LOCATION|FILE)$/;
const HOST_PATH =
  /^(?:\.\.?|~|\/(?:app|config|data|dev|etc|home|media|mnt|opt|root|run|srv|tmp|usr|var|volume\d))(?:\/[\w./ -]*)?$/;
const SETTING_SHAPES = [
  /^\d{1,5}(?::\d{1,5}|[kmgt]i?b?|ms|[shd])?$/i, // ports, user IDs, sizes and durations
  /^v?\d{1,4}(?:\.\d{1,3}){1,3}(?:[:/]\d{1,5})?$/, // versions and IPv4 addresses
  /^(?:Africa|America|Asia|Atlantic|Australia|Etc|Europe|Indian|Pacific)\/[A-Za-z_/-]+$/,
  /^[a-z]{2}_[A-Z]{2}(?:\.UTF-8)?$/,
  /^linux\/(?:amd64|arm(?:64)?(?:\/v\d)?)$/,
];

export function classifyValue(name: string, value: string): Protection {
  if (value.length < 4 || COMMON_WORDS.has(value.toLowerCase()) || HOST_PATH.test(value)) return 'none';
  if (STORED_AS_DIGEST.privateValue.test(name)) return value.length < 6 ? 'mask' : 'redact';
  if (SETTING_SHAPES.some((shape) => shape.test(value)) || (PATH_NAME.test(name) && value.startsWith('/')))
    return 'none';
  // The name alone proves nothing, but plans must show the images and networks that such variables select.
  if (SETTING_NAME.test(name)) return 'mask';
  return value.length < (/^[a-z]+$/i.test(value) ? 8 : 6) ? 'mask' : 'redact';
}

/**
 * Whether a running service's setting is safe to show. Its free text may hold a secret that Windlass does not know, and
 * so could not redact.
 */
export const isPlainSetting = (path: string, value: string): boolean =>
  !/^(?:environment|(?:deploy\.)?labels|command|entrypoint|healthcheck\.test)\b|\.(?:options|driver_opts)\./.test(
    path,
  ) ||
  (!MAYBE_SECRET.test(path) && classifyValue('', value) === 'none');

/** The value, its spelling in Compose's output, and the parts that appear alone: a URL's password, or one argument of a command. */
export function listSecretForms(value: string): string[] {
  const password = /:\/\/[^/\s:]*:([^/\s]+)@/.exec(value)?.[1] ?? '';
  const words = value.split(/\s+/).filter((word) => /\d/.test(word));
  const parts = [password, ...words].filter((part) => classifyValue('', part) === 'redact');
  return [value, ...parts].flatMap((form) => [form, form.replaceAll('$', '$$$$')]);
}

const SHELL_SYNTAX = /[\s'"\\]/g;
const MIN_SPLIT_LENGTH = 6;

/**
 * Compose splits a command that is written as one string as a shell would: it drops quotes and backslashes, and stops
 * at an operator. Returns what that has made of each of the `values` in `args`, with spaces between the arguments.
 */
export function findSplitSecrets(args: readonly string[], values: readonly string[]): string[] {
  const command = args.join(' ');
  const bare = command.replace(SHELL_SYNTAX, '');
  return values.flatMap((value) => {
    if (args.some((arg) => arg.includes(value))) return [];
    const whole = value.replace(SHELL_SYNTAX, '');
    const [head = ''] = whole.split(/[;&|<>]/);
    const wanted = bare.includes(whole) ? whole : bare.endsWith(head) ? head : '';
    if (wanted.length < MIN_SPLIT_LENGTH) return [];
    const offsets = Array.from(command.matchAll(/[^\s'"\\]/g), ({ index }) => index);
    const start = bare.lastIndexOf(wanted);
    return command.slice(offsets[start], offsets[start + wanted.length - 1]! + 1);
  });
}

/** Lists the words of a split secret that are long enough to be masked. */
export const listSplitWords = (secret: string): string[] => secret.split(' ').filter(({ length }) => length >= 4);

const FREE_TEXT_FIELD =
  /^(?:environment|build\.args|(?:deploy\.)?labels|annotations|command|entrypoint|healthcheck\.test|logging\.options|post_start|pre_stop)\./;

/** A pattern that finds any of `values` as a whole word, or null if there are none. */
export function buildWordPattern(values: readonly string[]): RegExp | null {
  if (values.length === 0) return null;
  const alternatives = values.map((value) => RegExp.escape(value));
  return new RegExp(`(?<!\\w)(?:${alternatives.join('|')})(?!\\w)`);
}

/** Replaces the fields that hold one of `values` as a whole word with salted digests. */
export function maskFields(desired: Desired, values: readonly string[], salt: string): Desired {
  const pattern = buildWordPattern(values.map((value) => value.replaceAll('$', '$$$$')));
  if (pattern === null) return desired;
  const mask = ([path, text]: [string, string]): [string, string] =>
    FREE_TEXT_FIELD.test(path) && pattern.test(text) ? [path, maskValue(salt, text)] : [path, text];
  return {
    ...desired,
    services: desired.services.map((service) => ({
      ...service,
      fields: Object.fromEntries(Object.entries(service.fields).map(mask)),
    })),
  };
}
