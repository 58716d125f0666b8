// Collects the host names and path prefixes under which a service may answer. No proxy's syntax is parsed, because a
// wrong candidate costs only a request to the service's own container.
import type { ComposeProject, ComposeService } from '../compose/project.ts';

export interface Candidates {
  /** The host names for which a proxy has a route, so that users arrive under them. */
  readonly routed: readonly string[];
  /** The other host names in the stack's settings. */
  readonly mentioned: readonly string[];
  readonly prefixes: readonly string[];
}

export const NO_CANDIDATES: Candidates = { routed: [], mentioned: [], prefixes: [] };

const MAX_NAMES = 5;
const MAX_PREFIXES = 3;
const MAX_LINE_LENGTH = 1_000;
const ROUTE =
  /(?:(?<![$\w])server_?(?:name|alias)\s|(?<![!\w])host\(|\(host\)|^(?:caddy(?:_\d+)?|VIRTUAL_HOST)=|--from\b)([^;)]*)/gi;
/** A block that starts with nothing but addresses, as a site does in a Caddyfile. */
const SITE_BLOCK = /^((?:[\w*:/-]*\.[\w.:/-]+[, ]+)+)\{/;
const ADDRESS_SETTING = /^(.*?(?:host|domain|url|uri\b|origin|fqdn|site|address|server_?name)\w*)(.*)/i;
const FOREIGN_SETTING =
  /smtp|imap|mail_|ldap|oidc|oauth|database|db_?host|sql|redis|s3_|hook|secret|token|passw|key|<\w+ /i;
const PREFIX =
  /(?:PathPrefix|\blocation|\bhandle(?:_path)?|ProxyPass|(?:base|root|context|sub)_?path|prefix|script_name|url_?base|(?:base|root|site|public|external|app)_?url)[\s=:(`"'^~]+(?:https?:\/\/[\w.:-]+)?(\/[\w/-]{1,60})(?![\w./-])/i;
/** Files say nothing about the application, and a request for one of the other paths may start work. */
const UNSUITABLE_PREFIX = /static|assets|media|upload|cron|hook|logout|purge|reset|\/\//i;
const FILE_NAME = /\.(?:php|html?|conf|js|json|ya?ml|pem|crt|key|log|sock|txt|urls)$/;

/** Rejects wildcards, and also what only looks like an address, such as one with a port above 65535. */
export const isHostName = (text: string): boolean =>
  /^[a-z0-9_][a-z0-9_.-]{0,252}(?::\d{1,5})?$/i.test(text) && URL.canParse(`https://${text}`);

/**
 * `files` are the texts of each service's settings files. A service gets its own candidates first, and then those of
 * the other services, because a proxy passes the name on. Candidates are stored, so no line with a secret gives one.
 */
export function findCandidates(
  { services }: ComposeProject,
  files: ReadonlyMap<string, readonly string[]>,
  redact: (text: string) => string,
): Readonly<Record<string, Candidates>> {
  const found = new Map<string, Candidates>();
  for (const [name, service] of Object.entries(services))
    found.set(name, readCandidates(listLines(service, files.get(name) ?? [], redact)));
  const merge = (own: Candidates): Candidates => {
    const list = (kind: keyof Candidates) => [...new Set([own, ...found.values()].flatMap((one) => one[kind]))];
    const routed = list('routed')
      .toSorted((a, b) => Number(isNamed(own, b)) - Number(isNamed(own, a)))
      .slice(0, MAX_NAMES);
    const mentioned = list('mentioned').filter((host) => !routed.includes(host));
    return { routed, mentioned: mentioned.slice(0, MAX_NAMES), prefixes: list('prefixes').slice(0, MAX_PREFIXES) };
  };
  return Object.fromEntries([...found].map(([name, own]) => [name, merge(own)]));
}

export const isNamed = ({ routed, mentioned }: Candidates, host: string): boolean =>
  routed.includes(host) || mentioned.includes(host);

function listLines(
  { labels, deploy, environment = {}, command }: ComposeService,
  files: readonly string[],
  redact: (text: string) => string,
): readonly string[] {
  const settings = Object.entries({ ...labels, ...deploy?.labels, ...environment });
  const fillIn = (text: string): string =>
    text.replace(/(?:\$\{|\{\$)(\w+)(?::-?([^{}\n]*))?\}/g, (_all, name: string, fallback = '') =>
      String(environment[name] ?? fallback).slice(0, MAX_LINE_LENGTH),
    );
  const flags = (command ?? []).join(' ').split(/ (?=--)/);
  return [...settings.map(([key, value]) => `${key}=${value ?? ''}`), ...flags, ...files.map(fillIn)]
    .flatMap((text) => {
      const harmless = new Set(redact(text).split('\n'));
      return text.split('\n').filter((line) => line.length <= MAX_LINE_LENGTH && harmless.has(line));
    })
    .map((line) => line.replace(/(?:^|\s)(?:#|\/\/).*/, '').trim());
}

function readCandidates(lines: readonly string[]): Candidates {
  const routed: string[] = [];
  const mentioned: string[] = [];
  const prefixes: string[] = [];
  for (const line of lines) {
    for (const route of [...line.matchAll(ROUTE), SITE_BLOCK.exec(line)]) routed.push(...listHosts(route?.[1] ?? ''));
    const [, setting = '', value = ''] = ADDRESS_SETTING.exec(line) ?? [];
    if (FOREIGN_SETTING.test(setting)) continue;
    // A line with nothing but an address is an item of a list, or the only site of a Caddyfile.
    const item = /^(?:- |\d+ => )?["']?((?:https?:\/\/)?[\w.:-]+)["']?,?$/.exec(line)?.[1];
    mentioned.push(...listHosts(item ?? value));
    const prefix = PREFIX.exec(line)?.[1];
    if (prefix && !UNSUITABLE_PREFIX.test(prefix)) prefixes.push(prefix);
  }
  return { routed, mentioned, prefixes };
}

const listHosts = (text: string): readonly string[] =>
  text
    .toLowerCase()
    .split(/[\s,;="'`|]+/)
    .filter((word) => !word.includes('@'))
    .map((word) => word.replace(/^\[?(?:https?:\/\/|\.)?/, '').replace(/(?::80|:443)?(?:[/\]].*)?$/, ''))
    .filter((host) => /\.[a-z][a-z\d-]+(?::\d+)?$|^(?!0\.|127\.)(?:\d+\.){3}\d/.test(host))
    .filter((host) => isHostName(host) && !FILE_NAME.test(host));
