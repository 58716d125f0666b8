// Cuts a resolved project off from the host and from other projects, so that a copy can run safely.
import { isStrictlyWithin } from '../paths.ts';
import { isAnonymousKey } from './private-data.ts';
import {
  getRawEntries,
  getRawField,
  mapEntries,
  mapField,
  parseRawJson,
  type RawEntry,
  type RawValue,
  rawString,
  stringifyRawJson,
  toJs,
} from './raw-json.ts';

/** Service keys that expose a container or let it affect others: names, proxy labels, log shipping and host access. */
const UNSAFE_SERVICE_KEYS = new Set([
  ...['ports', 'container_name', 'labels', 'logging', 'external_links', 'volumes_from', 'mac_address', 'annotations'],
  ...['pid', 'ipc', 'uts', 'userns_mode', 'cgroup', 'cgroup_parent', 'privileged', 'devices', 'device_cgroup_rules'],
  ...['gpus', 'use_api_socket', 'provider'],
]);
const SAFE_NETWORK_MODES = /^(?:none$|service:)/;

/** Applies `Variant.enclosed`. `directory` is the folder of the project's files, as it appears in `text`. */
export function sandboxProject(text: string, projects: readonly string[], directory: string): string {
  let project = parseRawJson(text);
  const getName = (entry: RawEntry): string => {
    const name = getRawField(entry.value, 'name');
    return name ? String(toJs(name)) : entry.key;
  };
  const projectName = getRawField(project, 'name');
  const prefix = projectName ? String(toJs(projectName)) : '';
  const isProviderNetwork = (entry: RawEntry): boolean =>
    projects.some((provider) => getName(entry).startsWith(`${provider}_`));
  const object = (fields: Readonly<Record<string, RawValue>>): RawValue => ({
    kind: 'object',
    entries: Object.entries(fields).map(([key, value]) => ({ key, rawKey: JSON.stringify(key), value })),
  });
  const network = (key: string): RawEntry => ({
    key,
    rawKey: JSON.stringify(key),
    value: object({ name: rawString(`${prefix}_${key}`), internal: { kind: 'scalar', raw: 'true' } }),
  });
  const networks = getRawEntries(getRawField(project, 'networks')).map((entry) =>
    isProviderNetwork(entry) ? entry : network(entry.key),
  );
  // Otherwise Compose would create a default network with outside access for services that list none.
  if (!networks.some((entry) => entry.key === 'default')) networks.push(network('default'));
  const rest = getRawEntries(project).filter(({ key }) => key !== 'networks');
  project = {
    kind: 'object',
    entries: [...rest, { key: 'networks', rawKey: '"networks"', value: { kind: 'object', entries: networks } }],
  };
  project = mapField(project, 'volumes', (all) =>
    mapEntries(all, (volume) =>
      isAnonymousKey(volume.key)
        ? volume
        : { ...volume, value: object({ name: rawString(`${prefix}_${volume.key}`) }) },
    ),
  );
  const isInside = (mount: RawValue): boolean => {
    const field = (key: string): string => {
      const found = getRawField(mount, key);
      return found ? String(toJs(found)) : '';
    };
    if (field('type') !== 'bind') return ['volume', 'tmpfs'].includes(field('type'));
    const source = field('source');
    return isStrictlyWithin(source, directory) && !source.split('/').includes('..');
  };
  project = mapField(project, 'services', (all) =>
    mapEntries(all, (service) => {
      const isBuilt = getRawField(service.value, 'build') !== undefined;
      const entries = getRawEntries(service.value).filter(
        ({ key, value }) =>
          !UNSAFE_SERVICE_KEYS.has(key) &&
          !(key === 'network_mode' && !SAFE_NETWORK_MODES.test(String(toJs(value)))) &&
          // Build under the sandbox's default image name, so that the original's image is not overwritten.
          !(key === 'image' && isBuilt),
      );
      let value: RawValue = { kind: 'object', entries };
      value = mapField(value, 'volumes', (mounts) =>
        mounts.kind !== 'array' ? mounts : { kind: 'array', items: mounts.items.filter(isInside) },
      );
      // On Swarm, a proxy reads the labels of the service.
      value = mapField(value, 'deploy', (deploy) => ({
        kind: 'object',
        entries: getRawEntries(deploy).filter(({ key }) => key !== 'labels'),
      }));
      // Drop static addresses, which the original still uses.
      value = mapField(value, 'networks', (networks) =>
        mapEntries(networks, (entry) => ({
          ...entry,
          value:
            entry.value.kind === 'object'
              ? { kind: 'object', entries: getRawEntries(entry.value).filter(({ key }) => key === 'aliases') }
              : entry.value,
        })),
      );
      return { ...service, value };
    }),
  );
  return stringifyRawJson(project);
}
