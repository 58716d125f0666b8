// Two stacks share folders and a volume on the real engine, and both back them up: restores and recoveries keep the
// newest data, and say whom they affect.
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import type { Request } from '../../src/core/spec/kinds/request.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import { describeRequestSharing, listRequestDiscards } from '../../src/operations/requests/request-discards.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { planRecover } from '../../src/operations/restore/recover/plan-recover.ts';
import { recover } from '../../src/operations/restore/recover/recover.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { PROTECTED } from '../protect.ts';

const [CLOUD, VIEWER] = ['wlt-sharing-cloud', 'wlt-sharing-viewer'];
const { signal } = new AbortController();
const options = { signal, backup: () => Promise.reject(new Error('no safety archive')) };
const fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
const host = join(fleet.dir, 'srv');

/** By its path in the viewer, what the cloud writes: a folder behind a link, one inside a library, and a volume. */
const CLOUDS = ['/photos', '/media/albums', '/files'];
/** The viewer's own volume, its folder inside the cloud's, and a library that no stack writes. */
const VIEWERS = ['/config', '/photos/thumbs', '/media'];

let deps: OpenDependencies;
let ctx: OperationContext;
const archives = { oldViewer: '', cloud: '', newViewer: '' };

const shell = (stack: string, script: string): string => docker('exec', `${stack}-app-1`, 'sh', '-ec', script);
const read = (path: string): string => shell(VIEWER, `cat ${path}/version`).trim();

function write(version: string): void {
  shell(CLOUD, `for path in /data /albums /files; do echo ${version} >$path/version; done`);
  shell(VIEWER, `for path in /config /photos/thumbs; do echo ${version} >$path/version; done`);
  writeFileSync(join(host, 'media/version'), version);
}

function declare(name: string, mounts: readonly string[], volumes: string, more = ''): Record<string, string> {
  const service = `image: "windlass-test/busybox:1", command: sleep 1d, stop_grace_period: 0s, network_mode: none`;
  return {
    [`${name}/compose.yaml`]: `services: { app: { ${service}, volumes: ${JSON.stringify(mounts)} } }\nvolumes: ${volumes}\n`,
    [`${name}/stack.yaml`]: `apiVersion: windlass/v1\nkind: Stack\nbackup: { hostPaths: [${host}]${more} }\n`,
  };
}

async function restoreStack(stack: string, archive: string, id: string): Promise<void> {
  const planned = await planRestore(ctx, { stack, archive, safety: 'none' }, signal);
  if (planned.kind === 'wait') throw new Error(planned.why);
  await restore(ctx, planned.plan, { ...options, id });
}

async function recoverBoth(context: OperationContext, viewerArchive: string, id: string): Promise<void> {
  const request = { stacks: [CLOUD, VIEWER], archive: archives.cloud, moreArchives: [viewerArchive] };
  const planned = await planRecover(context, { ...request, safety: 'none' }, signal);
  if (planned.kind === 'wait') throw new Error(planned.why);
  await recover(context, planned.plan, { ...options, id });
}

const open = (stateDir: string): Promise<OpenDependencies> =>
  openDependencies({
    stateDir,
    source: { name: 'main', url: fleet.bare, ref: 'main' },
    ...{ settleMs: 100, settleSamples: 1, archives: { hostRoots: [host] } },
  });

beforeAll(async () => {
  fleet.owns(CLOUD, VIEWER);
  fleet.removeLeftovers();
  for (const folder of ['photos/thumbs', 'media/albums']) mkdirSync(join(host, folder), { recursive: true });
  symlinkSync('photos', join(host, 'link'));
  fleet.push({
    ...declare(CLOUD, [`${host}/link:/data`, `${host}/media/albums:/albums`, 'files:/files'], '{ files: {} }'),
    ...declare(
      VIEWER,
      [
        ...[`${host}/photos:/photos:ro`, `${host}/photos/thumbs:/photos/thumbs`, `${host}/media:/media:ro`],
        ...['files:/files:ro', 'config:/config'],
      ],
      `{ config: {}, files: { external: true, name: ${CLOUD}_files } }`,
      ', externalVolumes: [files]',
    ),
  });
  const { code, out, err } = await fleet.windlass('apply', '--yes');
  expect(code, out + err).toBe(0);
  deps = await open(fleet.state);
  ctx = createAppContext(deps);
  for (const [name, stack] of [
    ['oldViewer', VIEWER],
    ['cloud', CLOUD],
    ['newViewer', VIEWER],
  ] as const) {
    write(name);
    archives[name] = (await backup(ctx, stack, { signal })).archive;
  }
  write('live');
});

afterAll(async () => {
  await deps?.close();
  await fleet.dispose();
});

describe('before anyone signs', () => {
  const request = (stack: string, archive: string) => ({ kind: 'Restore', stack, archive }) as Request;

  it("does not list the writer's volume among what a reader's restore discards", async () => {
    const names = (await listRequestDiscards(ctx, request(VIEWER, archives.oldViewer), signal)).map(({ name }) => name);
    expect(names).toContain(`${VIEWER}_config`);
    expect(names).not.toContain(`${CLOUD}_files`);
  });

  it("names the reader that the writer's restore affects", async () => {
    expect(await describeRequestSharing(ctx, request(CLOUD, archives.cloud), signal)).toContainEqual(
      expect.stringMatching(`${VIEWER} also reads .*${CLOUD}_files`),
    );
  });
});

describe('the restore of a reader', () => {
  beforeAll(() => restoreStack(VIEWER, archives.oldViewer, 'reader'));

  it.each(CLOUDS)('leaves %s to the stack that writes it', (path) => expect(read(path)).toBe('live'));
  it.each(VIEWERS)('puts %s back', (path) => expect(read(path)).toBe('oldViewer'));

  it('lets the writer go on writing to what the reader sees', () => {
    shell(CLOUD, 'echo later >/albums/version');
    expect(read('/media/albums')).toBe('later');
  });

  it('reports the volume that it left alone, and keeps no copy of it', () => {
    expect(deps.state.request.restores.get('reader')?.items).toHaveProperty([`${CLOUD}_files`]);
    expect(docker('volume', 'ls', '--quiet', '--filter', `name=${VIEWER}_files`)).toBe('');
  });

  it("never lets the writer's data expire as replaced", () => {
    const retained = deps.state.volume.retained.list().map(({ name }) => name);
    expect(retained.filter((name) => name.startsWith(host) || name.startsWith(CLOUD))).toEqual([]);
  });
});

describe('a recovery of both stacks', () => {
  it("takes the writer's copy if that is the newer one", async () => {
    await recoverBoth(ctx, archives.oldViewer, 'older');
    for (const path of CLOUDS) expect(read(path), path).toBe('cloud');
    expect(read('/config')).toBe('oldViewer');
  });

  it("takes the reader's copy if that is the newer one, also after the data is lost", async () => {
    fleet.removeLeftovers();
    for (const folder of ['photos', 'media']) rmSync(join(host, folder), { recursive: true });
    mkdirSync(join(host, 'photos'));
    await recoverBoth(ctx, archives.newViewer, 'newer');
    for (const path of CLOUDS) expect(read(path), path).toBe('newViewer');
    expect(readFileSync(join(host, 'media/version'), 'utf8')).toBe('newViewer');
  });
});
