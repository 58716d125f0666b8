// Tests private sources, from the controller's settings to the HTTP request.
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createCredentialReader } from '../../../../src/adapters/git/fetch/credentials.ts';
import { PROGRAM, warmStart } from '../../../program.ts';
import { catchFault, createGitFixture, type GitServer, serve } from '../fixture.ts';

const ctx = createGitFixture();
let server: GitServer;
let url: string;
const token = `tok-${randomBytes(12).toString('hex')}`;
const basic = (user: string) => `Basic ${Buffer.from(`${user}:${token}`).toString('base64')}`;

beforeEach(async () => {
  server = await serve(ctx.folder);
  url = `${server.url}/fleet`;
  // A fleet without stacks needs no Docker engine.
  ctx.repository.commit('one', { 'README.md': 'nothing yet\n' });
});
afterEach(() => server.close());

function validate(env: NodeJS.ProcessEnv, ...args: string[]): Promise<{ code: number; text: string }> {
  const state = join(ctx.folder, 'state');
  return new Promise((done) => {
    execFile(
      process.execPath,
      [PROGRAM, 'validate', '--state', state, ...args],
      {
        cwd: ctx.folder,
        env: { PATH: process.env['PATH'], HOME: ctx.folder, ...warmStart, ...env },
        timeout: 20_000,
      },
      (error, out, err) => done({ code: typeof error?.code === 'number' ? error.code : 0, text: out + err }),
    );
  });
}

const configure = (lines: string) =>
  writeFileSync(join(ctx.folder, 'windlass.yaml'), `apiVersion: windlass/v1\nkind: Controller\n${lines}`);

describe('a private source', () => {
  it('uses the user name and password file from windlass.yaml, and stores the password nowhere', async () => {
    server.options = { authorization: basic('robot') };
    writeFileSync(join(ctx.folder, 'token'), `${token}\n`);
    configure(`sources: [{ url: "${url}", username: robot, passwordFile: ./token }]\n`);
    const { code, text } = await validate({});
    expect([code, text]).toEqual([0, expect.stringContaining('0 stacks')]);
    expect(server.requests.length).toBeGreaterThan(0);
    const leaks = readdirSync(ctx.folder, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile() && entry.name !== 'token')
      .filter((entry) => readFileSync(join(entry.parentPath, entry.name)).includes(token));
    expect(leaks).toEqual([]);
  });

  it('uses a password from the environment', async () => {
    server.options = { authorization: basic('x-access-token') };
    const { code, text } = await validate({ WINDLASS_SOURCE_PASSWORD: token }, '--source', url);
    expect([code, text]).toEqual([0, expect.stringContaining('0 stacks')]);
  });

  it('is refused with a wrong password, which is not shown', async () => {
    server.options = { authorization: 'Basic other' };
    const { code, text } = await validate({ WINDLASS_SOURCE_PASSWORD: token }, '--source', url);
    expect(code).toBe(1);
    expect(text).toMatch(/GIT_AUTH/);
    expect(text).not.toContain(token);
  });

  it('does not send its password to another repository', async () => {
    server.options = { authorization: 'Basic other' };
    writeFileSync(join(ctx.folder, 'token'), token);
    configure('sources: [{ url: "https://git.example.org/fleet", passwordFile: ./token }]\n');
    expect((await validate({}, '--source', url)).code).toBe(1);
    expect(server.requests.length).toBeGreaterThan(0);
    expect(server.requests.every(({ authorization }) => authorization === undefined)).toBe(true);
  });
});

describe('the password file', () => {
  const read = (path: string) =>
    createCredentialReader({ passwordFile: path }, { WINDLASS_SOURCE_PASSWORD: 'not this' })();

  it('is reread for each fetch', async () => {
    const path = join(ctx.folder, 'token');
    const credentials = createCredentialReader({ username: 'robot', passwordFile: path }, {});
    writeFileSync(path, 'one\n');
    expect(await credentials()).toEqual({ username: 'robot', password: 'one' });
    writeFileSync(path, 'two\r\n');
    expect(await credentials()).toEqual({ username: 'robot', password: 'two' });
  });

  it.each([
    ['is missing', undefined, /ENOENT/],
    ['is empty', '', /one non-empty line/],
    ['has two lines', `${token}\nmore\n`, /one non-empty line/],
    ['is large', token.repeat(2_000), /larger than/],
  ])('is rejected without showing its content if it %s', async (_what, content, pattern) => {
    const path = join(ctx.folder, 'token');
    if (content !== undefined) writeFileSync(path, content);
    const fault = await catchFault(read(path));
    expect(fault.code).toBe('GIT_AUTH');
    expect(fault.message).toMatch(pattern);
    expect(fault.message).not.toContain(token);
  });

  it('may not be a folder', async () => {
    mkdirSync(join(ctx.folder, 'folder'));
    expect((await catchFault(read(join(ctx.folder, 'folder')))).message).toMatch(/regular file/);
  });
});

it('refuses a missing SSH key, for which ssh would try other keys', async () => {
  await expect(createCredentialReader({ sshKeyFile: join(ctx.folder, 'absent') }, {})()).rejects.toMatchObject({
    code: 'GIT_AUTH',
    message: expect.stringContaining('sshKeyFile'),
  });
});
