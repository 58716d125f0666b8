// Plants generated secrets in every kind of source and every place of a Compose file, then deploys, rotates and fails
// the stack. No output and no stored byte may show one. The commands and routes come from the program's own tables.
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import * as fc from 'fast-check';
import { expect, it, onTestFinished } from 'vitest';
import { Redactor } from '../../src/adapters/process/redact.ts';
import { createEnvSecretProvider } from '../../src/adapters/secrets/env.ts';
import { createFileSecretProvider } from '../../src/adapters/secrets/file.ts';
import { createSopsSecretProvider } from '../../src/adapters/secrets/sops.ts';
import { sopsFiles } from '../../src/adapters/secrets/sops-decrypt.ts';
import { createSecretStores } from '../../src/adapters/secrets/store.ts';
import { createAgeEnvelope } from '../../src/adapters/vault/age.ts';
import { openVault } from '../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../src/adapters/vault/identity.ts';
import { App } from '../../src/app/app.ts';
import type { Command } from '../../src/cli/command.ts';
import { COMMANDS } from '../../src/cli/registry.ts';
import type { PullRequestMirror } from '../../src/ports/pull-request-mirror.ts';
import type { Receiver } from '../../src/ports/receiver.ts';
import type { Swarm } from '../../src/ports/swarm.ts';
import { API_PREFIX, type Route } from '../../src/server/api/route.ts';
import { ROUTES } from '../../src/server/api/routes.ts';
import { sealSops } from '../adapters/secrets/sops-encoder.ts';
import { QUIET_CALL } from '../app/quiet-call.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { startTestServer } from '../server/test-server.ts';
import { memoryFolder } from '../sim/memory-folder.ts';
import { MemoryForge } from '../sim/memory-forge.ts';
import { SimArchives } from '../sim/sim-archives.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { sweep } from '../sweep.ts';

const SEED = Number(process.env['WINDLASS_SEED'] ?? 126);
const IMAGE = 'windlass-test/web:1';

/** The sources whose values a Compose file reads as the variable of that name. */
const VARIABLES = ['VAULT', 'ENV', 'FILE', 'SOPS', 'STORE', 'DOTENV'] as const;
const FILES = ['ENV_FILE', 'OVERLAY_FILE', 'ABSOLUTE_FILE', 'SOPS_FILE'] as const;
type Source = (typeof VARIABLES)[number] | (typeof FILES)[number];
type Secrets = Readonly<Record<Source, string>>;

/** Every spelling of a secret keeps its letters and digits, so the search needs to know no spelling. */
const MARK = /Zq\d(?:vault|env|file|sops|store|dotenv|overlay|absolute)[a-z]*\d(?=x)/g;

/** Each secret has a `$`, both quotes, a backslash and, unless it is in an env file, several lines. */
async function generateSecrets(version: number, seed: number): Promise<Secrets> {
  const entries = [...VARIABLES, ...FILES].map(async (source, index) => {
    const lineBreak = source === 'DOTENV' || source === 'ENV_FILE' ? ' ' : '\n';
    const required = ['$', '"', "'", '\\', lineBreak];
    const extra = fc.constantFrom('', '$$', '$X', '&', '<', '#', ': ', '%', 'ü', '`', '*', '|', '\\n');
    const arbitrary = fc.tuple(fc.shuffledSubarray(required, { minLength: 5 }), fc.array(extra, { minLength: 5 }));
    const [[order, extras]] = await fc.sample(arbitrary, { seed: seed * 1_000 + version * 20 + index, numRuns: 1 });
    const mark = (part: number): string => `Zq${version}${source.toLowerCase().replace('_', '')}${part}x`;
    return [source, order.map((text, part) => mark(part) + extras[part] + text).join('') + mark(5)];
  });
  return Object.fromEntries(await Promise.all(entries));
}

const forEach = <T>(build: (text: string, name: string) => T): T[] =>
  VARIABLES.map((name) => build(`\${${name}}`, name));
const asMap = (prefix: string) => Object.fromEntries(forEach((text, name) => [prefix + name, `a=${text};`]));

function declareProject(isSwarm: boolean, host: string, greeting: string) {
  const hooks = [{ command: ['true', ...forEach((text) => text)], environment: asMap('HOOK_') }];
  const web = {
    image: IMAGE,
    entrypoint: ['run', ...forEach((text) => `--login=${text}`)],
    command: `serve ${greeting} ${forEach((text) => text).join(' ')}`,
    environment: { ...asMap('PLAIN_'), DATABASE: 'postgres://app:$VAULT@db/app', MINTED: '$MINTED' },
    env_file: [{ path: 'app.env' }],
    labels: asMap('label.'),
    healthcheck: { test: ['CMD', 'check', ...forEach((text) => text)] },
    logging: { driver: 'json-file', options: asMap('tag-') },
    sysctls: asMap('kernel.'),
    extra_hosts: ['$VAULT=192.0.2.1'],
    dns_search: ['$ENV'],
    hostname: '$FILE',
    user: '$SOPS',
    working_dir: '/$VAULT',
    secrets: ['overlay', 'absolute', 'sops', 'variable'],
    configs: ['inline'],
    volumes: ['data:/data', 'share:/share'],
    ...(isSwarm
      ? { deploy: { labels: asMap('service.') } }
      : {
          build: { context: 'image', args: asMap('ARG_'), labels: asMap('image.') },
          annotations: asMap('note.'),
          post_start: hooks,
          pre_stop: hooks,
        }),
  };
  return {
    services: { web },
    volumes: { data: {}, share: { driver_opts: { type: 'tmpfs', device: 'tmpfs', o: 'login=$SHARE' } } },
    configs: { inline: { content: forEach((text) => text).join('\n') } },
    secrets: {
      overlay: { file: 'key' },
      absolute: { file: join(host, 'key') },
      sops: { file: 'key.json' },
      variable: { environment: 'VAULT' },
    },
  };
}

const STACK = {
  apiVersion: 'windlass/v1',
  kind: 'Stack',
  vars: {
    VAULT: 'ref+vault://login',
    ENV: 'ref+env://WINDLASS_SECRET_LOGIN',
    FILE: 'ref+file://login',
    SOPS: 'ref+sops://shop/vars.json#login',
    STORE: 'pass://login',
    SHARE: 'ref+vault://share',
    MINTED: '@secret!',
  },
  hooks: { test: [{ exec: { service: 'web', command: 'printenv' } }] },
};
const JOB = { apiVersion: 'windlass/v1', kind: 'Job', context: 'exec', service: 'web', command: 'env', manual: true };

/** A simulated host with every source of secrets, a forge and a receiver of alerts. */
async function createHost(runtime: string) {
  const sim = new SimEnvironment();
  const host = mkdtempSync(join(memoryFolder(), 'wlt-host-'));
  mkdirSync(join(host, 'shop'));
  const archives = new SimArchives(sim);
  archives.volumes.set('shop_data', { file: 'content' });
  const sopsKey = await generateX25519Identity();
  const recipients = [await identityToRecipient(sopsKey)];
  const env: Record<string, string> = {};
  const forge = new MemoryForge();
  const alerts: unknown[] = [];
  const receiver: Receiver = {
    name: 'chat',
    kind: 'webhook',
    async send(notification) {
      alerts.push(notification);
      return { outcome: 'delivered' };
    },
  };
  const pullRequestMirror = {
    source: sim.source,
    fetch: async () => {},
    clear: async () => {},
    close: async () => {},
    findMergeBase: async () => sim.source.head,
  } satisfies PullRequestMirror;
  let vault: ReturnType<typeof openVault> | undefined;
  onTestFinished(() => {
    vault?.close();
    sim.dispose();
    rmSync(host, { recursive: true });
  });

  // The service prints every secret that it has ever had, as if it had saved them.
  const lines: { stream: 'stdout'; text: string }[] = [];
  const startPrinting = (secrets: Secrets): void => {
    for (const value of Object.values(secrets))
      for (const text of [...value.split('\n'), JSON.stringify(value)]) lines.push({ stream: 'stdout', text });
  };
  sim.world.execResult = () => ({ exitCode: 0, lines });
  const { engine } = sim.world;
  const emit = engine.emitContainerEvent.bind(engine);
  engine.emitContainerEvent = (container, action, ...rest) => {
    if (action === 'start') for (const line of lines) engine.appendLog(container, line);
    emit(container, action, ...rest);
  };

  /** Starts a new process, which knows no secret until it reads one. */
  function restart(): void {
    vault?.close();
    sim.useOverlay(host);
    const redactor = new Redactor();
    const identity = openAgeIdentity({ directory: sim.dir, redactor });
    const envelope = createAgeEnvelope(identity);
    const keys = { env: {}, identity: () => sopsKey, redactor };
    const stores = { pass: { command: ['cat', join(host, 'store')] } };
    const cache = sim.deps.state.controller.storeSecrets;
    vault = openVault({ directory: sim.dir, identity, clock: sim.clock, redactor });
    const swarm: Swarm = {
      ...sim.deps.swarm,
      async *taskLogs() {
        yield* lines;
      },
    };
    const nodePorts = new Map([['local', { ...sim.deps.nodePorts!.get('local')!, swarm }]]);
    archives.open({
      ...{ swarm, nodePorts },
      ...{ vault, envelope, forge, pullRequestMirror, receivers: [receiver] },
      providers: {
        env: createEnvSecretProvider({ env, allowed: [], redactor }),
        file: createFileSecretProvider({ directory: host, redactor }),
        sops: createSopsSecretProvider({ ...keys, blob: (oid, maxBytes) => sim.source.blob(oid, maxBytes) }),
        sopsFiles: sopsFiles(keys),
        store: createSecretStores({ stores, env: process.env, envelope, cache, redactor }),
      },
      settings: { ...sim.deps.settings, secretSchemes: ['pass'], timeoutMs: 10_000 },
      redact: (text) => redactor.redact(text),
      hide: (text) => redactor.add(text),
    });
  }

  const declare = (greeting: string) => ({
    'shop/compose.yaml': JSON.stringify(declareProject(runtime === 'swarm', host, greeting)),
  });

  async function plant(secrets: Secrets, greeting: string): Promise<void> {
    restart();
    const write = (path: string, text: string): void => writeFileSync(join(host, path), text, { mode: 0o600 });
    const encrypt = async (password: string) =>
      (await sealSops({ login: password }, { recipients, format: 'json' })).text;
    await sim.deps.vault!.put('login', 'fleet', secrets.VAULT);
    // The options of a volume cannot change, so this secret is never rotated.
    if (sim.source.head === null) await sim.deps.vault!.put('share', 'fleet', (await generateSecrets(0, SEED)).VAULT);
    env['WINDLASS_SECRET_LOGIN'] = secrets.ENV;
    write('login', secrets.FILE);
    write('store', secrets.STORE);
    write('shop/.env', `DOTENV=${quoteForEnvFile(secrets.DOTENV)}\n`);
    write('shop/app.env', `FROM_FILE=${quoteForEnvFile(secrets.ENV_FILE)}\n`);
    write('shop/key', secrets.OVERLAY_FILE);
    write('key', secrets.ABSOLUTE_FILE);
    const isFirst = sim.source.head === null;
    sim.source.push({
      ...declare(greeting),
      'shop/stack.yaml': JSON.stringify({ ...STACK, runtime }),
      'shop/image/Dockerfile': 'FROM windlass-test/busybox:1\n',
      'shop/show.job.yaml': JSON.stringify(JOB),
      'shop/vars.json': await encrypt(secrets.SOPS),
      'shop/key.json': await encrypt(secrets.SOPS_FILE),
    });
    if (!isFirst) await new App(sim.deps).vault.refresh({}, QUIET_CALL);
  }

  return { sim, forge, alerts, restart, declare, plant, startPrinting };
}

const quoteForEnvFile = (value: string): string => `"${value.replace(/["\\$]/g, '\\$&')}"`;

/** Fills the placeholders of a command's usage with samples. It returns one command line for each output format. */
function listInvocations(command: Command, samples: Readonly<Record<string, string>>): string[][] {
  const places = command.usage.replace(/--\S+( [A-Z]\S*)?/g, '').match(/[A-Z][A-Z=-]*/g) ?? [];
  const [least, most] = command.arity;
  const withOne = Math.min(most, Math.max(least, 1));
  // A command that changes something is slow, so it runs only once in each format.
  const counts = new Set(command.drains ? [withOne] : [least, withOne]);
  const flags = ['yes', 'steps', 'once', ...(command.drains ? ['verbose'] : [])]
    .filter((name) => command.flags?.[name])
    .map((name) => `--${name}`);
  if (command.flags?.['timeout']) flags.push('--timeout=2s');
  const formats = [[], ...(command.outputs ?? ['json']).map((format) => ['-o', format])];
  return [...counts].flatMap((count) => {
    const args = Array.from({ length: count }, (_, index) => samples[places[index] ?? ''] ?? 'shop');
    return formats.map((format) => [...command.path, ...args, ...flags, ...format]);
  });
}

function toUrl({ path, query = {} }: Route, samples: Readonly<Record<string, string>>): string {
  const fill = (name: string): string => samples[name.toUpperCase()] ?? 'shop';
  const names = Object.keys(query).filter((name) => query[name]?.isRequired || name.toUpperCase() in samples);
  const filled = path.replace('{id}', 'shop').replace(/\{(\w+)\}/g, (_, name: string) => fill(name));
  return `${API_PREFIX}${filled}?${names.map((name) => `${name}=${fill(name)}`).join('&')}`;
}

/** The only files that hold secrets in clear are those that a container mounts. */
const listStateFiles = (directory: string): string[] =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.parentPath.includes('/stacks/shop/decrypted'))
    .map((entry) => join(entry.parentPath, entry.name));

it.each(sweep(['compose', 'swarm'], ['compose']))(
  'shows and stores no secret of a %s stack',
  { timeout: 240_000 },
  async (runtime) => {
    const { sim, forge, alerts, restart, declare, plant, startPrinting } = await createHost(runtime);
    const leaks = new Map<string, string>();
    const outputs = new Map<string, string>();
    const search = (where: string, text: string): void => {
      outputs.set(where, text);
      const found = new Set(text.match(MARK)?.map((mark) => mark.slice(2, -1)));
      if (found.size > 0) leaks.set(where, [...found].join(' '));
    };
    const run = async (...argv: string[]) => {
      restart();
      const result = await windlass(sim, argv, { redact: sim.deps.redact, input: '' });
      search(`windlass ${argv.join(' ')}`, result.out + result.err);
      return result;
    };
    const searchState = (when: string): void => {
      for (const path of listStateFiles(sim.dir))
        search(`${path.slice(sim.dir.length + 1)} ${when}`, readFileSync(path, 'latin1'));
    };

    for (const version of [1, 2]) {
      const secrets = await generateSecrets(version, SEED);
      await plant(secrets, `greeting-${version}`);
      await run('plan');
      startPrinting(secrets);
      const applied = await run('apply', '--yes');
      expect(applied.code, applied.out + applied.err).toBe(0);
      searchState(`after deploy ${version}`);
    }
    for (const argv of ['hooks run shop test', 'job run shop show', 'backup shop']) await run(...argv.split(' '));
    const [archive] = JSON.parse((await run('backups', 'list', '-o', 'json')).out);

    // The third version fails under a controller, which also reports on a pull request.
    const secrets = await generateSecrets(3, SEED);
    await plant(secrets, 'greeting-3');
    startPrinting(secrets);
    sim.world.setBehaviour(IMAGE, { kind: 'unhealthy' });
    const tip = sim.source.head;
    forge.open({ headCommit: sim.source.push(declare('proposed')) });
    sim.source.push(declare('greeting-3'));
    sim.source.head = tip;
    restart();
    const controller = await startTestServer(sim);
    await controller.startController();
    for (let second = 0; second < 900 && (alerts.length === 0 || forge.comments.size === 0); second += 5)
      await sim.run(sim.clock.sleep(5_000));
    search('metrics', await (await controller.fetch('/metrics')).text());
    await controller.close();
    search('log', JSON.stringify(controller.log));
    search('alerts', JSON.stringify(alerts));
    search('comments', JSON.stringify([forge.commentsOn(1), [...forge.statuses.values()]]));
    searchState('after the failure');
    sim.world.setBehaviour(IMAGE, null);

    // A fourth version is pending, so that plans compare secrets.
    await plant(await generateSecrets(4, SEED), 'greeting-4');
    const [hook] = sim.deps.store.runs({ stack: 'shop' }).flatMap(({ hooks = [] }) => hooks);
    const samples = {
      ...{ STACK: 'shop', SERVICE: 'web', 'SERVICE=N': 'web=1', PHASE: 'test', JOB: 'show', KEY: 'login' },
      ...{ ARCHIVE: archive?.id, RUN: `${hook?.phase}-${hook?.startedAtMs}`, TIMEOUTMS: '1000' },
    };
    const call = async (route: Route): Promise<void> => {
      restart();
      const server = await startTestServer(sim);
      const response = await sim.run(server.fetch(toUrl(route, samples), { method: route.method }));
      // The stream of events never ends, so closing the server ends it.
      const body = response.text();
      if (route.id !== 'streamEvents') await sim.run(body);
      await server.close();
      search(`${route.method} ${route.path}`, (await body) + JSON.stringify(server.log));
    };
    const runAll = async (commands: readonly Command[]): Promise<void> => {
      const arguments_ = {
        ...samples,
        ID: archive?.id,
        FILE: join(sim.dir, 'written'),
        FOLDER: join(sim.dir, 'folder'),
      };
      for (const command of commands) for (const argv of listInvocations(command, arguments_)) await run(...argv);
    };
    // What only reads comes first, while there is most to show.
    const changes = ({ drains, flags, path }: Command): boolean =>
      Boolean(drains || flags?.['yes'] || path[0] === 'vault');
    for (const route of ROUTES.filter(({ method }) => method === 'GET')) await call(route);
    await runAll(COMMANDS.filter((command) => !changes(command)));
    for (const route of ROUTES.filter(({ method }) => method !== 'GET')) await call(route);
    await runAll(COMMANDS.filter(changes));
    searchState('at the end');

    expect(Object.fromEntries(leaks)).toEqual({});
    // The search must have seen the places that quote a service. The simulator runs no command in a Swarm task.
    const ofCommands = runtime === 'compose' ? ['windlass job log shop show', 'windlass hooks log shop test'] : [];
    for (const where of ['windlass logs shop', 'windlass history shop -o json', 'GET /stacks/{id}/logs', ...ofCommands])
      expect(outputs.get(where), where).toContain('[redacted]');
    for (const where of ['windlass plan --steps', 'windlass render shop', 'GET /plan'])
      expect(outputs.get(where), where).toContain('greeting-4');
    expect(alerts).not.toEqual([]);
    expect(outputs.get('comments')).toContain('### Plan');
  },
);
