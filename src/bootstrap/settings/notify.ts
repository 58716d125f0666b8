// Validates and parses the receivers under `notify` in windlass.yaml.
import { resolve } from 'node:path';
import { isAppriseEndpoint, type ReceiverKind, type ReceiverSettings } from '../../core/notify/receiver-settings.ts';
import type { Diagnostic, Place } from '../../core/spec/diagnostic.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { formatShortValue } from '../../core/spec/validate/format-value.ts';
import type { DependencyOptions } from '../options.ts';

type Entry = NonNullable<Controller['notify']>[number];
type Key = keyof Entry;

const COMMON_KEYS: readonly Key[] = ['name', 'kind', 'url', 'caFile', 'levels', 'stacks'];
const KEYS_BY_KIND: Readonly<Record<ReceiverKind, readonly Key[]>> = {
  webhook: ['urlFile', 'secretFile'],
  slack: ['urlFile'],
  discord: ['urlFile'],
  ntfy: ['urlFile', 'tokenFile', 'username', 'passwordFile', 'priority'],
  apprise: ['urlFile', 'username', 'passwordFile'],
  email: ['from', 'to', 'username', 'passwordFile', 'starttls'],
};
const FILE_KEYS = ['urlFile', 'caFile', 'secretFile', 'tokenFile', 'passwordFile'] as const;

export function parseReceivers(config: Controller | null): Pick<DependencyOptions, 'receivers'> {
  const entries = config?.notify ?? [];
  if (entries.length === 0) return {};
  const declared = new Set(entries.map(({ name }) => name));
  const used = new Set<string>();
  const receivers = entries.map((entry): ReceiverSettings => {
    const kind = entry.kind ?? 'webhook';
    const base = entry.name ?? kind;
    // A repeated name is numbered instead of rejected, because version 0.1.0 accepted it.
    let name = base;
    for (let count = 2; used.has(name) || (name !== entry.name && declared.has(name)); count += 1)
      name = `${base}-${count}`;
    used.add(name);
    const paths = FILE_KEYS.flatMap((key) => (entry[key] === undefined ? [] : [[key, resolve(entry[key])]]));
    return { ...entry, ...Object.fromEntries(paths), name, kind };
  });
  return { receivers };
}

interface Problem {
  readonly key: Key;
  /** The text that follows the key's path in the message, such as "is missing". */
  readonly summary: string;
  readonly help: string;
}

/** Reports what the schema cannot: keys that are missing, conflict, or belong to another kind. */
export function checkReceivers(
  config: Controller,
  place: (path: readonly (string | number)[], part?: 'key') => Place,
): Diagnostic[] {
  return (config.notify ?? []).flatMap((entry, index) =>
    findProblems(entry).map(
      ({ key, summary, help }): Diagnostic => ({
        severity: 'error',
        code: 'SPEC_INVALID',
        summary: `\`notify[${index}].${key}\` ${summary}`,
        help,
        place: key in entry ? place(['notify', index, key], 'key') : place(['notify', index]),
      }),
    ),
  );
}

function findProblems(entry: Entry): readonly Problem[] {
  const kind = entry.kind ?? 'webhook';
  const foreign = (Object.keys(entry) as Key[])
    .filter((key) => !COMMON_KEYS.includes(key) && !KEYS_BY_KIND[kind].includes(key))
    .map((key) => {
      const kinds = Object.entries(KEYS_BY_KIND).flatMap(([other, keys]) => (keys.includes(key) ? [other] : []));
      return {
        key,
        summary: `does not apply to kind ${kind}`,
        help: `remove it, or set \`kind\` to ${kinds.join(' or ')}`,
      };
    });
  if (foreign.length > 0) return foreign;
  return [...findLoginProblems(entry), ...(kind === 'email' ? findEmailProblems(entry) : findHttpProblems(entry))];
}

const missing = (key: Key, help: string): Problem => ({ key, summary: 'is missing', help });

function* findLoginProblems({ username, passwordFile, tokenFile }: Entry): Generator<Problem> {
  if (tokenFile && (username || passwordFile))
    yield { key: 'tokenFile', summary: 'cannot be combined with a password', help: 'keep one way to log in' };
  else if (username && !passwordFile) yield missing('passwordFile', 'name a file with the password of `username`');
  else if (passwordFile && !username) yield missing('username', 'name the user that `passwordFile` belongs to');
}

function* findHttpProblems({ url, urlFile, kind }: Entry): Generator<Problem> {
  if (!url && !urlFile) yield missing('url', 'set `url`, or `urlFile` if the URL is a secret');
  if (url && urlFile) yield { key: 'urlFile', summary: 'cannot be combined with `url`', help: 'keep one of them' };
  if (url?.startsWith('smtp'))
    yield { key: 'url', summary: 'is not an http or https URL', help: 'for a mail server, set `kind: email`' };
  else if (url && kind === 'ntfy' && URL.parse(url)?.pathname === '/')
    yield { key: 'url', summary: 'names no topic', help: 'add the topic, as in https://ntfy.example.org/TOPIC' };
  else if (url && kind === 'apprise' && URL.canParse(url) && !isAppriseEndpoint(new URL(url)))
    yield { key: 'url', summary: "is not Apprise's notify endpoint", help: 'write it as http://HOST:8000/notify/KEY' };
}

function* findEmailProblems({ url, from, to, starttls, passwordFile, caFile }: Entry): Generator<Problem> {
  const help = 'write smtp://HOST[:PORT] or smtps://HOST[:PORT]; a login goes into `username` and `passwordFile`';
  if (!url) yield missing('url', help);
  else if (!/^smtps?:\/\/[^/@?#]+\/?$/.test(url) || !URL.canParse(url))
    yield { key: 'url', summary: 'is not the address of a mail server', help };
  if (!from) yield missing('from', "set it to the sender's address");
  if (!to) yield missing('to', "list the recipients' addresses");
  if (starttls !== undefined && url?.startsWith('smtps:'))
    yield { key: 'starttls', summary: 'does not apply to smtps://', help: 'remove it: smtps:// always uses TLS' };
  else if (starttls === false && (passwordFile || caFile))
    yield {
      key: 'starttls',
      summary: `cannot be false with \`${passwordFile ? 'passwordFile' : 'caFile'}\``,
      help: 'remove one of them; a password is sent only over TLS',
    };
}

/**
 * Redacts URLs in schema errors. Those errors quote the key or value that they found, which under `notify` or
 * `heartbeat` may be a secret URL with a typo.
 */
export function hideReceiverUrls(document: unknown, diagnostics: readonly Diagnostic[]): readonly Diagnostic[] {
  const listQuotes = (value: unknown): string[] => [
    formatShortValue(value),
    ...Object.entries(typeof value === 'object' ? (value ?? {}) : {}).flatMap(([key, item]) => [
      key,
      ...listQuotes(item),
    ]),
  ];
  const { notify, heartbeat } = (document ?? {}) as { notify?: unknown; heartbeat?: unknown };
  const quotes = [notify, heartbeat].flatMap(listQuotes).filter((quote) => quote.includes('/'));
  const hide = (text: string): string => quotes.reduce((rest, quote) => rest.replaceAll(quote, '[redacted]'), text);
  return diagnostics.map((diagnostic) => ({
    ...diagnostic,
    summary: hide(diagnostic.summary),
    ...(diagnostic.detail && { detail: hide(diagnostic.detail) }),
    ...(diagnostic.help && { help: hide(diagnostic.help) }),
  }));
}
