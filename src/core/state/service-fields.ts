// Reads the settings of a stored service definition that decisions depend on. The definition's `fields` are for
// display, and mask whatever contains a secret value, even a database name in a path. So its `exact` map keeps the
// needed settings unmasked, as a Swarm spec does.
import { unescapeDollars } from '../compose/project.ts';
import type { DesiredService } from './desired.ts';

type Definition = Pick<DesiredService, 'fields' | 'exact'>;

/**
 * The settings that are kept unmasked. Each selects a behaviour, or names a path or an object. Free text, such as a
 * command or a variable, is never among them.
 */
type Setting =
  | 'restart'
  | 'platform'
  | 'network_mode'
  | 'memswap_limit'
  | `healthcheck.${'interval' | 'timeout'}`
  | `volumes.${string}`
  | `volumes_from.${string}`
  | `deploy.update_config.${string}`
  | `networks.${string}.${'ipv4' | 'ipv6'}_address`
  | `pre_start.${string}.image`;

const SETTING =
  /^(?:restart|platform|network_mode|memswap_limit|healthcheck\.(?:interval|timeout)|volumes\.\d+\.(?:type|source|target|read_only|volume\.subpath)|volumes_from\.\d+|deploy\.update_config\.\w+|networks\..+\.ipv[46]_address|pre_start\.\d+\.image)$/;

export const isSetting = (path: string): path is Setting => SETTING.test(path);

/** Returns null if only the masked value is known, as in a preview or in a record that Windlass 0.2 wrote. */
export function readSetting({ fields, exact }: Definition, path: Setting): string | null | undefined {
  const value = exact?.[path] ?? fields[path];
  return value?.startsWith('~') && !exact?.[path] ? null : value && unescapeDollars(value);
}

/** Lists the known values of the settings whose paths match. */
export const listSettings = (service: Definition, pattern: RegExp): readonly string[] =>
  Object.keys(service.fields).flatMap(
    (path) => (pattern.test(path) && isSetting(path) && readSetting(service, path)) || [],
  );

/**
 * Whether two definitions have the same value at `path`. Returns null if that is unknown, because only one of them masks
 * the value. Which values are masked depends on the secrets of each stack, but equal values always get equal masks.
 */
export function hasSameValue(before: Definition, after: Definition, path: string): boolean | null {
  const [old, current] = [before.fields[path], after.fields[path]];
  if (old === undefined || current === undefined || old.startsWith('~') === current.startsWith('~'))
    return old === current;
  if (!isSetting(path)) return null;
  const [oldSetting, currentSetting] = [readSetting(before, path), readSetting(after, path)];
  return oldSetting === null || currentSetting === null ? null : oldSetting === currentSetting;
}

/**
 * Lists the targets of a service's `links` on the default bridge, where a link is tied to one container. Compose lists
 * each target in `depends_on` too, and a masked link may mean any of those.
 */
export function listBridgeLinks(service: DesiredService): readonly string[] {
  if (!hasField(service, 'links.0') || !/^(?:bridge|default)$/.test(readSetting(service, 'network_mode') ?? ''))
    return [];
  const links = Object.entries(service.fields).flatMap(([path, value]) => (path.startsWith('links.') ? value : []));
  return service.dependsOn
    .map((rule) => rule.service)
    .filter((name) => links.some((link) => link.startsWith('~') || link.split(':')[0] === name));
}

export const listFieldPaths = ({ fields }: Definition): readonly string[] => Object.keys(fields);

/** Whether the value of a field whose path matches is known to match `value`. A masked value never does. */
export const showsValue = ({ fields }: Definition, path: RegExp, value: RegExp): boolean =>
  Object.entries(fields).some(([other, text]) => path.test(other) && !text.startsWith('~') && value.test(text));

export const readPlatform = (service: Definition): string | undefined => readSetting(service, 'platform') ?? undefined;

export const hasField = ({ fields }: Definition, path: string | RegExp): boolean =>
  typeof path === 'string' ? path in fields : Object.keys(fields).some((other) => path.test(other));

export const sharesNetwork = (one: DesiredService, other: DesiredService): boolean =>
  one.networks.some(({ name }) => other.networks.some((network) => network.name === name));

/** Lists the paths of the service's variables, such as `environment.TZ`. */
export const listVariablePaths = ({ fields }: Definition): readonly string[] =>
  Object.keys(fields).filter((path) => path.startsWith('environment.'));

/** Returns the value at `path`, or the paths and values below it. They may be masked, and so serve only for comparing. */
export function readMaskedFields({ fields }: Definition, path: string): readonly string[] {
  const value = fields[path];
  return value === undefined
    ? Object.entries(fields)
        .filter(([key]) => key.startsWith(`${path}.`))
        .flat()
    : [value];
}
