// Tests the restores that cannot rename their data: a volume on a device, and a controller without root.
import { mkdtempSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { openPayloads } from '../../src/adapters/payload/payloads.ts';
import { run, spawnStream } from '../../src/adapters/process/run.ts';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { Fault } from '../../src/core/fault.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import type { Payloads } from '../../src/ports/payloads.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { buildHelperImage } from '../integration/switch-helper-image.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-rcopy';
const IMAGE = `${STACK}-helper:1`;
const never = new AbortController().signal;

let fleet: Fleet;
let deps: OpenDependencies;
let payloads: Payloads;
let device: string;
let archive: string;

const inside = (script: string): string => docker('exec', `${STACK}-web-1`, 'sh', '-ec', script);
const describeData = (): string =>
  inside('find /data /share | sort | xargs stat -c "%N %u:%g %a"; cat /data/sub/file /share/sub/file');
const write = (word: string, owner: string): string =>
  inside(`for root in /data /share; do
    mkdir -p $root/sub $root/media; echo ${word} > $root/sub/file; touch $root/.${word}; ln -sfn /${word} $root/link
    chown -hR ${owner} $root; chmod 4750 $root/sub/file; chmod 700 $root/sub
  done`);

async function runRestore(id: string, failures = 0): Promise<void> {
  const engine = new Proxy(deps.engine, {
    get: (target, key) =>
      key === 'up' && failures-- > 0
        ? () => Promise.reject(new Fault('COMPOSE_FAILED', 'injected'))
        : Reflect.get(target, key, target),
  });
  const ctx = createAppContext({ ...deps, payloads, engine });
  const result = await planRestore(ctx, { stack: STACK, archive, safety: 'none' }, never);
  if (result.kind === 'wait') throw new Error(result.why);
  await restore(ctx, result.plan, { signal: never, backup: () => Promise.reject(new Error('unexpected')), id });
}

beforeAll(async () => {
  buildHelperImage(IMAGE);
  fleet = new Fleet({ settings: PROTECTED });
  device = mkdtempSync(join(fleet.dir, 'share-'));
  fleet.push({
    [`stacks/${STACK}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nbackup: { exclude: { "*": [media/*] } }\n',
    [`stacks/${STACK}/compose.yaml`]: `services:
  web: { image: "windlass-test/busybox:1", command: sleep 1d, network_mode: none, stop_grace_period: 0s, user: "0", volumes: ["data:/data", "share:/share"] }
volumes:
  data: {}
  share: { driver_opts: { type: none, o: bind, device: ${device} } }
`,
  });
  const applied = await fleet.windlass('apply', '--yes');
  expect(applied.code, applied.err).toBe(0);
  const source = { name: 'main', url: fleet.bare, ref: 'main' };
  deps = await openDependencies({ stateDir: fleet.state, source, settleMs: 100, settleSamples: 2 });
  const host = resolveEngineHost(process.env);
  payloads = openPayloads({ host, programs: { run, spawnStream }, helperImage: IMAGE, isRoot: false });
});
afterAll(async () => {
  payloads?.close();
  await deps?.close();
  await fleet.dispose();
  docker('image', 'rm', IMAGE);
});

it('copies the old data back after a failed deploy, and otherwise the archived data in', async () => {
  write('archived', '70:71');
  const archived = describeData();
  archive = (await backup(createAppContext({ ...deps, payloads }), STACK, { signal: never })).archive;
  write('damaged', '80:81');
  inside('for root in /data /share; do echo film > $root/media/film; chown 90:91 $root/media/film; done');
  const damaged = describeData();
  const listVolumes = () => docker('volume', 'ls', '-q', '--filter', `name=${STACK}_`).split('\n').sort();

  await expect(runRestore('failing', 1)).rejects.toThrow('injected');
  expect([describeData(), listVolumes()]).toEqual([damaged, [`${STACK}_data`, `${STACK}_share`]]);

  await runRestore('working');
  expect(inside('stat -c %u:%g:%s /data/media/film /share/media/film; rm /data/media/* /share/media/*')).toBe(
    '90:91:5\n90:91:5',
  );
  expect(describeData()).toBe(archived);
  expect(readdirSync(device).sort()).toEqual(['.archived', 'link', 'media', 'sub']);
  expect(listVolumes()).toEqual(['data', 'data_before_g1', 'share', 'share_before_g1'].map((key) => `${STACK}_${key}`));
  const retained = docker('volume', 'inspect', '-f', '{{.Mountpoint}}', `${STACK}_share_before_g1`);
  expect(readFileSync(join(retained, 'sub/file'), 'utf8')).toBe('damaged\n');
});
