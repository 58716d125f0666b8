// Tests which causes keep the request of a pull request from running, as if that were merged.
import { expect, it, onTestFinished, vi } from 'vitest';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { previewRequest } from '../../../src/operations/preview/request/preview-request.ts';
import { pluggedApp, uses } from '../../sim/plugged-app.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { compose, type Files, stackFile } from './preview-fixture.ts';

const CLEAR = { obstacles: [], warnings: [] };
const blockedBy = (cause: string) => ({ obstacles: [expect.stringContaining(cause)], warnings: [] });
const warnsOf = (cause: string) => ({ obstacles: [], warnings: [expect.stringContaining(cause)] });
const publish = (port: string): Files => ({
  'stacks/shop/compose.yaml': compose(`ports: ["${port}:80"]\n    volumes: [data:/data]`, 'volumes: { data: {} }\n'),
});

async function setUp(stack: string, files: Files) {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { sim, ctx } = world;
  const { source } = sim;
  const base = source.push(files);
  await sim.apply();
  const { archive } = await sim.run(backup(ctx, stack, { signal: never }));
  const snapshot = await ctx.reader.read(base);
  const check = (fields: object, changes: Files = {}, changing: string[] = []) => {
    const head = source.push(changes, [base]);
    source.head = base;
    const input = {
      ctx,
      source,
      snapshot,
      head,
      base,
      changedPaths: Object.keys(changes),
      mergeCommit: null,
      signal: never,
    };
    const request = { kind: 'Restore', stack, target: 'copy', archive, ...fields } as Request;
    return sim.run(previewRequest(input, request, changing));
  };
  return { check, ctx };
}

it('finds a taken port, unless the request or the merge avoids it', async () => {
  const { check } = await setUp('shop', {
    ...publish(`\${PORT:-8080}`),
    'stacks/blog/compose.yaml': compose('ports: ["9090:80"]'),
  });
  expect(await check({})).toEqual(blockedBy('8080/tcp'));
  expect(await check({ kind: 'Clone', archive: undefined })).toEqual(blockedBy('8080/tcp'));
  expect(await check({ kind: 'Recover', stacks: ['shop'], rename: { shop: 'copy' } })).toEqual(blockedBy('shop.web='));
  expect(await check({ ports: { web: ['127.0.0.1:9090:80'] } })).toEqual(blockedBy('9090/tcp'));
  expect(await check({ vars: { PORT: 9090 } })).toEqual(blockedBy('9090/tcp'));
  expect(await check({ target: undefined, ports: { wbe: ['8081:80'] } })).toEqual(blockedBy('wbe'));
  expect(await check({ vars: { PORT: 8081 } })).toEqual(CLEAR);
  expect(await check({ ports: { web: ['8081'] } })).toEqual(CLEAR);
  expect(await check({ target: undefined })).toEqual(CLEAR);
  expect(await check({ kind: 'Move', archive: undefined })).toEqual(CLEAR);
  expect(await check({}, publish('8081'))).toEqual(CLEAR);
  expect(await check({ ports: { web: ['8081'] } }, publish('8081'))).toEqual(blockedBy('8081/tcp'));
  expect(await check({}, { 'stacks/shop/compose.yaml': null })).toEqual(CLEAR);
});

it('only warns of a cause that may pass or that the request allows', async () => {
  const { check, ctx } = await setUp('shop', publish('8080'));
  expect(await check({ allowBlocked: true })).toEqual(warnsOf('8080/tcp'));
  expect(await check({ notBefore: '2099-01-01T00:00:00Z' })).toEqual(warnsOf('8080/tcp'));
  expect(await check({}, {}, ['shop'])).toEqual(warnsOf('8080/tcp'));
  expect(await check({ archive: '0'.repeat(64) })).toEqual(warnsOf('ARCHIVE_'));
  expect(await check({ kind: 'Purge', volumes: 'all' })).toEqual(warnsOf('shop_data'));
  expect(await check({ target: undefined, only: ['dta'] })).toEqual(blockedBy('dta'));
  ctx.deps.store.putHold('shop', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' });
  expect(await check({ ports: { web: ['8081'] } }, publish('8081'))).toEqual(warnsOf('8081/tcp'));
});

it('finds wrong variables and plugs without reading a secret', async () => {
  const { check, ctx } = await setUp('api', {
    ...pluggedApp('pg'),
    ...pluggedApp('api', { more: 'plugs: { db: { interface: it } }\n', environment: uses('db') }),
    'stacks/pg.yaml': stackFile('app: pg'),
    'stacks/api.yaml': stackFile('app: api\nintegrate: { db: pg }'),
  });
  const read = vi.spyOn(ctx.deps.vault!, 'find');
  for (const kind of [{}, { kind: 'Clone', archive: undefined, integrate: { db: 'pg' } }]) {
    expect(await check({ ...kind, vars: { secret: 'ref+vault://stack/pg/secret' } })).toEqual(CLEAR);
    expect(await check({ ...kind, vars: { secrte: 'x' } })).toEqual(blockedBy('secrte'));
    expect(await check({ ...kind, skipIntegration: ['db'] })).toEqual(blockedBy('`db`'));
    expect(await check({ ...kind, integrate: { db: 'pg2' } })).toEqual(blockedBy('pg2'));
    expect(await check({ ...kind, integrate: { db: 'pg2' } }, { 'stacks/pg2.yaml': stackFile('app: pg') })).toEqual(
      CLEAR,
    );
  }
  expect(read).not.toHaveBeenCalled();
});
