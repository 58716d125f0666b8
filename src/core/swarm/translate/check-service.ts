// The values and combinations in a service that Swarm rejects, or treats differently from Compose.
import type { ComposeProject, ComposeService } from '../../compose/project.ts';
import { getAt } from '../../json.ts';
import type { Path } from '../../spec/yaml.ts';
import { getReplicas, isJobMode } from './deploy.ts';
import type { GetWritten, KeyFinding } from './key-finding.ts';
import { getAttachments, listPublishedPorts } from './networks.ts';

const SERVICE_NAME = /^[a-z0-9](?:[\w-]*[a-z0-9])?$/i;
export const MAX_NAME_LENGTH = 63;
const MIN_MEMORY_BYTES = 4 * 1024 * 1024;
const CONSTRAINT = /^\s*[a-z_][\w.-]+\s*[=!]=\s*\S/i;
const CONSTRAINT_KEY = /^\s*(?:node\.(?:id|hostname|ip|role|platform\.(?:os|arch))\s*[=!]|(?:node|engine)\.labels\.)/i;

const CHOICES: Readonly<Record<string, readonly string[]>> = {
  mode: ['replicated', 'global', 'replicated-job', 'global-job'],
  endpoint_mode: ['vip', 'dnsrr'],
  'restart_policy.condition': ['none', 'on-failure', 'any'],
  'update_config.failure_action': ['pause', 'continue', 'rollback'],
  'rollback_config.failure_action': ['pause', 'continue'],
};

interface Report {
  invalid(path: Path, problem: string, help: string): void;
  ignored(path: Path, problem: string, help: string): void;
}

export function checkService(
  project: ComposeProject,
  namespace: string,
  key: string,
  getWritten: GetWritten,
): KeyFinding[] {
  const findings: KeyFinding[] = [];
  const add = (severity: KeyFinding['severity'], code: string) => (path: Path, problem: string, help: string) =>
    findings.push({ severity, code, summary: `service ${key} ${problem}`, help, path: ['services', key, ...path] });
  const report: Report = { invalid: add('error', 'SWARM_SPEC_INVALID'), ignored: add('warning', 'SWARM_KEY_IGNORED') };
  const service = project.services[key] ?? {};
  const name = `${namespace}_${key}`;
  if (!SERVICE_NAME.test(name) || name.length > MAX_NAME_LENGTH)
    report.invalid(
      [],
      `would be named ${name}, which Swarm rejects`,
      `use at most ${MAX_NAME_LENGTH} letters, digits, \`-\` and \`_\`, and end with a letter or digit`,
    );
  if (!service.image)
    report.invalid(
      service.build ? ['build'] : [],
      'has no `image`, and Swarm builds none',
      'push the image to a registry, and name it in `image`',
    );
  checkReferences(project, service, report);
  checkDeploy(service, report);
  checkResources(service, report);
  checkRestart(service, report);
  checkPorts(service, report);
  const mounts = getWritten(['services', key, 'volumes']);
  if (Array.isArray(mounts) && mounts.some((mount) => mount?.bind?.create_host_path === true))
    report.ignored(['volumes'], 'sets `create_host_path`, which Swarm ignores', 'create the path on each node');
  return findings;
}

/**
 * Checks that the networks, volumes, configs and secrets of a service are declared. Compose's own check is switched
 * off, because it also rejects keys that Swarm ignores.
 */
function checkReferences(project: ComposeProject, service: ComposeService, report: Report): void {
  const check = (
    section: 'networks' | 'volumes' | 'configs' | 'secrets',
    name: string,
    item: string | number,
  ): void => {
    if (Object.hasOwn(project[section] ?? {}, name)) return;
    const problem = `uses the undefined ${section.slice(0, -1)} ${name}`;
    report.invalid([section, item], problem, `declare it in the top-level \`${section}\``);
  };
  for (const name of Object.keys(getAttachments(service))) if (name !== 'default') check('networks', name, name);
  for (const section of ['configs', 'secrets'] as const)
    for (const [index, { source }] of (service[section] ?? []).entries()) check(section, source, index);
  for (const [index, { type, source }] of (service.volumes ?? []).entries())
    if (source && (type === 'volume' || (type === 'cluster' && !source.startsWith('group:'))))
      check('volumes', source, index);
}

function checkDeploy(service: ComposeService, report: Report): void {
  const { deploy = {} } = service;
  for (const [name, choices] of Object.entries(CHOICES)) {
    const path = name.split('.');
    const value = String(getAt(deploy, path) ?? '');
    if (value && !choices.includes(name === 'endpoint_mode' ? value.toLowerCase() : value))
      report.invalid(['deploy', ...path], `has an unknown \`deploy.${name}\``, `use one of ${choices.join(', ')}`);
  }
  const replicas = getReplicas(service);
  if (replicas !== undefined && deploy.mode?.startsWith('global'))
    report.invalid(
      ['deploy', 'replicas'],
      `has a replica count, but \`mode: ${deploy.mode}\` runs one task on each node`,
      'remove the count, from stack.yaml too, or change the mode',
    );
  if (deploy.update_config && isJobMode(deploy.mode))
    report.invalid(['deploy', 'update_config'], 'is a job, and a job cannot have `update_config`', 'remove it');
  for (const [index, constraint] of (deploy.placement?.constraints ?? []).entries()) {
    const path = ['deploy', 'placement', 'constraints', index];
    if (!CONSTRAINT.test(constraint))
      report.invalid(path, 'has a malformed constraint', 'write KEY == VALUE or KEY != VALUE');
    else if (!CONSTRAINT_KEY.test(constraint))
      report.invalid(
        path,
        'has a constraint on an unknown attribute, which no node can satisfy',
        'use node.id, node.hostname, node.ip, node.role, node.platform.os, node.platform.arch, node.labels.NAME or engine.labels.NAME',
      );
  }
  const test = service.healthcheck?.test?.[0];
  if (test !== undefined && !['CMD', 'CMD-SHELL', 'NONE'].includes(test))
    report.ignored(['healthcheck', 'test'], 'has a test that Docker ignores', 'begin the list with CMD or CMD-SHELL');
}

function checkResources(service: ComposeService, report: Report): void {
  const spellings = [
    ['mem_limit', 'limits', 'memory'],
    ['mem_reservation', 'reservations', 'memory'],
    ['cpus', 'limits', 'cpus'],
    ['pids_limit', 'limits', 'pids'],
  ] as const;
  for (const [older, section, name] of spellings) {
    const path = ['deploy', 'resources', section, name];
    const value = service.deploy?.resources?.[section]?.[name];
    if (value !== undefined && service[older] !== undefined && Number(value) !== Number(service[older]))
      report.invalid([older], `sets \`${older}\` and \`${path.join('.')}\` to different values`, `remove \`${older}\``);
    const amount = Number(value ?? service[older] ?? 0);
    if (name === 'memory' && amount !== 0 && amount < MIN_MEMORY_BYTES)
      report.invalid(value ? path : [older], 'asks for less than 4 MiB of memory', 'add a unit, as in 512M');
  }
}

function checkRestart({ restart, deploy }: ComposeService, report: Report): void {
  if (!restart) return;
  if (deploy?.restart_policy)
    report.ignored(['restart'], 'has `deploy.restart_policy`, so Swarm ignores `restart`', 'remove `restart`');
  else if (restart === 'no')
    report.ignored(
      ['restart'],
      'has `restart: "no"`, which Swarm ignores: it restarts the service',
      'set `deploy.restart_policy.condition: none`, or `deploy.mode: replicated-job`',
    );
  else if (!/^(?:always|unless-stopped|on-failure(?::\d+)?)$/.test(restart))
    report.invalid(['restart'], 'has an unknown `restart` policy', 'use `deploy.restart_policy`');
}

function checkPorts(service: ComposeService, report: Report): void {
  for (const [index, port] of (service.ports ?? []).entries()) {
    const path = ['ports', index];
    const { mode = 'ingress', protocol = 'tcp' } = port;
    if (listPublishedPorts(port).length === 0)
      report.invalid(path, 'publishes an invalid port', 'use a number up to 65535, or a range such as 8000-8010');
    if (!['tcp', 'udp', 'sctp'].includes(protocol.toLowerCase()))
      report.invalid(path, 'publishes a port with an unknown protocol', 'use tcp, udp or sctp');
    if (mode !== 'ingress' && mode !== 'host')
      report.invalid(path, 'publishes a port with an unknown mode', 'use ingress or host');
    if (mode === 'ingress' && service.deploy?.endpoint_mode?.toLowerCase() === 'dnsrr')
      report.invalid(
        path,
        'publishes a port through the ingress mesh, which `endpoint_mode: dnsrr` rules out',
        'use the long syntax with `mode: host`, or remove `endpoint_mode`',
      );
  }
}
