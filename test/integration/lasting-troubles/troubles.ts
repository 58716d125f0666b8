// The troubles of the table. None of them ends: the device and the image stay lost, and no archive is mended.
import { spawnSync } from 'node:child_process';
import { chmodSync, globSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { docker } from '../../e2e/fleet.ts';
import { POISON } from './application.ts';
import type { Operation } from './operations.ts';
import type { Scene } from './scene.ts';

export interface Trouble {
  /** Changes what the first commit declares. */
  declare?(scene: Scene, operation: Operation): void;
  /** Starts the trouble on a healthy stack that has a good archive. */
  start?(scene: Scene, operation: Operation): void | Promise<void>;
  /** Edits the declaration for a commit that gets around the trouble, if there can be one. */
  fix?(scene: Scene, operation: Operation): void;
  /** Set if the trouble lies in the newest archive, which the operation must then name. */
  readonly spoilsArchive?: boolean;
}

export function crashOnLiveData({ original }: Scene): void {
  original.addFile(POISON);
  // The container of a lost image is gone already.
  if (original.listServed().length > 0) docker('restart', '-t0', `${original.project}-app-1`);
}

const liveCrash: Trouble = {
  start: crashOnLiveData,
  fix({ declared }, { replacesData }) {
    // A release that tolerates the damage would not bring back what the damage has deleted.
    if (!replacesData) declared.isTolerant = true;
  },
};

const getStick = ({ fleet }: Scene): string => join(fleet.dir, 'stick');

/** The container goes on running without its device, but Docker cannot start it or its successor. */
const lostDevice: Trouble = {
  declare(scene) {
    symlinkSync('/dev/null', getStick(scene));
    scene.declared.device = getStick(scene);
  },
  start: (scene) => rmSync(getStick(scene)),
  fix: ({ declared }) => void delete declared.device,
};

const poisonedArchive: Trouble = {
  spoilsArchive: true,
  async start(scene) {
    scene.original.addFile(POISON);
    await scene.backUp();
    scene.original.removeFile(POISON);
  },
};

const listPacks = ({ fleet }: Scene): readonly string[] =>
  globSync(join(fleet.state, 'archives/**/data/*/*')).filter((path) => statSync(path).isFile());

/** Changes the first bytes of each of restic's packs that only the newest archive needs. */
const damagedArchive: Trouble = {
  spoilsArchive: true,
  async start(scene) {
    const older = listPacks(scene);
    await scene.backUp();
    const packs = listPacks(scene).filter((path) => !older.includes(path));
    expect(packs).not.toEqual([]);
    for (const path of packs) {
      chmodSync(path, 0o600);
      writeFileSync(path, readFileSync(path).fill(0, 0, 64));
    }
  },
};

/** The hook is declared from the first commit on, so every archive holds it. */
const failingHook: Trouble = {
  declare({ declared }, { phases }) {
    declared.failingPhases = phases;
  },
  fix: ({ declared }) => void delete declared.failingPhases,
};

/** Nothing listens at this registry. As with the official image, a database's tag names its version. */
const getOwnTag = ({ name, declared }: Scene): string =>
  `127.0.0.1:1/${name}${declared.database ? '/postgres:15' : ':1'}`;

/** Points the row's own tag to a new image that works like `base`, and returns the image's ID. */
function buildOwnImage(scene: Scene, base: string, build: number): string {
  const container = docker(
    'create',
    '--pull=never',
    base,
    ...(JSON.parse(docker('inspect', '-f', '{{json .Config.Cmd}}', base)) ?? ['true']),
  );
  const id = docker('commit', '--change', `LABEL build=${scene.name}-${build}`, container, getOwnTag(scene));
  docker('rm', '-v', container);
  return id;
}

/** The image of the service with the data is deleted along with its container. Its tag then gets another build. */
function loseImage(): Trouble {
  let [base, lost] = ['', ''];
  return {
    declare(scene) {
      const service = scene.declared.database ?? scene.declared;
      base = service.image;
      lost = buildOwnImage(scene, base, 1);
      service.image = getOwnTag(scene);
    },
    start(scene) {
      docker('rm', '-f', `${scene.name}-${scene.declared.database ? 'db' : 'app'}-1`);
      docker('rmi', '-f', lost);
      const rebuilt = buildOwnImage(scene, base, 2);
      onTestFinished(() => void spawnSync('docker', ['rmi', '-f', rebuilt]));
    },
  };
}

export const TROUBLES = {
  'a live version that crashes': liveCrash,
  'a container that Docker refuses to start': lostDevice,
  'an archive whose data crashes the application': poisonedArchive,
  'an archive with damaged bytes': damagedArchive,
  'a hook that always fails': failingHook,
  'a lost image': loseImage(),
} as const satisfies Record<string, Trouble>;

export type TroubleName = keyof typeof TROUBLES;
