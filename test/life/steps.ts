// The steps of a project's life. Each takes all projects of a batch that have not failed yet.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isIdle } from '../histories/judges/judge.ts';
import { listChangedServices, requireSameContainers } from '../histories/judges/views.ts';
import { Violation } from '../histories/judges/violation.ts';
import { type Container, getService, isRunning } from '../histories/system/engine.ts';
import { findCondition } from '../histories/system/windlass.ts';
import type { Fleet } from './fleet.ts';
import { OBSTACLE, type Version } from './project.ts';
import type { Records } from './records.ts';
import type { Subject } from './subject.ts';

export interface Scene {
  readonly folder: string;
  /** The folder that holds each project's folder of the host. */
  readonly hostRoot: string;
  readonly subjects: readonly Subject[];
  readonly fleet: Fleet;
  readonly backups: Map<Subject, { readonly archive: string; readonly records: Records }>;
  /** Ends the running controller, and gives the scene an empty repository and a new state. */
  replaceFleet(defaults: object): Promise<void>;
  /** Runs `action` for all subjects at once. A subject for which it throws has failed, and takes no further step. */
  atOnce(action: (subject: Subject) => Promise<unknown>): Promise<void>;
  /** Like `atOnce`, one subject after the other. */
  inTurn(action: (subject: Subject) => Promise<unknown>): Promise<void>;
}

export async function runPlainCompose(scene: Scene): Promise<void> {
  const root = join(scene.folder, 'plain');
  for (const version of [2, 3] as const) {
    await scene.atOnce(async (subject) => {
      await subject.reset();
      subject.writeVersion(root, version);
      await subject.composeUp(root, version);
      await subject.remove();
    });
    rmSync(root, { recursive: true, force: true });
  }
}

const expectReady = (scene: Scene, version: Version): Promise<void> =>
  scene.atOnce(async (subject) => {
    await scene.fleet.waitForReady(subject);
    await subject.check(version);
  });

export async function install(scene: Scene, version: Version): Promise<void> {
  await scene.replaceFleet({});
  await scene.atOnce((subject) => subject.reset());
  await scene.fleet.commit(scene.subjects, version);
  await scene.fleet.startController(scene.hostRoot);
  await expectReady(scene, version);
}

export async function takeOver(scene: Scene): Promise<void> {
  await scene.replaceFleet({ adopt: true });
  const { fleet } = scene;
  await fleet.commit(scene.subjects, 1);
  await fleet.repository.cloneTo(fleet.checkout, fleet.head);
  await scene.atOnce(async (subject) => {
    await subject.reset();
    await subject.composeUp(fleet.checkout, 1);
    await subject.addRecord();
  });
  await fleet.startController(scene.hostRoot, { overlay: fleet.checkout });
  await expectReady(scene, 1);
}

const findDataPath = (container: Container, mount: string): string =>
  container.Mounts.find(({ Destination }) => Destination === mount)!.Source;

/** The obstacle lies in the data, so the retry deploys the very commit that has failed. */
export async function failAndRetry(scene: Scene): Promise<void> {
  const { fleet } = scene;
  const obstacles = new Map<Subject, string>();
  await scene.atOnce(async (subject) => {
    const db = (await subject.listContainers()).find((container) => getService(container) === 'db')!;
    obstacles.set(subject, join(findDataPath(db, '/data'), OBSTACLE));
    writeFileSync(obstacles.get(subject)!, '');
    subject.writeUntracked(fleet.checkout, 2);
  });
  await fleet.commit(scene.subjects, 2);
  await scene.atOnce(async (subject) => {
    await fleet.waitFor('the deploy fails', async () => {
      const status = await fleet.readStatus(subject);
      const ready = findCondition(status, 'Ready');
      if (ready?.revision !== fleet.head) return false;
      if (ready.status === 'True') throw new Violation('G6', 'the stack is Ready, although db cannot start');
      return findCondition(status, 'Reconciling')?.reason === 'Retrying' || isIdle(status);
    });
    rmSync(obstacles.get(subject)!);
    await fleet.waitForReady(subject);
    await subject.check(2);
  });
}

export async function protect(scene: Scene): Promise<void> {
  await scene.fleet.protect();
  await scene.fleet.commit(scene.subjects, 2);
  await scene.atOnce((subject) => scene.fleet.waitForReady(subject));
}

/** Judges the last version, and requires that only the services in `replaced` have new containers. */
async function checkKeeping(subject: Subject, replaced: readonly string[] = []): Promise<void> {
  const before = subject.view;
  await subject.check(3);
  subject.noteFault(() => requireSameContainers(before, subject.view, replaced));
}

export async function update(scene: Scene): Promise<void> {
  await scene.fleet.commit(scene.subjects, 3);
  await scene.atOnce(async (subject) => {
    await scene.fleet.waitForReady(subject);
    await checkKeeping(subject, listChangedServices(subject.expected.get(2)!, subject.expected.get(3)!));
  });
}

const isApp = (container: Container): boolean => getService(container) === 'app';

const removeContainer = ({ engine }: Subject, { Id }: Container): Promise<unknown> =>
  engine.call('DELETE', `/containers/${Id}?force=1`);

async function expectHealed({ fleet }: Scene, subject: Subject, runningCount: number): Promise<void> {
  await fleet.waitForStatus(subject, 'the stack is healed', async () => {
    return (await subject.listContainers()).filter(isRunning).length >= runningCount;
  });
  await fleet.waitForReady(subject);
  await subject.check(3);
}

/** Stops `app`, which the heal can start again, and removes the servers that it refers to. */
export function heal(scene: Scene): Promise<void> {
  return scene.atOnce(async (subject) => {
    const running = (await subject.listContainers()).filter(isRunning);
    const stop = ({ Id }: Container) => subject.engine.call('POST', `/containers/${Id}/stop?t=0`);
    await Promise.all(
      running.map((container) => (isApp(container) ? stop(container) : removeContainer(subject, container))),
    );
    await expectHealed(scene, subject, running.length);
  });
}

/** Removes what `docker container prune` would after a stop of `app`, which must then be created without its one-shots. */
export function prune(scene: Scene): Promise<void> {
  return scene.atOnce(async (subject) => {
    const containers = await subject.listContainers();
    const exited = containers.filter((container) => !isRunning(container));
    for (const container of exited) await removeContainer(subject, container);
    await Promise.all(containers.filter(isApp).map((container) => removeContainer(subject, container)));
    await scene.fleet.windlass.call('POST', `stacks/${subject.site.name}/reconcile`);
    await expectHealed(scene, subject, containers.length - exited.length);
    const repeated = (await subject.listContainers()).find(({ State }) => State === 'exited');
    if (repeated) subject.faults.push(`G1: ${getService(repeated)} ran again, only because its container was gone`);
  });
}

export function backUp({ fleet, backups, atOnce }: Scene): Promise<void> {
  return atOnce(async (subject) => {
    const result = await fleet.waitFor('the backup gets the lock', async () => {
      const answer = await fleet.windlass.call('POST', `stacks/${subject.site.name}/backups`);
      return answer?.error?.code !== 'LOCK_HELD' && answer;
    });
    if (result.error) throw new Violation('G7', `the backup failed: ${result.error.message}`);
    backups.set(subject, { archive: result.archive, records: subject.records });
    await fleet.waitForReady(subject);
    await checkKeeping(subject);
  });
}

/** A node runs one drill at a time. */
export function drill({ fleet, inTurn }: Scene): Promise<void> {
  return inTurn(async (subject) => {
    const { out, err } = await fleet.windlass.tryCommand('backups', 'drill', subject.site.name, '-o', 'json');
    if (JSON.parse(out || '{}').outcome !== 'verified')
      subject.faults.push(`G7: the drill is not verified: ${out}${err}`);
    await checkKeeping(subject);
  });
}

export async function restore(scene: Scene): Promise<void> {
  const { fleet, backups } = scene;
  const { windlass, repository } = fleet;
  await scene.inTurn((subject) => {
    const { site, project } = subject;
    const flags = ['--id', project.name, '--reason', 'a test', '--allow-unknown', '--approve', '--yes'];
    return windlass.runIn(
      repository.path,
      'request',
      'restore',
      site.name,
      '--archive',
      backups.get(subject)!.archive,
      ...flags,
    );
  });
  await scene.atOnce(async (subject) => {
    const { state, detail } = await fleet.waitFor('the request ends', async () => {
      const { snapshot } = (await windlass.call('GET', `requests/${subject.project.name}`)) ?? {};
      return (['succeeded', 'failed'].includes(snapshot?.state) || snapshot?.reason === 'waits') && snapshot;
    });
    if (state !== 'succeeded') throw new Violation('G7', `the restore is ${state}: ${detail}`);
    await fleet.waitForStatus(subject, 'the stack is healthy', (status) => {
      return findCondition(status, 'Healthy')?.status === 'True';
    });
    subject.records = backups.get(subject)!.records;
    await subject.check(3);
  });
}

/** Like `docker compose down`, a removal takes the containers and networks, and leaves the data. */
export async function remove(scene: Scene): Promise<void> {
  const { fleet } = scene;
  const files = new Map<Subject, Map<string, string>>();
  await scene.atOnce(async (subject) => {
    const found = new Map<string, string>();
    for (const server of await subject.listServers()) {
      for (const { Type, Destination, Source, Name } of server.Mounts) {
        // A volume with a `device` shows its files only while a container uses it.
        const volume = Type === 'volume' ? await subject.engine.get(`/volumes/${Name}`) : null;
        const file = join(volume?.Options?.device ?? Source, 'records');
        if (Destination.startsWith('/data')) found.set(file, readFileSync(file, 'utf8'));
      }
    }
    files.set(subject, found);
    // The hold of a restore keeps a stack from being pruned.
    await fleet.windlass.call('POST', `stacks/${subject.site.name}/resume`);
  });
  await fleet.commit([], 3);
  await scene.atOnce(async (subject) => {
    const { engine, site } = subject;
    await fleet.waitFor('the stack is removed', async () => (await fleet.readStatus(subject)) === null);
    const filters = encodeURIComponent(JSON.stringify({ label: [`com.docker.compose.project=${site.name}`] }));
    const [container] = await subject.listContainers();
    if (container) throw new Violation('G1', `the container of ${getService(container)} is left`);
    const [network] = await engine.get(`/networks?filters=${filters}`);
    if (network) throw new Violation('G1', `the network ${network.Name} is left`);
    for (const [file, records] of files.get(subject)!)
      if (readFileSync(file, 'utf8') !== records) throw new Violation('G2', `the removal has changed ${file}`);
  });
}
