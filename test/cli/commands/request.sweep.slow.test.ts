// Tests `windlass request`: the file that it writes, the preview, and whether the signature counts.
import { writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { openClone } from '../../../src/adapters/git/clone/clone.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { getTrustHelp } from '../../../src/core/trust/authorisation-codes.ts';
import { hashFileBytes } from '../../../src/core/trust/policy/policy-file.ts';
import { readRequest } from '../../../src/core/trust/request/request-file.ts';
import { parseStatement } from '../../../src/core/trust/statement.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { SigningFixture } from '../signing-fixture.ts';

const ARCHIVE = 'ab12'.repeat(16);
const template = new SigningFixture();
let people: SigningFixture;
beforeAll(() => template.initTrust());
beforeEach(() => {
  people = new SigningFixture(template);
});
afterEach(() => people.close());
afterAll(() => template.close());

const purge = (...more: readonly string[]) => [
  'request',
  'purge',
  'shop',
  '--volumes',
  'pgdata',
  '--reason',
  'closed',
  ...more,
];
const loadRequest = (id: string) => {
  const path = `requests/${id}.yaml`;
  const { file, diagnostics } = readRequest(path, Buffer.from(people.read(path)));
  expect(diagnostics).toEqual([]);
  return file!.request;
};
const readCommit = (rev: string) => Buffer.from(`${people.git('cat-file', 'commit', rev)}\n`);

/** Edits the first policy and updates the anchor hint to match. */
const replaceFirstPolicy = (edit: (text: string) => string): void => {
  const text = edit(people.read('trust/policy/v0001.yaml'));
  const hint = people.read('trust/anchor.yaml');
  people.commitFile('trust/policy/v0001.yaml', text);
  people.commitFile(
    'trust/anchor.yaml',
    hint.replace(/policy: "[0-9a-f]{64}"/, `policy: "${hashFileBytes(Buffer.from(text))}"`),
  );
};

describe('windlass request', () => {
  it('commits the file with a statement that git and the policy both accept', async () => {
    const { code, json, err } = await people.runAs('anna', ...purge());
    expect(err).not.toMatch(/warning/);
    expect([code, json['counts'], json['principal']]).toEqual([0, true, 'anna']);
    expect(json).toMatchObject({ missing: 2, mayStillSign: ['bert', 'cleo'] });
    // The requester is not listed among the remaining approvers.
    expect(err).toMatch(/ missing +2 of bert, cleo\n[\s\S]*then +windlass approve \S+ --push, by 2 of bert, cleo\n/);
    expect(people.tryGit('verify-commit', 'HEAD')).toBe(0);
    expect(people.git('show', '--name-only', '--format=', 'HEAD')).toBe(json['path']);
    expect(people.git('status', '--porcelain')).toBe('');
    expect(parseStatement({ type: 'commit', bytes: readCommit('HEAD') })).toMatchObject({
      kind: 'claims',
      claims: { type: 'request', ref: 'refs/heads/main', environment: 'production', subject: json['sha256'] },
    });
  });

  it('generates a unique ID from the kind, stack and date', { tags: 'release-only' }, async () => {
    const first = (await people.runAs('anna', ...purge())).json['id'];
    const second = (await people.runAs('anna', ...purge('--expires', '2d'))).json['id'];
    expect(first).toMatch(/^purge-shop-\d{8}-[0-9a-f]{4}$/);
    expect(second).not.toBe(first);
  });

  it('writes the flags of every request kind to the file', async () => {
    const createRequest = async (...argv: readonly string[]) => {
      const { code, json, err } = await people.runAs('anna', 'request', ...argv, '--reason', 'needed');
      if (code !== 0) throw new Error(err);
      return loadRequest(String(json['id']));
    };
    expect(await createRequest('purge', 'shop', '--volumes', 'all')).toMatchObject({ kind: 'Purge', volumes: 'all' });
    expect(await createRequest('purge', 'shop', '--volumes', 'a, b')).toMatchObject({ volumes: ['a', 'b'] });
    expect(
      await createRequest(
        ...['restore', 'shop', '--archive', ARCHIVE, '--target', 'shop2', '--safety', 'none', '--then', 'follow-git'],
        ...['--var', 'port=8080', '--var', 'version=1.10', '--var', 'debug=true', '--var', 'text="7"'],
        ...[
          '--port',
          'web=8443:8443',
          '--port',
          'web=80:80',
          '--integrate',
          'database=pg',
          '--skip-integration',
          'mail',
        ],
      ),
    ).toMatchObject({
      kind: 'Restore',
      stack: 'shop',
      target: 'shop2',
      archive: ARCHIVE,
      isolated: true,
      safety: 'none',
      // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the request format
      then: 'follow-git',
      vars: { port: 8080, version: '1.10', debug: true, text: '7' },
      ports: { web: ['8443:8443', '80:80'] },
      integrate: { database: 'pg' },
      skipIntegration: ['mail'],
    });
    expect(
      await createRequest('recover', '--archive', ARCHIVE, '--stacks', 'pg,sso', '--rename', 'pg=pg2'),
    ).toMatchObject({
      kind: 'Recover',
      stacks: ['pg', 'sso'],
      rename: { pg: 'pg2' },
      isolated: true,
    });
    const ports = ['--port', 'pg.db=5433', '--port', 'pg.db.stats=9187:9187', '--port', 'sso.web=127.0.0.1:8081:80'];
    expect(await createRequest('recover', '--archive', ARCHIVE, '--stacks', 'pg,sso', ...ports)).toMatchObject({
      ports: { pg: { db: ['5433'], 'db.stats': ['9187:9187'] }, sso: { web: ['127.0.0.1:8081:80'] } },
    });
    const bare = ['request', 'recover', '--archive', ARCHIVE, '--stacks', 'pg', '--port', 'db=5433'];
    expect((await people.windlass([...bare, '--reason', 'needed'])).err).toMatch(
      /--port takes STACK\.SERVICE=PORT here, not db=5433/,
    );
    expect(await createRequest('clone', 'shop', '--target', 'shop2', '--secrets', 'copy')).toMatchObject({
      kind: 'Clone',
      secrets: 'copy',
      isolated: true,
    });
    expect(await createRequest('clone', 'shop', '--target', 'shop3', '--no-isolation')).toMatchObject({
      isolated: false,
    });
    expect(await createRequest('move', 'shop', '--node', 'edge-1')).toMatchObject({ kind: 'Move', node: 'edge-1' });
  });

  it('previews the file, data loss and approvers, and changes nothing if declined', async () => {
    people.signAs('anna');
    const before = people.git('rev-parse', 'HEAD');
    const { code, err } = await people.windlass(purge('--verbose'), { tty: true, answer: 'n' });
    expect(err).toMatch(/\| kind: "Purge"/);
    expect(err).toMatch(/pgdata of shop are permanently deleted/);
    expect(err).toMatch(/rule 5 {3}purge of \*: .*anna, bert, cleo; .*2 of anna, bert, cleo/);
    expect(err).toMatch(/you {6}anna \(ssh SHA256:/);
    expect(err).toMatch(/environment production, fleet fleet-/);
    expect(code).toBe(4);
    expect(people.git('rev-parse', 'HEAD')).toBe(before);
    expect(people.git('status', '--porcelain')).toBe('');
  });

  it('requires --yes without a terminal', async () => {
    people.signAs('anna');
    const { code, err } = await people.windlass(purge());
    expect([code, err]).toEqual([3, expect.stringMatching(/USAGE.*\n {2}help .*--yes/)]);
  });

  it('warns that a purge takes no backup and that --safety none loses the live data', async () => {
    people.signAs('anna');
    expect((await people.windlass(purge())).err).toMatch(/No backup is taken/);
    const restore = ['request', 'restore', 'shop', '--archive', ARCHIVE, '--reason', 'x'];
    expect((await people.windlass(restore)).err).toMatch(/is backed up first/);
    expect((await people.windlass([...restore, '--safety', 'none'])).err).toMatch(/permanently lost/);
  });

  it('shows the Docker volumes of a purge, and warns about undeclared volumes and a stack still in git', async () => {
    const compose =
      'services: { db: { image: "postgres:17" } }\nvolumes: { pgdata: {}, up: { name: uploads }, nfs: { external: true } }\n';
    people.commitFile('stacks/shop/compose.yaml', compose);
    people.signAs('anna');
    const preview = async (volumes: string) =>
      (await people.windlass(['request', 'purge', 'shop', '--volumes', volumes, '--reason', 'x'])).err;
    const first = await preview('pgdata,uploads,nfs');
    expect(first).toMatch(/pgdata is shop_pgdata on the engine; older/);
    expect(first).toMatch(/declares no volume nfs/);
    expect(first).not.toMatch(/declares no volume (?:pgdata|uploads)/);
    expect(first).toMatch(/Remove the stack shop from the fleet first/);
    people.git('rm', '-q', 'stacks/shop/compose.yaml');
    people.git('commit', '-q', '-m', 'Remove shop');
    const second = await preview('all');
    expect(second).toMatch(/pgdata is shop_pgdata on the engine, up is uploads on the engine/);
    expect(second).not.toMatch(/from the fleet first/);
  });

  it('commits on a new branch and leaves the original branch unchanged', async () => {
    const main = people.git('rev-parse', 'main');
    const { code, err } = await people.runAs('anna', ...purge('--branch', 'ask/purge-shop'));
    expect(code).toBe(0);
    expect(people.git('symbolic-ref', 'HEAD')).toBe('refs/heads/ask/purge-shop');
    expect(people.git('rev-parse', 'main')).toBe(main);
    expect(people.git('status', '--porcelain')).toBe('');
    expect(err).toMatch(/git push -u origin ask\/purge-shop/);
    expect(err).toMatch(/pull request into main/);
    expect((await people.runAs('anna', ...purge('--branch', 'main'))).err).toMatch(/--branch main already exists/);
    expect((await people.runAs('anna', ...purge('--branch', '-x..y'))).code).toBe(3);
  });

  it('preserves staged and unstaged changes', async () => {
    writeFileSync(people.pathInClone('staged.txt'), 'a');
    people.git('add', 'staged.txt');
    writeFileSync(people.pathInClone('stacks/shop/compose.yaml'), 'edited');
    await people.runAs('anna', ...purge());
    expect(people.git('status', '--porcelain')).toBe(' M stacks/shop/compose.yaml\nA  staged.txt');
    expect(people.git('show', '--name-only', '--format=', 'HEAD')).toMatch(/^requests\/purge-shop-/);
  });

  it('keeps the signed bytes even if git is configured to rewrite text', async () => {
    people.git('config', 'core.autocrlf', 'true');
    people.git('config', 'commit.cleanup', 'strip');
    people.git('config', 'i18n.commitEncoding', 'ISO-8859-1');
    people.git('config', 'core.commentChar', 'W');
    const { code, json } = await people.runAs('anna', ...purge());
    expect([code, json['counts']]).toEqual([0, true]);
  });

  it('shortens the default lifetime to fit the rule, but refuses an explicit longer one', async () => {
    replaceFirstPolicy((text) => text.replaceAll('maxLifetime: 7d', 'maxLifetime: 1h'));
    const { code, json } = await people.runAs('anna', ...purge());
    expect(code).toBe(0);
    const { expires } = loadRequest(String(json['id']));
    expect(Date.parse(expires)).toBeLessThanOrEqual(Date.now() + 3_600_000);
    const long = await people.runAs('anna', ...purge('--expires', '2d'));
    expect([long.code, long.json['refused']]).toEqual([5, 'lifetime-too-long']);
  });

  it('exits with 5 if no policy rule matches', async () => {
    replaceFirstPolicy((text) =>
      text.replace('- operation: purge\n    stacks: ["*"]', '- operation: purge\n    stacks: ["db-*"]'),
    );
    const before = people.git('rev-parse', 'HEAD');
    const { code, json, err } = await people.runAs('anna', ...purge());
    expect([code, json['refused'], json['detail']]).toEqual([5, 'rule-absent', 'shop']);
    expect(err).toContain(getTrustHelp('rule-absent'));
    expect(people.git('rev-parse', 'HEAD')).toBe(before);
  });

  it('refuses a key that is not in the policy before it signs', async () => {
    const before = people.git('rev-parse', 'HEAD');
    const { code, json, err } = await people.runAs('mallory', ...purge());
    expect(code).toBe(5);
    expect(json['refused']).toBe('unknown-key');
    expect(err).toContain(getTrustHelp('unknown-key'));
    expect(people.git('rev-parse', 'HEAD')).toBe(before);
  });

  it('shows the required git configuration if there is no signing key, and writes nothing', {
    tags: 'release-only',
  }, async () => {
    people.signAs('anna');
    people.git('config', '--unset', 'user.signingkey');
    for (const format of ['ssh', 'openpgp', 'x509']) {
      people.git('config', 'gpg.format', format);
      const { code, err } = await people.windlass(purge('--yes'));
      expect(code).toBe(3);
      expect(err).toMatch(/git config gpg\.format ssh\n +git config user\.signingkey ~\/\.ssh\/id_ed25519\.pub/);
      expect(err).toMatch(/git config user\.signingkey FINGERPRINT/);
    }
    expect(people.git('status', '--porcelain')).toBe('');
  });

  it('exits with 1 if signing fails, and creates neither commit nor branch', async () => {
    people.sh('ssh-keygen', '-q', '-p', '-N', 'secret words', '-f', people.file('anna'));
    people.signAs('anna');
    const before = people.git('rev-parse', 'HEAD');
    const { code, err } = await people.windlass(purge('--yes', '--branch', 'ask'));
    expect([code, /error\[SIGNING_FAILED\]/.test(err)]).toEqual([1, true]);
    expect(err).toMatch(/ssh-add/);
    expect(people.git('rev-parse', 'HEAD')).toBe(before);
    expect(people.git('branch', '--list', 'ask')).toBe('');
    expect(people.git('status', '--porcelain')).toBe('');
  });

  it('signs through ssh-agent when only the public key is on disk', { tags: 'release-only' }, async () => {
    const agent = people.sh('ssh-agent', '-s');
    const pid = /SSH_AGENT_PID=(\d+)/.exec(agent)?.[1] ?? '';
    try {
      people.env['SSH_AUTH_SOCK'] = /SSH_AUTH_SOCK=([^;]+)/.exec(agent)?.[1] ?? '';
      people.sh('ssh-add', '-q', people.file('anna'));
      people.sh('mv', people.file('anna'), people.file('gone'));
      const { code, json } = await people.runAs('anna', ...purge());
      expect([code, json['counts']]).toEqual([0, true]);
    } finally {
      process.kill(Number(pid));
    }
  });

  it('signs with an OpenPGP key that the policy names, in a way that git verifies', async () => {
    const { fingerprint, armored } = people.gpgKey('dora');
    people.git('rm', '-rq', 'trust');
    people.git('commit', '-q', '-m', 'Begin anew');
    people.git('config', 'gpg.format', 'openpgp');
    people.git('config', 'user.signingkey', fingerprint);
    await people.windlass([
      'trust',
      'init',
      '--admin',
      `dora=${armored}`,
      '--admin',
      `anna=${people.file('anna.pub')}`,
    ]);
    const { code, json, err } = await people.windlass(purge('--yes', '-o', 'json', '--verbose'));
    expect(err).toMatch(new RegExp(`you {6}dora \\(openpgp ${fingerprint}\\)`));
    expect([code, json['principal'], json['counts']]).toEqual([0, 'dora', true]);
    expect(people.tryGit('verify-commit', 'HEAD')).toBe(0);
  });

  it.each(
    sweep(
      [
        ['without a reason', ['request', 'purge', 'shop', '--volumes', 'all'], /--reason is missing/],
        ['without volumes', ['request', 'purge', 'shop', '--reason', 'x'], /--volumes is missing/],
        ['with a short archive', ['request', 'restore', 'shop', '--archive', 'ab12', '--reason', 'x'], /archive/],
        [
          'with an invalid stack name',
          ['request', 'purge', 'Shop!', '--volumes', 'all', '--reason', 'x'],
          /SPEC_INVALID[\s\S]*stack/,
        ],
        [
          'to clone onto itself',
          ['request', 'clone', 'shop', '--target', 'shop', '--reason', 'x'],
          /REQUEST_INVALID.*itself/,
        ],
        ['to move without a destination', ['request', 'move', 'shop', '--reason', 'x'], /REQUEST_INVALID.*`target`/s],
        [
          'with an unknown --safety value',
          ['request', 'restore', 'shop', '--archive', ARCHIVE, '--safety', 'yes', '--reason', 'x'],
          /safety|archive, none/,
        ],
        ['with an invalid ID', purge('--id', '../x'), /--id \.\.\/x/],
        ['with a time in the past', purge('--expires', '2020-01-01T00:00:00Z'), /not in the future/],
        ['with an invalid time', purge('--expires', 'soon'), /takes a duration such as 7d/],
        [
          'with a hidden character in the reason',
          ['request', 'purge', 'shop', '--volumes', 'all', '--reason', 'a\u202eb'],
          /--reason .*invisible/,
        ],
        [
          'that may run only after it expires',
          purge('--expires', '1h', '--not-before', '2h'),
          /REQUEST_INVALID.*expires/,
        ],
        [
          'with a malformed --var',
          ['request', 'restore', 'shop', '--archive', ARCHIVE, '--var', 'x', '--reason', 'x'],
          /--var takes NAME=VALUE/,
        ],
      ],
      everyNth(2),
    ),
  )('rejects a request %s with exit code 3 and writes nothing', async (_, argv, expected) => {
    const before = people.git('rev-parse', 'HEAD');
    people.signAs('anna');
    const { code, err } = await people.windlass([...argv, '--yes']);
    expect(err).toMatch(expected);
    expect(code).toBe(3);
    expect(people.git('rev-parse', 'HEAD')).toBe(before);
    expect(people.git('status', '--porcelain')).toBe('');
  });

  it("refuses if the rule's delay exceeds the lifetime or there are too few other approvers", async () => {
    replaceFirstPolicy((text) =>
      text
        .replace('# minDelay: 1h', 'minDelay: 1h')
        .replace(/(operation: purge[\s\S]*?approvers: )\[anna, bert, cleo\]/, '$1[anna, bert]'),
    );
    people.signAs('cleo');
    expect((await people.windlass(purge('--expires', '30m'))).err).toMatch(
      /error\[lifetime-too-short\]: rule 5 waits 1h after the last approval/,
    );
    expect((await people.windlass(purge('--expires', '3h'))).err).not.toMatch(/warning/);
    people.signAs('anna');
    expect((await people.windlass(purge('--expires', '3h'))).err).toMatch(
      /error\[too-few-approvers\]: rule 5 requires more approvals/,
    );
  });

  it('refuses a shallow clone, where statements may be missing', async () => {
    people.sh('git', 'clone', '-q', '--depth', '1', `file://${people.fleet}`, people.file('shallow'));
    const shallow = () => openClone({ folder: people.file('shallow'), run, env: people.env });
    const { code, err } = await people.windlass(purge('--yes'), { clone: shallow });
    expect([code, /shallow[\s\S]*git fetch --unshallow/.test(err)]).toEqual([3, true]);
  });

  it('commits nothing while another git process locks the index', async () => {
    const before = people.git('rev-parse', 'HEAD');
    writeFileSync(people.pathInClone('.git/index.lock'), '');
    const { code, err } = await people.runAs('anna', ...purge());
    expect([code, err]).toEqual([3, expect.stringMatching(/CLONE_REFUSED.*index\.lock/)]);
    expect(people.git('rev-parse', 'HEAD')).toBe(before);
  });

  it('works from a subdirectory of a linked work tree', { tags: 'release-only' }, async () => {
    people.git('worktree', 'add', '-q', '-b', 'other', people.file('linked'));
    people.signAs('anna');
    const linked = () => openClone({ folder: people.file('linked/stacks/shop'), run, env: people.env });
    const { code, json } = await people.windlass([...purge(), '--yes', '-o', 'json'], { clone: linked });
    expect([code, json['counts']]).toEqual([0, true]);
    expect(people.git('rev-parse', 'other')).toBe(json['commit']);
    expect(people.sh('git', '-C', people.file('linked'), 'status', '--porcelain')).toBe('');
    expect(people.git('status', '--porcelain')).toBe('');
  });

  it('never overwrites an existing request, committed or not', async () => {
    await people.runAs('anna', ...purge('--id', 'one'));
    expect((await people.runAs('anna', ...purge('--id', 'one'))).err).toMatch(/one\.yaml already exists/);
    writeFileSync(people.pathInClone('requests/two.yaml'), 'mine');
    expect((await people.runAs('anna', ...purge('--id', 'two'))).code).toBe(3);
    expect(people.read('requests/two.yaml')).toBe('mine');
  });

  it('refuses to create a request identical to an existing one', async () => {
    const until = ['--expires', new Date(Date.now() + 86_400_000).toISOString().replace(/\.\d+/, '')];
    await people.runAs('anna', ...purge('--id', 'one', ...until));
    const head = people.git('rev-parse', 'HEAD');
    const { code, err } = await people.runAs('bert', ...purge('--id', 'two', ...until));
    expect([code, err]).toEqual([3, expect.stringMatching(/requests\/one\.yaml has identical content/)]);
    expect(people.git('rev-parse', 'HEAD')).toBe(head);
    expect(people.git('status', '--porcelain')).toBe('');
  });

  it('requires a branch, an anchor and a policy that matches the anchor', async () => {
    people.git('checkout', '-q', '--detach');
    expect((await people.runAs('anna', ...purge())).err).toMatch(/HEAD is detached[\s\S]*--branch NAME/);
    expect((await people.runAs('anna', ...purge('--branch', 'from-detached'))).code).toBe(0);
    people.git('checkout', '-q', 'main');
    people.commitFile('trust/policy/v0001.yaml', `${people.read('trust/policy/v0001.yaml')}# edited\n`);
    expect((await people.runAs('anna', ...purge())).err).toMatch(/no policy is in effect[\s\S]*SHA-256/);
    people.git('rm', '-q', 'trust/anchor.yaml');
    people.git('commit', '-q', '-m', 'Lose the hint');
    const { code, err } = await people.runAs('anna', ...purge());
    expect([code, err]).toEqual([3, expect.stringMatching(/trust\/anchor\.yaml not found/)]);
  });
});
