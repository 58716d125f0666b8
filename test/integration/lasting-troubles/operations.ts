// The operations of the table: how an operator starts each, and what the application shows once it has worked.
import { onTestFinished } from 'vitest';
import type { Host } from '../../hosts/host.ts';
import { POSTGRES } from '../app-images/postgres-images.ts';
import { Application, BUSYBOX, renderStack } from './application.ts';
import type { Scene } from './scene.ts';

/** The operator's choices for a try. A message may ask for other ones. */
export interface Choices {
  /** Without an archive, a clone or move copies the live data. */
  archive: string | undefined;
  readonly flags: string[];
}

export interface Operation {
  /** The phases in which a hook can fail the operation. Every copy of an archive runs `post_restore`. */
  readonly phases: readonly string[];
  /** Set if the operation is there to replace damaged data. */
  readonly replacesData?: boolean;
  /** Changes what the first commit declares. */
  declare?(scene: Scene): void;
  /** Runs on the healthy stack, before its first backup. */
  prepare?(scene: Scene): void | Promise<void>;
  attempt(scene: Scene, choices: Choices): Promise<void>;
  hasWorked(scene: Scene): boolean | Promise<boolean>;
  /** Does what is left to the operator after any success. */
  finish?(scene: Scene): Promise<void>;
  /** Set if the original is retired, so that only its copy must be Ready in the end. */
  readonly retiresOriginal?: boolean;
}

const hasSucceeded = (scene: Scene): Promise<boolean> => scene.hasSucceeded();
const nameArchive = (archive: string | undefined): readonly string[] => (archive ? ['--archive', archive] : []);

export const RESTORE: Operation = {
  phases: ['post_restore'],
  replacesData: true,
  attempt: (scene, { archive, flags }) => scene.request('restore', scene.name, ...nameArchive(archive), ...flags),
  hasWorked: hasSucceeded,
};

export const PARTIAL_RESTORE: Operation = {
  ...RESTORE,
  attempt: (scene, { archive, flags }) => RESTORE.attempt(scene, { archive, flags: ['--only', 'data', ...flags] }),
};

const getNeighbour = ({ name }: Scene): Application => new Application(`${name}-neighbour`);

/** Recovers the troubled stack together with a neighbour that has only lost a file. */
export function createRecovery(): Operation {
  let neighbourArchive = '';
  return {
    phases: ['post_restore', 'post_recover'],
    replacesData: true,
    declare(scene) {
      const { project } = getNeighbour(scene);
      scene.own(project);
      scene.fleet.push(renderStack(project, { release: 1, image: BUSYBOX }));
    },
    async prepare(scene) {
      const neighbour = getNeighbour(scene);
      neighbour.addFile('archived');
      neighbourArchive = await scene.fleet.backUp(neighbour.project);
      neighbour.removeFile('archived');
    },
    attempt(scene, { archive, flags }) {
      const stacks = `${scene.name},${getNeighbour(scene).project}`;
      return scene.request('recover', '--stacks', stacks, '--archive', `${archive},${neighbourArchive}`, ...flags);
    },
    hasWorked: async (scene) => (await scene.hasSucceeded()) && getNeighbour(scene).listServed().includes('archived'),
  };
}

export const CLONE: Operation = {
  phases: ['post_restore', 'post_clone'],
  declare(scene) {
    scene.own(`${scene.name}-copy`);
    scene.copies.push(new Application(`${scene.name}-copy`));
  },
  attempt: (scene, { archive, flags }) =>
    scene.request('clone', scene.name, '--target', `${scene.name}-copy`, ...nameArchive(archive), ...flags),
  hasWorked: hasSucceeded,
  // The review says that the copy is held until git declares it.
  async finish(scene) {
    scene.fleet.push(renderStack(`${scene.name}-copy`, scene.declared), 'Declare the copy');
    await scene.pass();
  },
};

/** Moves the stack from the machine's engine to a host. */
export const createMove = (host: Host): Operation => ({
  phases: ['post_restore', 'post_move'],
  declare(scene) {
    scene.fleet.configure({ nodes: { local: {}, [host.name]: host.getSettings('ssh') } });
    scene.copies.push(new Application(scene.name, host));
    onTestFinished(async () => {
      const containers = await host.docker('ps', '-aq', '--filter', `name=${scene.name}`);
      if (containers !== '') await host.docker('rm', '-f', ...containers.split('\n'));
    });
  },
  attempt: (scene, { archive, flags }) =>
    scene.request('move', scene.name, '--node', host.name, ...nameArchive(archive), ...flags),
  hasWorked: hasSucceeded,
  async finish(scene) {
    scene.declared.node = host.name;
    scene.push('Name the new node');
    await scene.pass();
  },
  retiresOriginal: true,
});

const ROWS = "select current_setting('server_version_num')::int / 10000, string_agg(item, ' ') from orders";

/** The commit is held, and the operator gets the request from the message of that hold. */
export const UPGRADE: Operation = {
  phases: ['post_update'],
  declare({ declared }) {
    declared.database = { image: `${POSTGRES}:15`, mount: '/var/lib/postgresql/data' };
  },
  prepare: ({ original }) => void original.sql("create table orders as select 'tea'::text as item"),
  async attempt(scene) {
    scene.declared.database = { image: `${POSTGRES}:18`, mount: '/var/lib/postgresql' };
    scene.push('Use PostgreSQL 18');
    await scene.pass();
    const request = /`windlass request (upgrade [^`]+) --reason/.exec(scene.takeUnread())?.[1];
    await scene.request(...(request?.split(' ') ?? ['upgrade', scene.name]));
  },
  hasWorked: async (scene) => scene.original.sql(ROWS) === '18|tea' && (await scene.isReady(scene.original)),
};

/** With `quiesce: auto`, the backup of an idle application would stop nothing. */
export function createBackup(): Operation {
  let archive: string | null = null;
  return {
    phases: ['post_backup'],
    declare({ declared }) {
      declared.backup = { quiesce: { app: 'stop' } };
    },
    async attempt(scene) {
      const { code, out } = await scene.run('backup', scene.name);
      archive = code === 0 ? out.trim() : null;
    },
    hasWorked: async (scene) => archive !== null && (await scene.run('backups', 'verify', archive)).code === 0,
    // Only a controller brings the status up to date.
    finish: (scene) => scene.pass(),
  };
}

/** An update whose hooks stop the application, and ask it once it is back. */
export const HOOKED_UPDATE: Operation = {
  phases: ['post_update'],
  declare({ declared }) {
    declared.hooks = {
      pre_update: [{ scale: { app: 0 } }],
      post_update: [{ exec: { service: 'app', command: 'test -e /run/up' } }],
    };
  },
  async attempt(scene) {
    scene.declared.release = 2;
    scene.push('Release version 2');
    await scene.pass();
  },
  hasWorked: async (scene) =>
    scene.original.exec('app', 'sh', '-c', 'echo $RELEASE') === '2' && (await scene.isReady(scene.original)),
};
