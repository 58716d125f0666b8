// Tests `windlass check` as CI runs it for a pull request: in a clone, without a Docker engine.
import { spawnSync } from 'node:child_process';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { openClone } from '../../../src/adapters/git/clone/clone.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { CloneService } from '../../../src/app/clone/clone-service.ts';
import { PROGRAM } from '../../program.ts';
import { SigningFixture } from '../signing-fixture.ts';

describe('windlass check', () => {
  let people: SigningFixture;
  const check = (...more: string[]) => {
    const env = { ...people.env, DOCKER_HOST: 'unix:///nowhere.sock', PATH: process.env['PATH'] ?? '' };
    const result = spawnSync(process.execPath, [PROGRAM, 'check', ...more], {
      cwd: people.fleet,
      env,
      encoding: 'utf8',
    });
    return { code: result.status, out: result.stdout, err: result.stderr };
  };
  beforeAll(async () => {
    people = new SigningFixture();
    await people.initTrust();
  });
  afterAll(() => people.close());

  it('passes a valid fleet without an engine', () => {
    expect(check()).toMatchObject({ code: 0, out: '1 stack, 0 errors; 0 requests\n' });
  });

  it('lists missing approvals and exits with 5 until they are given', async () => {
    await people.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'all', '--reason', 'closed', '--id', 'one');
    expect(check()).toMatchObject({
      code: 5,
      out: expect.stringMatching(/missing 2 of bert, cleo: `windlass approve one`/),
    });
    expect(check('-o', 'markdown')).toMatchObject({
      code: 5,
      out: expect.stringMatching(/^### Check: 1 stack, 0 errors, 1 request\n[\s\S]*\| 2 of `bert`, `cleo` \|/),
    });
    await people.runAs('bert', 'approve', 'one');
    await people.runAs('cleo', 'approve', 'one');
    const { code, out } = check('-o', 'json');
    expect([code, JSON.parse(out).requests]).toEqual([
      0,
      [expect.objectContaining({ id: 'one', state: 'ready', asked: 'anna', approved: ['bert', 'cleo'] })],
    ]);
  }, 60_000);

  it('exits with 5 for two identical request files', async () => {
    people.commitFile('requests/before-one.yaml', people.read('requests/one.yaml'));
    const { code, out } = check();
    expect(code).toBe(5);
    expect(out).toMatch(/\*\*before-one\*\*: refused, request-copied: .*requests\/one\.yaml/);
    expect(out).toMatch(/\*\*one\*\*: refused, request-copied: .*requests\/before-one\.yaml/);
    expect(out).toMatch(/Remove the later copies/);
    for (const id of ['one', 'before-one']) {
      const result = await people.runAs('bert', 'approve', id);
      expect([result.code, result.json['refused']]).toEqual([5, 'request-copied']);
    }
  }, 60_000);

  it('exits with 5 for a copy of a removed request, which may have run', () => {
    people.git('rm', '-q', 'requests/one.yaml');
    people.git('commit', '-q', '-m', 'It ran');
    const { code, out } = check();
    expect(code).toBe(5);
    expect(out).toMatch(
      /\*\*before-one\*\*: refused, request-cancelled[\s\S]*warning: requests\/one\.yaml .*request-replayed/,
    );
  });

  const readWarnings = async (id: string): Promise<string> => {
    const service = new CloneService(await openClone({ folder: people.fleet, run, env: people.env }));
    return (await service.evaluate(await service.readAuthority(), id))?.doubts.join('\n') ?? 'no such request';
  };

  it('warns about an ID that was removed and added again', async () => {
    const text = people.read('requests/before-one.yaml');
    people.git('rm', '-q', 'requests/before-one.yaml');
    people.git('commit', '-q', '-m', 'It ran');
    people.commitFile('requests/one.yaml', text);
    expect(await readWarnings('one')).toMatch(/requests\/one\.yaml was removed[\s\S]*request-claimed/);
    people.git('rm', '-q', 'requests/one.yaml');
    people.git('commit', '-q', '-m', 'Tidy');
  });

  it('warns about an ID that was approved with different content, but not about a new ID', async () => {
    await people.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'all', '--reason', 'two', '--id', 'two');
    expect(await readWarnings('two')).toBe('');
    await people.runAs('bert', 'approve', 'two');
    people.commitFile('requests/two.yaml', people.read('requests/two.yaml').replace('two', 'three'));
    expect(await readWarnings('two')).toMatch(/requests\/two\.yaml .*different content[\s\S]*request-claimed/);
    people.git('rm', '-q', 'requests/two.yaml');
    people.git('commit', '-q', '-m', 'Tidy');
  });

  it('reports a request file with an invalid path', () => {
    people.commitFile('requests/old/Two.yml', 'kind: Purge\n');
    expect(check()).toMatchObject({
      code: 3,
      err: expect.stringMatching(/error\[REQUEST_INVALID\].*requests\/old\/Two\.yml/),
    });
    people.git('rm', '-q', 'requests/old/Two.yml');
    people.git('commit', '-q', '-m', 'Tidy');
  });

  it('reports a spec error with its position and exits with 3', () => {
    people.commitFile('stacks/bad/stack.yaml', 'apiVersion: windlass/v1\nkind: Stack\nnonsense: 1\n');
    expect(check()).toMatchObject({ code: 3, err: expect.stringMatching(/stacks\/bad\/stack\.yaml:3:1/) });
  });
});
