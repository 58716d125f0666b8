// Tests help, usage errors, completion and the commands that need no state directory.
import { execFile, spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, describe, expect, it } from 'vitest';
import { DIAGNOSTIC_DESCRIPTIONS, REASON_DESCRIPTIONS } from '../../src/cli/explanations.ts';
import { GLOBAL_FLAGS } from '../../src/cli/help.ts';
import { DAILY_COMMANDS } from '../../src/cli/help-sections.ts';
import { COMMANDS } from '../../src/cli/registry.ts';
import { FAULTS } from '../../src/core/fault.ts';
import { PROGRAM, warmStart } from '../program.ts';
import { windlass } from './fake-terminal.ts';
import { listSourceFiles } from './source-files.ts';

const ROOT = resolve(import.meta.dirname, '../..');
const run = promisify(execFile);

describe('help', () => {
  it.each(COMMANDS.map((command) => [command.path.join(' '), command] as const))(
    'for %s shows a short summary, the details, usage and an example',
    async (name, command) => {
      const { code, out, err } = await windlass(null, [...command.path, '--help']);
      expect(code).toBe(0);
      expect(err).toBe('');
      expect(command.summary.length).toBeLessThanOrEqual(60);
      expect(out.replaceAll(/\s+/g, ' ')).toContain(
        [command.summary, command.details, 'usage:'].filter(Boolean).join(' '),
      );
      expect(out).toContain(`usage:   windlass ${name}`);
      expect(out).toContain(`example: windlass ${name}`);
      expect(out.replaceAll(/\\\n +/g, '')).toContain(`example: ${command.example}\n`);
      for (const name of Object.keys(command.flags ?? {})) expect(out).toContain(`--${name}`);
    },
  );

  it('for reconcile shows that it needs a stack or --all and evaluates requests', async () => {
    const { out } = await windlass(null, ['reconcile', '--help']);
    expect(out).toMatch(/usage: +windlass reconcile STACK… \| --all/);
    expect(out).toMatch(/evaluates requests/);
  });

  it('shows examples that the parser understands', async () => {
    for (const command of COMMANDS) {
      const argv = (command.example.split(/ (?:[|>]|--) /)[0] ?? '').match(/"[^"]*"|\S+/g)?.slice(1) ?? [];
      const { code, err } = await windlass(null, [...argv.map((word) => word.replaceAll('"', '')), '--help']);
      expect([command.example, code, err]).toEqual([command.example, 0, '']);
    }
  });

  it('without a command lists all commands on stderr and exits with 3', async () => {
    const { code, out, err } = await windlass(null, []);
    expect(code).toBe(3);
    expect(out).toBe('');
    for (const command of COMMANDS) expect(err).toMatch(new RegExp(`(  |[,:] )${command.path[0]}(,|  |\n)`));
  });

  it('starts with the daily commands, one to a line', async () => {
    const [, section = ''] = (await windlass(null, ['help'])).out.split('\n\n');
    const rows = section.split('\n').slice(1);
    expect(rows.map((row) => row.trim().split(/,| {2}/)[0])).toEqual(DAILY_COMMANDS);
  });

  it.each(['help', '--help'])('with %s --all describes every command', async (word) => {
    const { code, out } = await windlass(null, [word, '--all']);
    expect(code).toBe(0);
    for (const { summary } of COMMANDS) expect(out.replaceAll(/\s+/g, ' ')).toContain(summary);
  });

  it('fits on one screen, and every page fits in 80 columns', async () => {
    expect((await windlass(null, ['--help'])).out.trimEnd().split('\n').length).toBeLessThanOrEqual(35);
    for (const path of [[], ['--all'], ...COMMANDS.flatMap(({ path }) => [path, path.slice(0, 1)])]) {
      const { out } = await windlass(null, [...path, '--help']);
      expect(out.split('\n').filter((line) => line.length > 80)).toEqual([]);
    }
  });

  it.each([['--help'], ['-h'], ['help']])('with %s goes to stdout', async (word) => {
    const { code, out, err } = await windlass(null, [word]);
    expect([code, err]).toEqual([0, '']);
    expect(out).toMatch(/^windlass: keeps/);
    for (const name of Object.keys(GLOBAL_FLAGS)) expect(out).toContain(`--${name}`);
  });

  it('for a command has one line for the global flags, which have their own page', async () => {
    const { out } = await windlass(null, ['get', '--help'], { tty: true });
    expect(out.trimEnd().split('\n').at(-1)).toBe('global flags: -o json, --server URL and more: windlass help flags');
    const page = (await windlass(null, ['help', 'flags'])).out;
    for (const name of Object.keys(GLOBAL_FLAGS)) expect(page).toContain(`--${name}`);
  });

  it('for a command keeps a row for each global flag in a pipe', async () => {
    const { out } = await windlass(null, ['get', '--help']);
    for (const name of Object.keys(GLOBAL_FLAGS)) expect(out).toMatch(new RegExp(`^ +(-\\w, )?--${name} `, 'm'));
  });

  it('for status is that of get', async () => {
    expect(await windlass(null, ['status', '--help'])).toEqual(await windlass(null, ['get', '--help']));
  });

  it('for a group lists its subcommands', async () => {
    expect((await windlass(null, ['stack', '--help'])).out).toMatch(/stack start STACK[\s\S]*stack scale STACK/);
    expect((await windlass(null, ['help', 'stack'])).code).toBe(0);
    expect((await windlass(null, ['stack'])).code).toBe(3);
  });

  it("followed by a command shows that command's help", async () => {
    expect((await windlass(null, ['help', 'stack', 'scale'])).out).toContain('usage:   windlass stack scale');
    expect((await windlass(null, ['help', 'apply'])).out).toContain('usage:   windlass apply');
  });

  it('has no command flag that clashes with a global flag', () => {
    for (const command of COMMANDS)
      for (const [name, flag] of Object.entries(command.flags ?? {})) {
        expect(GLOBAL_FLAGS[name], name).toBeUndefined();
        if (flag.short) expect(Object.values(GLOBAL_FLAGS).map((other) => other.short)).not.toContain(flag.short);
      }
  });
});

describe('usage errors', () => {
  it.each([
    [['aply'], /unknown command aply; did you mean apply\?/],
    [['stop', 'shop'], /unknown command stop; did you mean stack stop\?/],
    [['stack', 'scal', 'shop'], /unknown command stack scal; did you mean stack scale\?[\s\S]*known {4}start, stop/],
    [['ps'], /unknown command ps; did you mean get\?/],
    [['up', '-d'], /did you mean apply\?/],
    [['down'], /did you mean stack stop\?/],
    [['restore', 'shop'], /did you mean request restore\?/],
    [['stack', 'ls'], /did you mean get\?/],
    [['vault', 'ls'], /did you mean vault list\?/],
    [['request', 'list'], /did you mean requests\?/],
    [['backups', 'wiki'], /did you mean backup\?/],
    [['backup', 'list', 'shop'], /unexpected argument shop[\s\S]*did you mean `windlass backups list`\?/],
    [['backup', 'restore', 'shop'], /did you mean `windlass request restore`\?/],
    [['zzzzzzzz'], /unknown command zzzzzzzz\n {2}help {5}windlass --help/],
    [['plan', '--sorce', 'x'], /unknown flag --sorce; did you mean --source\?\n {2}help {5}windlass plan --help/],
    [['plan', '--sorce=x'], /unknown flag --sorce; did you mean --source\?/],
    [['--nonsense'], /unknown flag --nonsense/],
    [['apply', '-z'], /unknown flag -z/],
    [['apply', '--stack'], /--stack/],
    [['apply', '--yes=no'], /--yes/],
    [['diff'], /missing argument\n {2}usage {4}windlass diff STACK\n {2}example {2}windlass diff shop/],
    [['diff', 'a', 'b'], /unexpected argument b/],
    [['get', '-o', 'yaml'], /-o takes json, not yaml/],
    [['get', '-o', 'ndjson'], /-o takes json, not ndjson/],
    [['apply', '-o', 'yaml'], /-o takes json or ndjson, not yaml/],
    [['completion', 'bash', '-o', 'json'], /does not support -o/],
    [['completion', 'csh'], /no completion for csh/],
    [['reconcile'], /a stack or --all\n/],
    [['reconcile', 'shop', '--all'], /not both/],
    [['validate', '.', '--source', '.'], /not both/],
    [['wait', 'shop', '--for', 'Redy'], /--for takes one of Ready/],
    [['wait', 'shop', '--timeout', 'soon'], /--timeout takes a duration/],
    [['wait', 'shop', '--revision', 'main'], /--revision takes a commit id/],
    [['history', '--limit', 'all'], /--limit takes a whole number/],
    [['run', '--log-format', 'xml'], /--log-format takes text or json/],
    [['run', '--poll', '0'], /--poll .*at least 1s/],
    [['stack', 'scale', 'shop', 'web'], /expected SERVICE=N/],
    [['stack', 'scale', 'shop', 'web=-1'], /expected SERVICE=N/],
    [['stack', 'scale', 'shop', 'web=9999'], /at most 1000/],
    [['trust', 'accept', 'main'], /at least 12 hex digits/],
    [['rollback', 'shop', '--to', 'main'], /takes a commit id/],
    [['schema', 'Stak'], /did you mean Stack\?/],
    [['explain', 'IMAGE_MISING'], /did you mean IMAGE_MISSING\?/],
    [['unlock', '--force'], /--force requires a stack/],
    [['apply', 'missing.json'], /missing.json: ENOENT/],
    [['apply', 'package.json'], /package.json is not a plan/],
  ] as const)('%j is explained and exits with 3', async (argv, expected) => {
    const { code, out, err } = await windlass(null, argv);
    expect(err).toMatch(expected);
    expect(err).toMatch(/^error\[USAGE\]: /);
    expect([code, out]).toEqual([3, '']);
  });
});

describe('global flags', () => {
  it('may appear before, between and after the command names', async () => {
    for (const argv of [
      ['--state', 'get', 'explain', 'IMAGE_MISSING'],
      ['-o', 'json', 'explain', 'IMAGE_MISSING'],
      ['-ojson', 'explain', 'IMAGE_MISSING'],
      ['--output=json', 'explain', 'IMAGE_MISSING'],
      ['explain', '--state', 'x', 'IMAGE_MISSING'],
    ]) {
      const { code, out } = await windlass(null, argv);
      expect([argv, code]).toEqual([argv, 0]);
      expect(out).toContain('IMAGE_MISSING');
    }
    expect((await windlass(null, ['catalog', '--state', 'show', 'list'])).code).toBe(0);
  });
});

describe('completion', () => {
  it('for bash completes commands and flags in a real shell', async () => {
    const { out } = await windlass(null, ['completion', 'bash']);
    const complete = async (...words: string[]): Promise<string[]> => {
      const line = words.map((word) => `'${word}'`).join(' ');
      const { stdout } = await run('bash', [
        '-c',
        `${out}\nCOMP_WORDS=(windlass ${line}); COMP_CWORD=${words.length}; _windlass; printf '%s\\n' "\${COMPREPLY[@]}"`,
      ]);
      return stdout.split('\n').filter(Boolean);
    };
    expect(await complete('stat')).toEqual(['status']);
    expect(await complete('pl')).toEqual(['plan']);
    expect(await complete('stack', 'st')).toEqual(['start', 'stop']);
    expect(await complete('apply', '--y')).toEqual(['--yes']);
    expect(await complete('stack', 'scale', '--sta')).toEqual(['--state']);
    expect(await complete('apply', 'pla')).toEqual([]);
  });

  it('for bash completes the node of a stack, which bash treats as a word of its own', async () => {
    const { out } = await windlass(null, ['completion', 'bash']);
    const { stdout } = await run('bash', [
      '-c',
      `${out}
      windlass() { printf '%s\\n' blog@attic shop@attic shop@local; }
      COMP_WORDS=(windlass logs shop @ a) COMP_CWORD=4 COMP_LINE='windlass logs shop@a' COMP_POINT=20
      _windlass windlass @a; echo "\${COMPREPLY[@]}"`,
    ]);
    expect(stdout).toBe('@attic\n');
  });

  it.each(['bash', 'zsh', 'fish'])('for %s includes every command', async (shell) => {
    const { code, out } = await windlass(null, ['completion', shell]);
    expect(code).toBe(0);
    for (const command of COMMANDS) for (const word of command.path) expect(out).toMatch(new RegExp(`\\b${word}\\b`));
  });
});

describe('explain', () => {
  it('knows every fault, diagnostic, reason and cause', async () => {
    for (const code of [
      ...Object.keys(FAULTS),
      ...Object.keys(DIAGNOSTIC_DESCRIPTIONS),
      ...Object.keys(REASON_DESCRIPTIONS),
      'image-moved',
    ])
      expect([code, (await windlass(null, ['explain', code])).code]).toEqual([code, 0]);
  });

  it('accepts a code in its printed form', async () => {
    expect((await windlass(null, ['explain', 'error[VOLUME_CHANGED]'])).out).toMatch(/^VOLUME_CHANGED: /);
    expect((await windlass(null, ['explain', 'volume-changed'])).out).toMatch(/VOLUME_CHANGED[\s\S]*volume-changed/);
  });

  it('covers every diagnostic code in the source', () => {
    const used = new Set<string>();
    for (const file of ['core/spec', 'core/render'].flatMap((folder) => listSourceFiles(join(ROOT, 'src', folder))))
      for (const match of readFileSync(file, 'utf8').matchAll(/code: '([A-Z_]+)'|error\(\s*'([A-Z_]+)'/g))
        used.add(match[1] ?? match[2] ?? '');
    expect(used.size).toBeGreaterThan(20);
    const unexplained = [...used].filter((code) => !(code in DIAGNOSTIC_DESCRIPTIONS) && !(code in FAULTS));
    expect(unexplained, 'give each a sentence in src/cli/explanations.ts').toEqual([]);
  });
});

describe('without a state directory', () => {
  const dir = mkdtempSync(join(tmpdir(), 'wlt-cli-'));
  afterAll(() => rmSync(dir, { recursive: true, force: true }));

  it('schema prints the published schema', async () => {
    const { out } = await windlass(null, ['schema', 'stack']);
    expect(JSON.parse(out)).toEqual(JSON.parse(readFileSync(join(ROOT, 'schemas/stack.json'), 'utf8')));
  });

  it('catalog lists and shows bundled apps', async () => {
    const bundled = { 'web/app.yaml': 'name: web\nversion: "1"\ndescription: A page\n', 'web/files/app.yaml': 'x' };
    expect((await windlass(null, ['catalog', 'list'], { bundled })).out).toBe(
      'APP  VERSION  DESCRIPTION\nweb  1        A page\n',
    );
    expect(JSON.parse((await windlass(null, ['catalog', 'list', '-o', 'json'], { bundled })).out)).toHaveLength(1);
    expect((await windlass(null, ['catalog', 'show', 'web'], { bundled })).out).toMatch(/^# web\/app.yaml\nname: web/);
    expect((await windlass(null, ['catalog', 'show', 'nix'], { bundled })).code).toBe(3);
  });

  it('init writes into a git work tree only, and overwrites nothing', async () => {
    const none = join(dir, 'none');
    expect((await windlass(null, ['init', none])).err).toMatch(/not a git work tree/);
    const tree = join(dir, 'tree');
    mkdirSync(join(tree, '.git'), { recursive: true });
    const first = await windlass(null, ['init', tree]);
    expect(first.code).toBe(0);
    expect(first.out.trim().split('\n')).toHaveLength(3);
    const again = await windlass(null, ['init', tree]);
    expect(again.code).toBe(3);
    expect(again.err).toMatch(/existing fleet.yaml, stacks\/hello\/compose.yaml/);
  });
});

describe('the process', () => {
  const node = (argv: readonly string[], { cwd = tmpdir(), ...env }: Record<string, string> = {}) =>
    run(process.execPath, [PROGRAM, ...argv], {
      env: { PATH: process.env['PATH'] ?? '', ...warmStart, ...env },
      cwd,
    }).then(
      ({ stdout, stderr }) => ({ code: 0, out: stdout, err: stderr }),
      (error: { code: number; stdout: string; stderr: string }) => ({
        code: error.code,
        out: error.stdout,
        err: error.stderr,
      }),
    );

  it("prints its version and exits with the command's code", async () => {
    const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string };
    expect(await node(['--version'])).toEqual({ code: 0, out: `windlass ${version}\n`, err: '' });
    expect((await node(['nonsense'])).code).toBe(3);
  });

  it('explains how to specify a repository', async () => {
    const { code, err } = await node(['plan']);
    expect(code).toBe(3);
    expect(err).toMatch(/USAGE.*\n {2}help .*--source URL-OR-PATH.*WINDLASS_SOURCE/);
  });

  it('validates the current clone by default, on any branch', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'wlt-cli-'));
    const git = (...args: string[]) =>
      run('git', ['-c', 'user.name=T', '-c', 'user.email=t@example.org', ...args], { cwd: dir });
    await git('init', '-q', '-b', 'trunk');
    writeFileSync(join(dir, 'fleet.yaml'), 'apiVersion: windlass/v1\nkind: Fleat\n');
    await git('add', '.');
    await git('commit', '-q', '--no-gpg-sign', '-m', 'first');
    for (const argv of [['validate'], ['validate', dir], ['validate', '--source', '.']]) {
      const { code, out } = await node(argv, { cwd: dir, XDG_STATE_HOME: dir });
      expect([argv, code]).toEqual([argv, 3]);
      expect(out).toMatch(/error\[KIND_UNKNOWN\][\s\S]*fleet.yaml:2:7/);
    }
    // CI systems check out a detached HEAD.
    await git('checkout', '-q', '--detach');
    expect((await node(['validate'], { cwd: dir })).out).toMatch(/error\[KIND_UNKNOWN\]/);
    // A detached HEAD cannot be a source, because no push ever moves it.
    expect((await node(['plan', '--source', '.', '--ref', 'HEAD'], { cwd: dir, XDG_STATE_HOME: dir })).err).toMatch(
      /no branch.*\n {2}help .*--ref/,
    );
    rmSync(dir, { recursive: true });
  }, 60_000);

  it('rejects an invalid windlass.yaml and warns about unsupported settings', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'wlt-cli-'));
    const config = (more: string) =>
      writeFileSync(
        join(dir, 'windlass.yaml'),
        `apiVersion: windlass/v1\nkind: Controller\nstate: ${dir}/state\n${more}`,
      );
    config('trust: { deploy: head }\n');
    expect(await node(['get'], { cwd: dir })).toMatchObject({
      code: 3,
      err: expect.stringMatching(/USAGE.*trust\.deploy.*head/),
    });
    config('vault: { mount: kv }\n');
    expect((await node(['get'], { cwd: dir })).err).toMatch(/warning: windlass.yaml.*: vault.mount/);
    config('nonsense: 1\n');
    const invalid = await node(['get'], { cwd: dir });
    expect([invalid.code, invalid.err]).toEqual([3, expect.stringMatching(/at {7}windlass.yaml:4:1/)]);
    rmSync(dir, { recursive: true });
  });

  it('exits quietly when its output pipe closes', async () => {
    const child = spawn(process.execPath, [PROGRAM, 'schema', 'App'], { stdio: ['ignore', 'pipe', 'pipe'] });
    child.stdout.destroy();
    let err = '';
    child.stderr.on('data', (chunk: Buffer) => {
      err += chunk.toString();
    });
    const code = await new Promise((done) => child.once('close', done));
    expect([code, err]).toEqual([0, '']);
  });
});
