// Tests a team's restore on a real Gitea with a protected main branch and a real engine, under every merge style.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, onTestFailed } from 'vitest';
import { docker, Fleet, until } from '../e2e/fleet.ts';
import { type Gitea, type GiteaRepository, type MergeStyle, startGitea } from '../gitea.ts';
import { PROGRAM, warmStart } from '../program.ts';
import { PROTECTED } from '../protect.ts';
import { sweep } from '../sweep.ts';

const STACK = 'wlt-pr-shop';
const CONTAINER = `${STACK}-web-1`;
const SIGNERS = ['anna', 'bert', 'cleo'];
const COMPOSE = `services:
  web:
    image: windlass-test/busybox:1
    command: sleep 1d
    user: "0"
    network_mode: none
    stop_grace_period: 0s
    volumes: [data:/data]
volumes: { data: {} }
`;

let gitea: Gitea;
let repository: GiteaRepository;
let fleet: Fleet;
let archive: string;
let log = '';
let stopController = async (): Promise<void> => {};
let files = 0;
let last: { id: string; replacedOrders: string };

const inFolder = (...path: string[]): string => join(fleet.dir, ...path);

/** Runs a program in a signer's own clone and home directory, which know nothing of the controller. */
async function runAs(user: string, program: string, ...args: string[]): Promise<string> {
  const env = { PATH: process.env['PATH'], HOME: inFolder(user), GIT_CONFIG_NOSYSTEM: '1', ...warmStart };
  const [file, argv] = program === 'windlass' ? [process.execPath, [PROGRAM, ...args]] : [program, args];
  return (await promisify(execFile)(file, argv, { cwd: inFolder(user, 'fleet'), env })).stdout.trim();
}

async function runOnHost(...args: string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, [PROGRAM, ...args], { cwd: inFolder('host') })).stdout.trim();
}

/** Only the repository's owner, who signs nothing, may bypass the protection. */
const commitToMain = (path: string, text: string) =>
  repository.api('POST', `/contents/${path}`, { content: Buffer.from(text).toString('base64') });

const requireStatus = (isRequired: boolean) =>
  repository.api('PATCH', '/branch_protections/main', {
    enable_status_check: isRequired,
    status_check_contexts: ['windlass'],
  });

interface Pull {
  readonly number: number;
  readonly head: { readonly sha: string };
}

async function findOpenPull(): Promise<Pull> {
  const pulls = await repository.api<Pull[]>('GET', '/pulls?state=open');
  expect(pulls).toHaveLength(1);
  return pulls[0]!;
}

/** Waits for the status, which is written after the comment, and returns the controller's only comment. */
async function waitForReport(pull: Pull, state: string, description: RegExp): Promise<string> {
  await until(
    () => repository.listStatuses(pull.head.sha),
    ([status, ...others]) => status?.state === state && description.test(status.description) && others.length === 0,
  );
  const comments = await repository.listComments(pull.number);
  expect(comments.map(({ author }) => author)).toEqual(['controller']);
  return comments[0]!.body;
}

/** Moves main first where the style allows it, so that a rebase has to rewrite the signed commit. */
async function merge(pull: Pull, style: MergeStyle): Promise<void> {
  if (style !== 'fast-forward-only') await commitToMain(`notes/${++files}.txt`, 'main has moved');
  const tip = await repository.merge(pull.number, style);
  await runAs('anna', 'git', 'fetch', '-q', 'origin');
  const isKept = (await runAs('anna', 'git', 'rev-list', tip)).includes(pull.head.sha);
  expect(isKept).toBe(style === 'merge' || style === 'fast-forward-only');
}

const request = (source = 'latest') =>
  runAs('anna', 'windlass', 'request', 'restore', STACK, '--archive', source, '--pr', '--yes');
const approveTwice = (id: string) =>
  Promise.all(['bert', 'cleo'].map((user) => runAs(user, 'windlass', 'approve', id, '--push', '--yes')));
const writeOrders = (text: string) => docker('exec', CONTAINER, 'sh', '-c', `echo ${text} > /data/orders`);
const readOrders = () => docker('exec', CONTAINER, 'cat', '/data/orders');
/** Each restore keeps the data that it replaced in a volume of its own. */
const countRestores = () => docker('volume', 'ls', '-q').split(`${STACK}_data_before_`).length - 1;
const showLogOnFailure = () => onTestFailed(() => console.error(log));

async function setUpRepository(): Promise<string> {
  const owner = await gitea.createUser('acme');
  const controller = await gitea.createUser('controller', ['write:repository', 'write:issue', 'read:user']);
  repository = await gitea.createRepository(owner, 'fleet', [controller]);
  fleet.push({ [`stacks/${STACK}/compose.yaml`]: COMPOSE });
  fleet.git(fleet.clone, 'push', '-q', repository.urlFor(owner), 'main');
  const protection = { enable_push: true, enable_push_whitelist: true, push_whitelist_usernames: [owner.name] };
  await repository.api('POST', '/branch_protections', { rule_name: 'main', ...protection });
  for (const name of SIGNERS) {
    const user = await gitea.createUser(name);
    await repository.addCollaborator(user, 'write');
    mkdirSync(inFolder(name, 'fleet'), { recursive: true });
    const key = inFolder(name, 'key');
    const config = `[user]\nname=${name}\nemail=${user.email}\nsigningkey=${key}.pub\n[gpg]\nformat=ssh\n`;
    writeFileSync(inFolder(name, '.gitconfig'), config);
    await runAs(name, 'ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', key);
    await runAs(name, 'git', 'clone', '-q', repository.urlFor(user), '.');
  }
  return controller.token;
}

async function startController(token: string, anchor: string): Promise<void> {
  const tokenFile = inFolder('host', 'token');
  mkdirSync(inFolder('host'));
  writeFileSync(tokenFile, token, { mode: 0o600 });
  writeFileSync(
    inFolder('host', 'windlass.yaml'),
    `apiVersion: windlass/v1
kind: Controller
state: ${fleet.state}
sources:
  - url: ${repository.url}
    poll: 2s
    passwordFile: ${tokenFile}
    status: { passwordFile: ${tokenFile} }
    forge: { kind: gitea, tokenFile: ${tokenFile} }
${anchor}
`,
  );
  const child = spawn(process.execPath, [PROGRAM, 'run', '--settle', '1s'], { cwd: inFolder('host') });
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (log += chunk.toString()));
  const closed = once(child, 'close');
  stopController = async () => {
    child.kill('SIGTERM');
    await closed;
  };
  await until(
    () => log,
    (text) => text.includes('Deployed'),
  );
}

beforeAll(async () => {
  fleet = new Fleet({ settings: PROTECTED });
  fleet.owns(STACK);
  fleet.removeLeftovers();
  gitea = await startGitea();
  const token = await setUpRepository();

  const admins = SIGNERS.flatMap((name) => ['--admin', `${name}=${inFolder(name, 'key.pub')}`]);
  const anchor = await runAs('anna', 'windlass', 'trust', 'init', ...admins, '--threshold', '2', '--pr');
  await merge(await findOpenPull(), 'squash');
  await startController(token, anchor);

  writeOrders('original');
  archive = await runOnHost('backup', STACK);
  await until(
    () => runAs('anna', 'windlass', 'backups', 'list', STACK, '-o', 'json').catch(String),
    (listed) => listed.includes(archive),
  );
});

afterAll(async () => {
  await stopController();
  await gitea?.stop();
  await fleet.dispose();
});

// A rebase rewrites the signed commit. The set-up and the later tests squash, which replaces it.
describe.each(sweep(['merge', 'rebase', 'squash'], ['rebase']))('merged with %s', (style) => {
  it('a restore takes three commands and the merge button, runs once and shows its outcome', async () => {
    showLogOnFailure();
    writeOrders(style);
    const restores = countRestores();
    await requireStatus(true);
    const id = await request();
    const pull = await findOpenPull();
    const pending = await waitForReport(pull, 'pending', /2 more approvals/);
    for (const fact of [archive, `${STACK}_data`, `windlass approve ${id} --push`]) expect(pending).toContain(fact);
    const listed = JSON.parse(await runOnHost('requests', '-o', 'json'));
    expect(listed).toContainEqual(expect.objectContaining({ id, isUnmerged: true, pullRequest: pull.number }));
    await repository.api('POST', `/pulls/${pull.number}/reviews`, { event: 'APPROVED' });
    const early = repository.api('POST', `/pulls/${pull.number}/merge`, { Do: style });
    await expect(early).rejects.toMatchObject({ status: 405 });

    await approveTwice(id);
    await waitForReport(pull, 'success', /ready to merge/);
    expect(readOrders()).toBe(style);
    await merge(pull, style);
    const outcome = await waitForReport(pull, 'success', /Succeeded/);
    for (const fact of ['Succeeded', ...SIGNERS]) expect(outcome).toContain(fact);
    expect([readOrders(), countRestores()]).toEqual(['original', restores + 1]);
    last = { id, replacedOrders: style };
  });
});

it('undoes that restore with the safety archive that its outcome names', async () => {
  showLogOnFailure();
  const [, safetyArchive] = /archived as ([0-9a-f]{64})/.exec(await runOnHost('requests', last.id, '-o', 'json')) ?? [];
  expect(safetyArchive).toBeDefined();
  const id = await request(safetyArchive);
  const pull = await findOpenPull();
  await approveTwice(id);
  await waitForReport(pull, 'success', /ready to merge/);
  await merge(pull, 'fast-forward-only');
  await waitForReport(pull, 'success', /Succeeded/);
  expect(readOrders()).toBe(last.replacedOrders);
});

// A rejection is a tag, so one style that replaces the signed commit stands for all.
describe('merged although it was rejected', { tags: 'release-only' }, () => {
  it('a restore that has all its approvals does not run', async () => {
    showLogOnFailure();
    writeOrders('newer');
    const restores = countRestores();
    const id = await request();
    const pull = await findOpenPull();
    await approveTwice(id);
    await runAs('cleo', 'windlass', 'reject', id, '--push', '--yes');
    expect(await waitForReport(pull, 'failure', /Rejected/)).toContain('cleo');

    await requireStatus(false);
    await merge(pull, 'squash');
    await until(
      () => log,
      (text) => text.includes(`request ${id} rejected`),
    );
    // This also shows that the restores before it did not run again.
    expect([readOrders(), countRestores()]).toEqual(['newer', restores]);
  });
});

it('reports who must sign a new policy version, and that it is in effect after a squash', {
  tags: 'release-only',
}, async () => {
  showLogOnFailure();
  await runAs('anna', 'git', 'switch', '-q', '-C', 'main', 'origin/main');
  await runAs('anna', 'windlass', 'trust', 'policy', 'new');
  const path = inFolder('anna', 'fleet', 'trust/policy/v0002.yaml');
  writeFileSync(path, readFileSync(path, 'utf8').replace(/( +)requesters:/, '$1minDelay: 1h\n$&'));
  await runAs('anna', 'windlass', 'trust', 'policy', 'sign', '--pr', '--yes');
  const pull = await findOpenPull();
  expect(await waitForReport(pull, 'pending', /more signatures/)).toContain('1 of bert, cleo');
  await runAs('bert', 'windlass', 'trust', 'policy', 'sign', '2', '--push', '--yes');
  await waitForReport(pull, 'success', /ready to merge/);
  await merge(pull, 'squash');
  await waitForReport(pull, 'success', /in effect/);
  expect(log).not.toContain('ForgeFailed');
});
