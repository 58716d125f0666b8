// Translates the keys of a service that describe its containers.
import type { ComposeHealthcheck, ComposeService } from '../../compose/project.ts';
import { LABELS } from '../../state/labels.ts';
import type { ContainerSpec } from '../objects.ts';
import { compareText, omitEmpty, toNanoseconds, toNonZero, withNamespace } from './values.ts';

/**
 * Labels that Windlass adds to make Compose recreate a container. They are dropped on Swarm, where they would only
 * restart the tasks of an adopted stack.
 */
const COMPOSE_ONLY_LABELS: readonly string[] = [LABELS.content, LABELS.build, LABELS.definition];

/** Builds the container spec, without mounts, configs and secrets. `writtenHosts` is `extra_hosts` as written. */
export function translateContainer(namespace: string, service: ComposeService, writtenHosts: unknown): ContainerSpec {
  const labels = Object.entries<string>(service.labels ?? {}).filter(([name]) => !COMPOSE_ONLY_LABELS.includes(name));
  const { file, registry } = service.credential_spec ?? {};
  const added = normalizeCapabilities(service.cap_add);
  return {
    Image: normalizeImage(service.image ?? ''),
    Labels: withNamespace(namespace, Object.fromEntries(labels)),
    // `docker stack deploy` always sends this object, and Swarm replaces the tasks if it disappears.
    Privileges: omitEmpty({ CredentialSpec: omitEmpty({ File: file, Registry: registry }) }),
    ...(service.init === undefined ? {} : { Init: service.init }),
    ...omitEmpty({
      Command: service.entrypoint,
      Args: service.command,
      Hostname: service.hostname,
      Env: Object.entries(service.environment ?? {})
        .map(([name, value]) => (value === null ? name : `${name}=${value}`))
        .sort(compareText),
      Dir: service.working_dir,
      User: service.user,
      Groups: service.group_add?.map(String),
      StopSignal: service.stop_signal,
      StopGracePeriod: toNanoseconds(service.stop_grace_period),
      TTY: service.tty,
      OpenStdin: service.stdin_open,
      ReadOnly: service.read_only,
      Hosts: translateHosts(service.extra_hosts ?? [], writtenHosts),
      DNSConfig: omitEmpty({ Nameservers: service.dns, Search: service.dns_search, Options: service.dns_opt }),
      Isolation: service.isolation,
      Sysctls: service.sysctls,
      CapabilityAdd: added,
      CapabilityDrop: normalizeCapabilities(service.cap_drop).filter((name) => !added.includes(name)),
      Ulimits: translateUlimits(service.ulimits),
      OomScoreAdj: toNonZero(service.oom_score_adj),
    }),
    ...(service.healthcheck ? { Healthcheck: translateHealthcheck(service.healthcheck) } : {}),
  };
}

/** Docker's client sends the short name of an image, and `latest` if it has neither a tag nor a digest. */
function normalizeImage(image: string): string {
  const name = image.replace(/^(?:index\.)?docker\.io\//, '').replace(/^library\/(?=[^/]+$)/, '');
  return /[:@][^/]*$/.test(name) ? name : `${name}:latest`;
}

function normalizeCapabilities(written: readonly string[] = []): readonly string[] {
  const names = written.map((name) => name.trim().toUpperCase());
  if (names.includes('ALL')) return ['ALL'];
  return [...new Set(names.map((name) => (name.startsWith('CAP_') ? name : `CAP_${name}`)))].sort();
}

/** Compose sorts the entries, while `docker stack deploy` keeps the order of a list. */
function translateHosts(entries: readonly string[], written: unknown): readonly string[] {
  const order = Array.isArray(written) ? written.map((entry) => String(entry).replace(/[:=]/, '=')) : [];
  const getName = (entry: string): string => entry.slice(0, entry.indexOf('='));
  const rank = (entry: string): number => {
    const sameName = order.findIndex((other) => getName(other) === getName(entry));
    return [order.indexOf(entry), sameName].find((index) => index >= 0) ?? order.length;
  };
  return entries
    .toSorted((a, b) => rank(a) - rank(b))
    .map((entry) => `${entry.slice(entry.indexOf('=') + 1)} ${getName(entry)}`);
}

function translateHealthcheck(check: ComposeHealthcheck): object {
  if (check.disable) return { Test: ['NONE'] };
  return omitEmpty({
    Test: check.test,
    Interval: toNonZero(toNanoseconds(check.interval)),
    Timeout: toNonZero(toNanoseconds(check.timeout)),
    StartPeriod: toNonZero(toNanoseconds(check.start_period)),
    StartInterval: toNonZero(toNanoseconds(check.start_interval)),
    Retries: toNonZero(check.retries),
  });
}

const translateUlimits = (ulimits: ComposeService['ulimits'] = {}): readonly object[] =>
  Object.entries(ulimits)
    .sort(([a], [b]) => compareText(a, b))
    .map(([Name, limit]) =>
      typeof limit === 'number'
        ? { Name, Soft: limit, Hard: limit }
        : { Name, Soft: limit.soft ?? 0, Hard: limit.hard ?? 0 },
    );
