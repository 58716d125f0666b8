// The translation of a stack for Swarm, from its files to specs, digests and diagnostics.
// test/integration/swarm-specs.test.ts compares the specs with those of the real `docker stack deploy`.

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { listAmbiguousVariables } from '../../../src/core/render/interpolation.ts';
import { maskValue } from '../../../src/core/render/secrets/secret-values.ts';
import { encodeToken } from '../../../src/core/render/secrets/token.ts';
import { maskSpec } from '../../../src/core/swarm/mask-spec.ts';
import { checkSwarmProject } from '../../../src/core/swarm/translate/check-project.ts';
import { translateService } from '../../../src/core/swarm/translate/service.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { resolveStack, SWARM_STACK } from './resolve-stack.ts';

const translate = (service: object) =>
  translateService({ services: { web: { image: 'web:1', ...service } } }, 'shop', 'web');
const check = (service: object, rest: object = {}) =>
  checkSwarmProject({ services: { web: { image: 'web:1', ...service } }, ...rest }, 'shop', () => undefined).map(
    ({ severity, path }) => `${severity} ${path.join('.').replace('services.web.', '')}`,
  );

describe('a service spec', () => {
  it('has the names, labels and empty sections of docker stack deploy', () => {
    const Labels = { 'com.docker.stack.namespace': 'shop' };
    expect(translate({ labels: { 'dev.windlass.content': 'a digest' } })).toEqual({
      Name: 'shop_web',
      Labels: { ...Labels, 'com.docker.stack.image': 'web:1' },
      TaskTemplate: {
        ContainerSpec: { Image: 'web:1', Labels, Privileges: {} },
        Resources: {},
        Placement: {},
        Networks: [{ Target: 'shop_default', Aliases: ['web'] }],
      },
      Mode: { Replicated: {} },
      EndpointSpec: {},
    });
  });

  it('takes the Compose keys that docker stack deploy rejects, where Swarm has an equivalent', () => {
    const limits = { cpus: 0.5, mem_limit: '8388608', mem_reservation: '4194304', pids_limit: 9 };
    expect(translate({ ...limits, scale: 0, group_add: ['audio'], dns_opt: ['ndots:1'] })).toMatchObject({
      Mode: { Replicated: { Replicas: 0 } },
      TaskTemplate: {
        ContainerSpec: { Groups: ['audio'], DNSConfig: { Options: ['ndots:1'] } },
        Resources: { Limits: { NanoCPUs: 5e8, MemoryBytes: 8388608, Pids: 9 }, Reservations: { MemoryBytes: 4194304 } },
      },
    });
  });

  it.each([
    ['docker.io/library/nginx', 'nginx:latest'],
    ['registry.invalid:5000/library/web', 'registry.invalid:5000/library/web:latest'],
    ['web@sha256:00', 'web@sha256:00'],
  ])('spells the image %s as the Docker client does', (image, expected) => {
    expect(translate({ image }).TaskTemplate.ContainerSpec.Image).toBe(expected);
  });

  it.each([
    ['no', undefined],
    ['unless-stopped', { Condition: 'any' }],
    ['on-failure:3', { Condition: 'on-failure', MaxAttempts: 3 }],
  ])('translates restart: %s', (restart, policy) => {
    expect(translate({ restart }).TaskTemplate.RestartPolicy).toEqual(policy);
  });
});

describe('the check of a project', () => {
  it.each<[object, string[]]>([
    [{ a_future_key: 1, constructor: 1 }, ['error a_future_key', 'error constructor']],
    [{ deploy: { update_config: { a_future_key: 1 } } }, ['error deploy.update_config.a_future_key']],
    [{ volumes: [{ type: 'bind', bind: { recursive: 'disabled' } }] }, ['error volumes.0.bind.recursive']],
    [{ 'x-note': 1, command: null, deploy: { resources: {} } }, []],
    [{ privileged: true, cpuset: '0' }, ['warning privileged', 'error cpuset']],
    [{ image: undefined, build: { context: '.' } }, ['warning build', 'error build']],
    [{ restart: 'no' }, ['warning restart']],
    [{ restart: 'always', deploy: { restart_policy: { condition: 'none' } } }, ['warning restart']],
    [{ ports: [{ host_ip: '127.0.0.1' }, { host_ip: '0.0.0.0' }] }, ['warning ports.0.host_ip']],
    [{ ports: [{ published: '70000' }] }, ['error ports.0']],
    [{ ports: [{ mode: 'host' }, { mode: 'ingress' }], deploy: { endpoint_mode: 'dnsrr' } }, ['error ports.1']],
    [{ deploy: { mode: 'global', replicas: 0 } }, ['error deploy.replicas']],
    [{ deploy: { mode: 'global-job', update_config: {} } }, ['error deploy.update_config']],
    [{ deploy: { restart_policy: { condition: 'always' } } }, ['error deploy.restart_policy.condition']],
    [
      { deploy: { placement: { constraints: ['node.role != worker', 'node.role=manager', 'node.zone==a'] } } },
      ['error deploy.placement.constraints.1', 'error deploy.placement.constraints.2'],
    ],
    [
      { deploy: { placement: { constraints: [`node.id==${encodeToken('ref+env://A')}`] } } },
      ['error deploy.placement'],
    ],
    [{ mem_limit: '512' }, ['error mem_limit']],
    [{ cpus: 1, deploy: { resources: { limits: { cpus: 2 } } } }, ['error cpus']],
    [{ networks: { absent: null }, secrets: [{ source: 'absent' }] }, ['error networks.absent', 'error secrets.0']],
  ])('of %j finds %j', (service, expected) => expect(check(service)).toEqual(expected));

  it('refuses a network that Swarm cannot create', () => {
    expect(check({}, { networks: { default: { name: 'n'.repeat(64) } } })).toEqual(['error networks.default.name']);
    expect(check({}, { networks: { default: { driver: 'bridge' } } })).toEqual(['error networks.default.driver']);
  });
});

describe('a masked spec', () => {
  const masking = { salt: 'salt', secretValues: ['from-the-vault'], maskedValues: ['abcd'] };
  const service = {
    command: ['--token=from-the-vault', 'abcd', 'abcde'],
    environment: { DB_PASSWORD: 'a=b', MODE: 'fast', PASSED: null },
    logging: { driver: 'splunk', options: { 'splunk-token': 'hidden' } },
  };
  const masked = maskSpec(translate(service), masking);
  const mask = (text: string) => maskValue('salt', text);

  it('keeps only the values that are no secrets', () => {
    expect(masked.TaskTemplate).toMatchObject({
      ContainerSpec: {
        Args: [mask('--token=from-the-vault'), mask('abcd'), 'abcde'],
        Env: [`DB_PASSWORD=${mask('a=b')}`, 'MODE=fast', 'PASSED'],
      },
      LogDriver: { Name: 'splunk', Options: { 'splunk-token': mask('hidden') } },
    });
  });
});

it('finds the variables of an env file that Compose and docker stack deploy read differently', () => {
  const text = 'PLAIN=a b\r\nQUOTED="a"\nDOLLAR=a$b\nNOTE=a # b\nHASH=a#b\nOPEN="a\n';
  expect(listAmbiguousVariables(text)).toEqual(['QUOTED', 'DOLLAR', 'NOTE', 'OPEN']);
});

describe('resolving a stack', () => {
  let sim: SimEnvironment;
  beforeEach(() => {
    sim = new SimEnvironment();
  });
  afterEach(() => sim.dispose());
  const resolveWeb = async (keys: string) =>
    (await resolveStack(sim, 'shop', { 'compose.yaml': `services: { web: { image: web, ${keys} } }` })).resolved!;
  const listDiagnostics = async (files: Record<string, string>) =>
    (await resolveStack(sim, 'shop', files)).diagnostics.map(
      ({ code, place }) => `${code} ${place?.file.replace('stacks/shop/', '')}:${place?.line}:${place?.column}`,
    );

  it('keeps a secret in the model only, and notices its change', async () => {
    const first = await resolveWeb('environment: { PASSWORD: first-pa$$sword }, command: [run, first-pa$$sword]');
    expect(JSON.stringify(first.desired)).not.toContain('first-pa');
    expect((await first.model()).swarm?.services.get('web')?.TaskTemplate.ContainerSpec).toMatchObject({
      Env: ['PASSWORD=first-pa$sword'],
      Args: ['run', 'first-pa$sword'],
    });
    const second = await resolveWeb('environment: { PASSWORD: other-pa$$sword }, command: [run, first-pa$$sword]');
    expect(second.desired.digest).not.toBe(first.desired.digest);
  });

  it('tells scaling from a change, and ignores what Swarm ignores', async () => {
    const { desired } = await resolveWeb('deploy: { replicas: 1 }');
    const scaled = (await resolveWeb('deploy: { replicas: 2 }')).desired;
    expect(scaled.digest).not.toBe(desired.digest);
    expect(scaled.digestUnscaled).toBe(desired.digestUnscaled);
    const named = await resolveWeb('container_name: web, depends_on: [absent], deploy: { replicas: 2 }');
    expect(named.desired.digest).toBe(scaled.digest);
  });

  it('reports a key where it is written: in the last file, in an anchor or in a list', async () => {
    const diagnostics = await listDiagnostics({
      'stack.yaml': `${SWARM_STACK}files: [a.yaml, b.yaml]\n`,
      'a.yaml':
        'x-base: &base\n  privileged: true\nservices:\n  web:\n    <<: *base\n    image: web\n    shm_size: 1g\n    ports:\n      - 80:80\n      - 127.0.0.1:81:81\n',
      'b.yaml': 'services:\n  web:\n    shm_size: 2g\n',
    });
    expect(diagnostics.sort()).toEqual(
      ['a.yaml:10:9', 'a.yaml:2:3', 'b.yaml:3:5'].map((at) => `SWARM_KEY_IGNORED ${at}`),
    );
  });

  it('refuses the settings of Windlass that cannot work', async () => {
    const web = 'services:\n  web:\n    image: web\n';
    expect(await listDiagnostics({ 'compose.yaml': `${web}    x-windlass:\n      drain: { delay: 1s }\n` })).toEqual([
      'SWARM_KEY_UNSUPPORTED compose.yaml:5:7',
    ]);
    const settings = 'healStoppedAfter: 1m\nports:\n  web: ["80:80", "127.0.0.1:81:81"]\n';
    expect(await listDiagnostics({ 'compose.yaml': web, 'stack.yaml': SWARM_STACK + settings })).toEqual([
      'SWARM_KEY_UNSUPPORTED stack.yaml:4:19',
      'SWARM_KEY_UNSUPPORTED stack.yaml:6:18',
    ]);
  });

  it('reads no override file that is not listed', async () => {
    const { resolved } = await resolveStack(sim, 'shop', {
      'compose.yaml': 'services: { web: { image: web } }',
      'compose.override.yaml': 'services: { web: { image: development } }',
    });
    expect(resolved?.desired.services[0]?.image).toBe('web');
  });

  it.each([
    ['provider: { type: cloud }', ['COMPOSE_KEY_UNSUPPORTED compose.yaml:4:5']],
    ['pull_policy: daily', ['PULL_POLICY_IGNORED compose.yaml:4:5']],
    ['pull_policy: weekly', ['PULL_POLICY_IGNORED compose.yaml:4:5']],
    ['pull_policy: every_12h', ['PULL_POLICY_IGNORED compose.yaml:4:5']],
    ['pull_policy: always', []],
  ])('checks `%s` in a Compose project', async (line, expected) => {
    const diagnostics = await listDiagnostics({
      'stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\n',
      'compose.yaml': `services:\n  web:\n    image: web\n    ${line}\n`,
    });
    expect(diagnostics).toEqual(expected);
  });

  it('warns about a Swarm file that runs as a Compose project', async () => {
    const diagnostics = await listDiagnostics({
      'stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\n',
      'compose.yaml':
        'services:\n  web:\n    image: web\n    deploy:\n      replicas: 2\n      labels: { route: shop }\n',
    });
    expect(diagnostics).toEqual(['SWARM_FILE_ON_COMPOSE compose.yaml:6:7']);
  });
});
