// Maps Compose's error messages, which have no line numbers, to keys in the file. Unrecognized messages yield null.

import { COMPOSE_WORDINGS } from '../../compose/compose-wordings.ts';
import { asFields } from '../../json.ts';
import { matchWording, type Wording } from '../../wording.ts';
import { findClosestMatch } from '../suggest.ts';
import type { Parsed, Path } from '../yaml.ts';

/** The keys of the Compose specification. They are only used for suggestions; Compose does the validation. */
const ROOT_KEYS = 'name version services networks volumes secrets configs include models'.split(' ');
const SERVICE_KEYS =
  `annotations attach blkio_config build cap_add cap_drop cgroup cgroup_parent command configs container_name
  cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset credential_spec depends_on deploy develop
  device_cgroup_rules devices dns dns_opt dns_search domainname entrypoint env_file environment expose extends external_links extra_hosts
  gpus group_add healthcheck hostname image init ipc isolation label_file labels links logging mac_address mem_limit mem_reservation
  mem_swappiness memswap_limit models network_mode networks oom_kill_disable oom_score_adj pid pids_limit platform ports post_start
  pre_start pre_stop privileged profiles provider pull_policy read_only restart runtime scale secrets security_opt shm_size stdin_open
  stop_grace_period stop_signal storage_opt sysctls tmpfs tty ulimits use_api_socket user userns_mode uts volumes volumes_from
  working_dir`.split(/\s+/);
const PER_SERVICE: Readonly<Record<string, string>> = {
  volume: 'volumes',
  network: 'networks',
  config: 'configs',
  secret: 'secrets',
  service: 'depends_on',
};

interface ErrorPattern {
  readonly wordings: readonly Wording[];
  readonly path: (match: readonly string[], root: unknown) => Path | null;
}

/** The first matching pattern wins. */
const ERROR_PATTERNS: readonly ErrorPattern[] = [
  {
    wordings: COMPOSE_WORDINGS.unknownKeyAt,
    path: ([path = '', extra = '']) => [...parseKeyPath(path), extra],
  },
  {
    wordings: COMPOSE_WORDINGS.undefinedReference,
    path: ([service = '', kind = '']) => ['services', service, PER_SERVICE[kind] ?? ''],
  },
  { wordings: COMPOSE_WORDINGS.aboutService, path: ([service = '']) => ['services', service] },
  { wordings: COMPOSE_WORDINGS.dependencyCycle, path: ([service = '']) => ['services', service, 'depends_on'] },
  { wordings: COMPOSE_WORDINGS.extendsCycle, path: ([service = '']) => ['services', service, 'extends'] },
  { wordings: COMPOSE_WORDINGS.includeCycle, path: () => ['include'] },
  {
    wordings: COMPOSE_WORDINGS.invalidPort,
    path: ([port = ''], root) => findInServices(root, 'ports', (text) => text.split(/[:/-]/).includes(port)),
  },
  {
    wordings: COMPOSE_WORDINGS.noEnvFile,
    path: ([path = ''], root) =>
      findInServices(root, 'env_file', (text) => path === text || path.endsWith(`/${text.replace(/^\.\//, '')}`)) ??
      findInServices(root, 'env_file', (text) => text.replace(/^\.\//, '') === path),
  },
  {
    wordings: COMPOSE_WORDINGS.aboutKey,
    path: ([path = '']) => parseKeyPath(path),
  },
];

function parseKeyPath(path: string): Path {
  return path
    .split(/[.[\]]/)
    .filter((key) => key !== '')
    .map((key) => (/^\d+$/.test(key) ? Number(key) : key));
}

/** Finds the first matching value under `key` in any service. The key may hold a list or a single value. */
function findInServices(root: unknown, key: string, matches: (text: string) => boolean): Path | null {
  for (const [name, service] of Object.entries(asFields(asFields(root)['services']))) {
    const value = asFields(service)[key];
    const list = Array.isArray(value) ? value : [value];
    const index = list.findIndex((item) => {
      const texts = typeof item === 'object' && item !== null ? Object.values(item) : [item];
      return texts.some((text) => (typeof text === 'string' || typeof text === 'number') && matches(String(text)));
    });
    if (index >= 0) return ['services', name, key, ...(Array.isArray(value) ? [index] : [])];
  }
  return null;
}

function hasPath(value: unknown, [key, ...rest]: Path): boolean {
  if (key === undefined) return true;
  return Object.hasOwn(asFields(value), key) && hasPath(asFields(value)[key], rest);
}

/** Returns the path of the key that a Compose error refers to, or null if it is not in this file. */
export function locateComposeError(message: string, { value }: Pick<Parsed, 'value'>): Path | null {
  for (const { wordings, path } of ERROR_PATTERNS) {
    const match = matchWording(wordings, message);
    const keys = match && path(match.slice(1), value);
    if (!keys) continue;
    // If the key comes from an override or an extended file, fall back to its nearest parent, down to the service.
    for (let length = keys.length; length > 0; length--) {
      const part = keys.slice(0, length);
      if (hasPath(value, part)) return length === keys.length || length >= 2 ? part : null;
    }
    return null;
  }
  return null;
}

/** Suggests a valid key for the unknown key in a Compose error. */
export function suggestComposeKey(message: string): string | null {
  const row = ERROR_PATTERNS[0];
  const match = row && matchWording(row.wordings, message);
  const path = match && row?.path(match.slice(1), null);
  if (!path) return null;
  const extra = String(path.at(-1));
  if (path.length === 1) return findClosestMatch(extra, ROOT_KEYS);
  return path.length === 3 && path[0] === 'services' ? findClosestMatch(extra, SERVICE_KEYS) : null;
}
