// Pairs the fields of a service, as its Compose files write them, with what a running container has there.
import { getFilePath, type ServiceFile } from '../compose/project.ts';
import { asList, asMap, type UnknownMap } from '../json.ts';
import type { Lookup } from '../render/interpolation.ts';
import type { Template } from './infer-values.ts';
import type { RunningService } from './running-service.ts';
import { formatPort, parseVariables } from './settings.ts';
import { listLeaves, normalizeSetting } from './written-values.ts';

/** One of the definitions that Compose merges into a service. */
export interface WrittenService {
  readonly fields: UnknownMap;
  readonly lookup: Lookup;
}

export const toVariables = (value: unknown): Readonly<Record<string, unknown>> =>
  Array.isArray(value) ? parseVariables(value.map(String)) : ((value ?? {}) as Record<string, unknown>);

/** Splits a command into words and drops their quotes, which do not reach the container. */
const splitWords = (text: string): readonly string[] =>
  (text.match(/(?:"[^"]*"|'[^']*'|\$\{[^}]*\}|\S)+/g) ?? []).map((word) =>
    word.replace(/"([^"]*)"|'([^']*)'/g, '$1$2'),
  );

// biome-ignore lint/complexity/noExcessiveCognitiveComplexity: it is a flat list, with one loop for each kind of field
export function listTemplates(parts: readonly WrittenService[], running: RunningService): readonly Template[] {
  // A later definition of the same field replaces an earlier one.
  const templates = new Map<string, Template>();
  for (const { fields, lookup } of parts) {
    const add = (path: string, text: unknown, ...values: (string | null | undefined)[]): void => {
      const candidates = values.filter((value) => typeof value === 'string');
      if (typeof text === 'string' && candidates.length > 0) templates.set(path, { text, lookup, candidates });
      else if (text !== undefined) templates.delete(path);
    };
    for (const [path, written, values = {}] of [
      ['environment', fields.environment, running.environment],
      ['labels', fields.labels, running.labels],
      ['deploy.labels', asMap(fields.deploy).labels, running.deployLabels],
      ['sysctls', fields.sysctls, running.sysctls],
    ] as const)
      for (const [name, text] of Object.entries(toVariables(written)))
        if (name.includes('$'))
          add(`${path}.${name}`, `${name}=${text}`, ...Object.entries(values).map((entry) => entry.join('=')));
        else add(`${path}.${name}`, text ?? (path === 'environment' ? `\${${name}}` : null), values[name]);
    for (const key of ['image', 'user', 'hostname', 'working_dir', 'container_name'] as const)
      add(key, fields[key], running[key]);
    const { test } = asMap(fields.healthcheck);
    for (const [path, written, actual] of [
      ['command', fields.command, running.command],
      ['entrypoint', fields.entrypoint, running.entrypoint],
      ['healthcheck.test', typeof test === 'string' ? ['CMD-SHELL', test] : test, running.healthcheck?.test],
    ] as const) {
      if (written === undefined) continue;
      for (const key of templates.keys()) if (key.startsWith(path)) templates.delete(key);
      const words = typeof written === 'string' ? splitWords(written) : asList(written);
      if (words.length === actual?.length)
        for (const [index, text] of words.entries()) add(`${path}.${index}`, text, actual[index]);
      else if (typeof written === 'string') add(path, written.trim(), actual?.join(' '));
    }
    for (const port of asList(fields.ports)) {
      const text =
        typeof port === 'object'
          ? formatPort({ target: '', ...port })
          : String(port).replace(/^0\.0\.0\.0:|\/tcp$/g, '');
      add(`ports.${text}`, text, ...(running.ports ?? []).map(formatPort));
    }
    const outside = running.binds.filter(({ source }) => source.startsWith('/'));
    for (const text of listWrittenMounts(fields))
      add(`volumes.${text}`, text, ...outside.map(({ source, target }) => `${source}:${target}`));
    for (const [path, template] of pairOtherSettings({ fields, lookup }, running)) templates.set(path, template);
  }
  return [...templates.values()];
}

/** Returns each mount of a service as `SOURCE:TARGET`. */
export const listWrittenMounts = ({ volumes }: UnknownMap): readonly string[] =>
  asList(volumes).map((volume) =>
    typeof volume === 'string' ? volume.replace(/:[a-zA-Z,]+$/, '') : `${asMap(volume).source}:${asMap(volume).target}`,
  );

/** Pairs by path the settings that the engine stores in a form of its own. */
function* pairOtherSettings(
  { fields, lookup }: WrittenService,
  running: RunningService,
): Generator<[string, Template]> {
  const { dns, extra_hosts, group_add, cap_add, cap_drop, privileged, read_only, binds, volumes = [] } = running;
  const mounts = [
    ...binds,
    ...volumes.map(({ source, target }) => ({ source: source.replace(`${running.project}_`, ''), target })),
  ];
  const actual = listLeaves({
    dns,
    extra_hosts,
    group_add,
    cap_add,
    cap_drop,
    privileged,
    read_only,
    mounts: mounts.map(({ source, target }) => `${source}:${target}`),
    ...running.others,
  });
  const written = listLeaves({
    ...fields,
    mounts: listWrittenMounts(fields),
    extra_hosts: Array.isArray(fields.extra_hosts)
      ? fields.extra_hosts.map((entry) => String(entry).replace('=', ':'))
      : Object.entries(asMap(fields.extra_hosts)).map((entry) => entry.join(':')),
    devices: asList(fields.devices).map((device) => String(device).replace(/:[rwm]+$/, '')),
  });
  for (const [path, texts] of written) {
    const normalize = (text: string): string => normalizeSetting(path, text);
    const values = (actual.get(path) ?? []).map(normalize);
    const isOrdered = /^(?:dns|group_add)/.test(path) && values.length === texts.length;
    const isList = Array.isArray(fields[path]) || path === 'mounts' || texts.length > 1;
    for (const [index, text] of texts.entries()) {
      const candidates = isOrdered ? values.slice(index, index + 1) : values.filter((value) => !texts.includes(value));
      if (candidates.length > 0) yield [isList ? `${path} ${text}` : path, { text, lookup, candidates, normalize }];
    }
  }
}

/** Lists the configs and secrets of a service as it is written, where the short syntax is allowed. */
export const listFileUses = (fields: UnknownMap): readonly Pick<ServiceFile, 'kind' | 'source' | 'path'>[] =>
  (['config', 'secret'] as const).flatMap((kind) =>
    asList(fields[`${kind}s`]).map((use) => {
      const { source = use, target = source } = asMap(use);
      return { kind, source: String(source), path: getFilePath(kind, String(target)) };
    }),
  );
