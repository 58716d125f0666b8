// Follows the guide "Recover a lost host" for a host with a history: the shop with its database and its hand-made network,
// a stack that was restored, one that was moved, and a secret that was rotated after the last backup.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { SigningFixture } from '../cli/signing-fixture.ts';
import { docker } from '../e2e/fleet.ts';
import { GuideShell, readGuide } from '../integration/guides/lost-host.ts';
import { PROTECTED } from '../protect.ts';
import { Shop } from '../shop/shop.ts';

const ORDERS = 5;
const COMPOSE = `services:
  app:
    image: windlass-test/busybox:1
    network_mode: none
    command: [sleep, 1d]
    stop_signal: SIGKILL
    environment: { KEY: "\${KEY:-}" }
    volumes: [data:/data]
volumes: { data: {} }
`;

const runInApp = (stack: string, script: string): string => docker('exec', `${stack}-app-1`, 'sh', '-c', script);

it('comes back to its last state in four commands and one request', { timeout: 1_800_000 }, async () => {
  const people = new SigningFixture();
  onTestFinished(() => people.close());
  const disk = people.file('disk');
  const [settingsDir, overlay, origin] = [join(disk, 'etc'), join(disk, 'checkout'), people.file('fleet.git')];
  const shop = await Shop.create(overlay);
  // This also removes the other stacks, whose names start with the shop's.
  onTestFinished(() => shop.remove());
  const [wiki, blog, news] = [`${shop.name}-wiki`, `${shop.name}-blog`, `${shop.name}-news`];
  const inherited = Object.entries(process.env).filter(([name]) => name.startsWith('DOCKER_'));
  const env = { ...people.env, DOCKER_CONFIG: join(homedir(), '.docker'), ...Object.fromEntries(inherited) };
  const shell = new GuideShell(people.folder, env, { [`${shop.name}-`]: '' });
  const onHost = (command: string): Promise<string> => shell.succeed(command, settingsDir);
  const inClone = (command: string): Promise<string> => shell.succeed(command, people.fleet);
  const commit = (files: Readonly<Record<string, string>>): void => {
    for (const [path, text] of Object.entries(files)) people.commitFile(path, text);
    PROTECTED.write(people.fleet);
    people.git('add', '--all');
    people.git('commit', '-q', '-m', 'Protect the stacks');
  };
  // The gate would back the stack up after its move, for the update that rotates the secret.
  const declareBlog = (name: string): string =>
    `apiVersion: windlass/v1\nkind: Stack\nname: ${name}\nsafeUpdates: false\nvars: { KEY: "ref+vault://PAYMENT_KEY" }\n`;
  const readEdge = (): string =>
    docker('network', 'inspect', '--format', '{{json .IPAM.Config}} {{json .Labels}}', `${shop.name}-edge`);
  docker('network', 'rm', `${shop.name}-edge`);
  docker(
    'network',
    'create',
    '--subnet',
    '10.213.77.0/24',
    '--gateway',
    '10.213.77.1',
    '--label',
    'zone=edge',
    `${shop.name}-edge`,
  );
  const edge = readEdge();

  commit({
    ...shop.render(),
    [`${wiki}/compose.yaml`]: COMPOSE,
    [`${blog}/compose.yaml`]: COMPOSE,
    [`${blog}/stack.yaml`]: declareBlog(blog),
  });
  people.signAs('anna');
  const anchor = await people.windlass(['trust', 'init', '--admin', `anna=${people.file('anna.pub')}`]);
  expect(anchor.code, anchor.err).toBe(0);
  people.sh('git', 'init', '-q', '--bare', '-b', 'main', origin);
  people.git('remote', 'add', 'origin', origin);
  people.git('push', '-q', 'origin', 'main');
  mkdirSync(settingsDir);
  writeFileSync(
    join(settingsDir, 'windlass.yaml'),
    `apiVersion: windlass/v1
kind: Controller
state: ${join(disk, 'state')}
overlay: ${overlay}
sources: [{ url: "${origin}", status: {} }]
reconcile: { settle: 1s }
archives: { replicas: [{ name: offsite, kind: dir, directory: ${people.file('offsite')} }] }
${anchor.out}
`,
  );
  await onHost(`printf revoked-value | windlass vault set PAYMENT_KEY --scope stack/${blog}`);
  await onHost('windlass run --once');
  for (let count = 0; count < ORDERS; count++) expect(await shop.client.write()).toBe(true);
  runInApp(blog, 'echo post > /data/rows');
  runInApp(wiki, 'echo page > /data/rows');
  await onHost(`windlass backup ${shop.name}`);
  const good = (await onHost(`windlass backup ${wiki} 2>/dev/null`)).trim();
  runInApp(wiki, 'echo spam > /data/rows');
  await onHost(`windlass backup ${wiki}`);
  await inClone(`windlass request restore ${wiki} --archive ${good} --allow-unknown --push --yes`);
  await inClone(`windlass request move ${blog} --target ${news} --push --yes`);
  await onHost('windlass run --once');
  people.git('pull', '-q', '--ff-only', 'origin', 'main');
  commit({ [`${blog}/stack.yaml`]: declareBlog(news) });
  people.git('push', '-q', 'origin', 'main');
  await onHost(`printf current-value | windlass vault set PAYMENT_KEY --scope stack/${news}`);
  await onHost(`windlass resume ${news} && windlass run --once`);
  await onHost(readGuide('Prepare')[0]!.command);

  await shop.remove();
  rmSync(disk, { recursive: true });

  const steps = readGuide('Recover from a script');
  expect(steps).toHaveLength(4);
  const [bootstrap, request, start, check] = steps;
  const report = await shell.succeed(bootstrap!.command, people.folder);
  shell.compare(request!.shown, await inClone(`${/^ {2}(windlass request recover .*)$/m.exec(report)?.[1]} --yes`));
  await shell.follow([start!], settingsDir);
  const table = await onHost(check!.command);

  for (const stack of [shop.name, news])
    expect(table, shell.transcript).toMatch(new RegExp(`^${stack} +True +Succeeded`, 'm'));
  expect(docker('exec', shop.databaseContainer, 'psql', '-qtAU', 'shop', '-c', 'select count(*) from orders')).toBe(
    `${ORDERS}`,
  );
  expect(await shop.client.listMissing('uploads')).toEqual([]);
  expect(await shop.client.write()).toBe(true);
  expect(readEdge()).toBe(edge);
  expect(runInApp(wiki, 'cat /data/rows')).toBe('page');
  expect(runInApp(news, 'cat /data/rows; echo $KEY')).toBe('post\ncurrent-value');
  expect(docker('ps', '--all', '--quiet', '--filter', `name=${blog}`)).toBe('');
  expect(shell.transcript).not.toMatch(/revoked-value|current-value/);
  await onHost(`windlass backups drill ${shop.name}`);
  expect(table).toMatch(new RegExp(`^${wiki} .*Held`, 'm'));
  shell.compare(readGuide('If something changed after the last backup')[0]!.shown, report);
});
