// Reads a service's stored definition for decisions. `fields` is for display: it masks whatever contains a secret value,
// even a database name in a path. So the settings that decide something are also kept as they are, like those of a Swarm spec.
import { unescapeDollars } from '../compose/project.ts';
import type { DesiredService } from './desired.ts';

type Definition = Pick<DesiredService, 'fields' | 'exact'>;

/** They select a behaviour, or name a place or an object. Free text, such as a command or a variable, is never among them. */
type Setting =
  | 'restart'
  | 'platform'
  | 'network_mode'
  | 'memswap_limit'
  | `volumes.${string}`
  | `volumes_from.${string}`
  | `deploy.update_config.${string}`
  | `networks.${string}.${'ipv4' | 'ipv6'}_address`
  | `pre_start.${string}.image`;

const SETTING =
  /^(?:restart|platform|network_mode|memswap_limit|volumes\.\d+\.(?:type|source|target|read_only|volume\.subpath)|volumes_from\.\d+|deploy\.update_config\.\w+|networks\..+\.ipv[46]_address|pre_start\.\d+\.image)$/;

export const isSetting = (path: string): path is Setting => SETTING.test(path);

/** Null if the value is unknown: a record of version 0.2 has only the mask, and so has a preview. */
export function readSetting({ fields, exact }: Definition, path: Setting): string | null | undefined {
  const value = exact?.[path] ?? fields[path];
  return value?.startsWith('~') && !exact?.[path] ? null : value && unescapeDollars(value);
}

/** Lists the known values of the settings whose paths match. */
export const listSettings = (service: Definition, pattern: RegExp): readonly string[] =>
  Object.keys(service.fields).flatMap(
    (path) => (pattern.test(path) && isSetting(path) && readSetting(service, path)) || [],
  );

export const readPlatform = (service: Definition): string | undefined => readSetting(service, 'platform') ?? undefined;

export const hasUnknownSettings = (service: Definition): boolean =>
  Object.keys(service.fields).some((path) => isSetting(path) && readSetting(service, path) === null);

export const hasField = ({ fields }: Definition, path: string | RegExp): boolean =>
  typeof path === 'string' ? path in fields : Object.keys(fields).some((other) => path.test(other));
