// Tests real data stores with the settings of `protect`, idle and under a writer. A client remembers which writes were
// acknowledged before the backup, and asks the server for them after a restore.
import { execFileSync } from 'node:child_process';
import { expect, it, onTestFinished } from 'vitest';
import { docker, inspect, until } from '../e2e/fleet.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { ensureImage, type ImageRecipe } from '../integration/app-images/debian-image.ts';
import { PROTECTED } from '../protect.ts';

export interface DataStore {
  readonly image: string | ImageRecipe;
  /** Further settings of the server's service. Its data is in /data. */
  readonly service?: object;
  /** Shell commands for the client. `put` succeeds once the server has acknowledged `$key`. */
  readonly put: string;
  readonly list: string;
  /** What the backup says if it must stop the server even while that is idle. */
  readonly reason?: string;
}

/** `protect` does not take this server for one that it can dump, because the image and the folder have other names. */
export const POSTGRES_TAG = 'windlass-test-apps/ledger:15';

const buildWriter = (put: string, load: Load, condition: string): string =>
  `count=0; while ${condition}; do key=${load}-$((tries = tries + 1))
     if { ${put}; } >/dev/null 2>&1; then echo $key >>/tmp/${load}; count=$((count + 1)); else sleep 0.2; fi; done`;

function removeProject(project: string): void {
  const filter = ['--quiet', '--filter', `label=com.docker.compose.project=${project}`];
  const list = (...args: string[]): string[] =>
    docker(...args)
      .split('\n')
      .filter(Boolean);
  for (const id of list('ps', '--all', ...filter)) docker('rm', '--force', '--volumes', id);
  for (const id of list('network', 'ls', ...filter)) docker('network', 'rm', id);
  for (const name of list('volume', 'ls', '--quiet', '--filter', `name=^${project}_`)) docker('volume', 'rm', name);
}

/** Waits until no file has changed for three seconds, because a server goes on writing for a while after a request. */
function awaitRest(folder: string): void {
  const script = 'while [ -n "$(find "$0" -mmin -0.05)" ]; do sleep 0.5; done';
  execFileSync('timeout', ['300', 'sh', '-c', script, folder]);
}

async function deploy(stack: string, store: DataStore) {
  const [server, client] = [`${stack}-server-1`, `${stack}-client-1`];
  if (typeof store.image !== 'string') await ensureImage(store.image);
  if (store.image === POSTGRES_TAG) docker('tag', 'windlass-test/postgres:15', POSTGRES_TAG);
  const image = typeof store.image === 'string' ? store.image : store.image.tag;
  removeProject(stack);
  const fleet = new RemoteFleet({}, { settings: PROTECTED });
  onTestFinished(async () => {
    await fleet.dispose();
    removeProject(stack);
  });
  const run = async (...args: string[]) => {
    const { code, out, err } = await fleet.windlass(...args);
    expect(code, out + err).toBe(0);
    return { out: out.trim(), err };
  };
  const runInClient = (script: string): string[] =>
    docker('exec', client, 'timeout', '300', 'sh', '-c', script).split('\n');
  fleet.push({
    [`${stack}/compose.yaml`]: JSON.stringify({
      services: {
        server: { image, volumes: ['data:/data'], stop_grace_period: '2m', ...store.service },
        client: { image, entrypoint: ['sleep', '1d'], stop_signal: 'SIGKILL' },
      },
      volumes: { data: {} },
    }),
  });
  await fleet.initTrust();
  await run('apply', '--yes');
  return { stack, store, fleet, server, client, run, runInClient };
}

type Deployed = Awaited<ReturnType<typeof deploy>>;
type Load = 'idle' | 'busy';

interface Backup {
  readonly load: Load;
  readonly archive: string;
  /** The keys that were written under this load, and acknowledged before the backup. */
  readonly acknowledged: readonly string[];
}

async function backUp({ stack, store, server, client, run, runInClient }: Deployed, load: Load): Promise<Backup> {
  if (load === 'idle') {
    runInClient(buildWriter(store.put, load, '[ $count -lt 5 ]'));
    const mountpoint = docker('volume', 'inspect', '--format', '{{.Mountpoint}}', `${stack}_data`);
    awaitRest(mountpoint);
    if (store.reason === undefined) {
      // The first backup may stop the server, to see what it saves on exit. The keys after it are only in its log.
      await run('backup', stack);
      runInClient(`key=after-stop; until ${store.put}; do sleep 0.2; done >/dev/null 2>&1; echo $key >>/tmp/${load}`);
      awaitRest(mountpoint);
    }
  } else docker('exec', '--detach', client, 'sh', '-c', buildWriter(store.put, load, '[ ! -e /tmp/end ]'));
  const acknowledged = await until(
    () => runInClient(`touch /tmp/${load}; cat /tmp/${load}`),
    (keys) => keys.length >= 5,
  );
  const { StartedAt } = inspect(server).State;
  const { out: archive, err } = await run('backup', stack);
  const wasStopped = inspect(server).State.StartedAt !== StartedAt;
  if (load === 'idle') expect(wasStopped, err).toBe(store.reason !== undefined);
  if (store.reason) expect(err, load).toContain(store.reason);
  expect(err, load).not.toContain('warning');
  return { load, archive, acknowledged };
}

async function expectRestore(
  { stack, store, fleet, run, runInClient }: Deployed,
  { load, archive, acknowledged }: Backup,
): Promise<void> {
  runInClient(`touch /tmp/end; key=later; until ${store.put}; do sleep 0.2; done 2>/dev/null`);
  expect(runInClient(store.list), load).toEqual(expect.arrayContaining([...acknowledged]));
  await fleet.submitRequest(load, 'restore', stack, '--archive', archive, '--safety', 'none');
  const { err: log } = await run('run', '--once');
  expect(await fleet.readJson('requests', load), log).toMatchObject({ snapshot: { state: 'succeeded' } });
  const restored = runInClient(`until ${store.list}; do sleep 0.2; done 2>/dev/null`);
  expect(restored, load).toEqual(expect.arrayContaining([...acknowledged]));
  expect(restored, load).not.toContain('later');
}

/** Declares a test for each store. */
export function testDataStores(stores: Readonly<Record<string, DataStore>>): void {
  it.for(Object.entries(stores))(
    'restores every acknowledged write of %s, which was idle and then busy',
    { timeout: 900_000 },
    async ([name, store]) => {
      const deployed = await deploy(`wlt-store-${name}`, store);
      const idle = await backUp(deployed, 'idle');
      const busy = await backUp(deployed, 'busy');
      await expectRestore(deployed, busy);
      await expectRestore(deployed, idle);
    },
  );
}
