// Pairs the networks, volumes, configs and secrets that a service uses with those of its running container.
import { asList, asMap } from '../json.ts';
import type { Lookup } from '../render/interpolation.ts';
import type { Observed } from '../state/observed.ts';
import type { Template } from './infer-values.ts';
import type { RunningService } from './running-service.ts';
import { listFileUses, listWrittenMounts, type WrittenService } from './templates.ts';

/** `definitions` are the top-level ones as they are written, by keys such as `volumes.NAME`. */
export function listResourceTemplates(
  parts: readonly WrittenService[],
  definitions: ReadonlyMap<string, WrittenService>,
  running: RunningService,
  observed: Pick<Observed, 'networks' | 'volumes'>,
): readonly Template[] {
  const templates: Template[] = [];
  const add = (text: unknown, lookup: Lookup | undefined, ...values: (string | undefined)[]): void => {
    const candidates = values.flatMap((value) => value || []);
    if (typeof text === 'string' && lookup && candidates.length > 0)
      templates.push({ text, lookup, candidates, normalize: (value) => value.replace(/(?<=.)\/$/, '') });
  };
  const findNetworks = (key: string): readonly string[] => {
    const joined = Object.keys(running.networks ?? {});
    const findKey = (name: string): string | undefined =>
      observed.networks.find((network) => network.name === name && network.project === running.project)?.key ??
      [...definitions]
        .find(
          ([id, { fields }]) => id.startsWith('networks.') && (fields.name ?? id.slice('networks.'.length)) === name,
        )?.[0]
        .slice('networks.'.length);
    const known = joined.filter((name) => findKey(name) === key);
    return known.length > 0 ? known : joined.filter((name) => findKey(name) === undefined);
  };
  const usesDefault = parts.every(({ fields }) => !fields.networks && !fields.network_mode);
  for (const { fields, lookup } of parts) {
    const keys = Array.isArray(fields.networks) ? fields.networks.map(String) : Object.keys(asMap(fields.networks));
    for (const key of usesDefault ? ['default'] : keys) {
      const [definition, names, use] = [
        definitions.get(`networks.${key}`),
        findNetworks(key),
        asMap(asMap(fields.networks)[key]),
      ];
      const endpoints = names.map((name) => running.networks?.[name]);
      add(definition?.fields.name, definition?.lookup, ...names);
      for (const field of ['ipv4_address', 'ipv6_address'] as const)
        add(use[field], lookup, ...endpoints.map((endpoint) => endpoint?.[field]));
      const explained = [
        running.container_name,
        running.labels?.['com.docker.compose.service'],
        ...asList(use.aliases),
      ];
      const aliases = endpoints
        .flatMap((endpoint) => endpoint?.aliases ?? [])
        .filter((alias) => !explained.includes(alias));
      for (const alias of asList(use.aliases)) add(alias, lookup, ...aliases);
    }
    for (const [key, path = ''] of listWrittenMounts(fields).map((text) => text.split(':'))) {
      const definition = definitions.get(`volumes.${key}`);
      const name = running.volumes?.find(({ target }) => target === path.replace(/\/$/, ''))?.source;
      add(definition?.fields.name, definition?.lookup, name);
      add(
        asMap(definition?.fields.driver_opts).device,
        definition?.lookup,
        observed.volumes.find((volume) => volume.name === name)?.backing?.device,
      );
    }
    for (const { kind, source, path } of listFileUses(fields)) {
      const definition = definitions.get(`${kind}s.${source}`);
      add(definition?.fields.file, definition?.lookup, running.binds.find(({ target }) => target === path)?.source);
    }
  }
  return templates;
}
