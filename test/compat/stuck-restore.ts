// Brings back the installation that scripts/pin-stuck-restore.ts packed, with its container and volumes on the real engine.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { removeKeepTags } from '../../scripts/test/keep-tags.ts';
import { docker } from '../e2e/fleet.ts';
import { RECORDED_FOLDER } from './release.ts';

export const STUCK_STACK = 'wlt-pin-broken';
export const STUCK_FOLDER = `${RECORDED_FOLDER}-stuck`;
export const STUCK_IMAGE = 'windlass-test/busybox:1';
export const STUCK_CHECK = '! grep -qs corrupt /data/note';

type Labels = Readonly<Record<string, string>>;

interface Volume {
  readonly name: string;
  readonly labels: Labels;
  readonly createdAt: string;
  /** The content of the volume's only file, or null if the restore has renamed the volume's directory away. */
  readonly note: string | null;
}

interface Container {
  readonly id: string;
  readonly name: string;
  readonly imageId: string;
  readonly labels: Labels;
  readonly restart: string;
  readonly volume: string;
  readonly isRunning: boolean;
}

/** What the engine had of the stack when the state was packed. */
export interface EngineObjects {
  readonly recordedAtMs: number;
  readonly volumes: readonly Volume[];
  readonly containers: readonly Container[];
}

const toLabelFlags = (labels: Labels): string[] =>
  Object.entries(labels).map(([name, value]) => `--label=${name}=${value}`);

const runTool = (source: string, ...command: string[]): string =>
  docker('run', '--rm', '--network=none', `--volume=${source}:/data`, STUCK_IMAGE, ...command);

export const readNote = (volume: string): string => runTool(volume, 'cat', '/data/note');

function createVolume({ name, labels, note }: Volume): void {
  docker('volume', 'create', ...toLabelFlags(labels), name);
  if (note !== null) runTool(name, 'sh', '-c', 'printf %s "$0" > /data/note', note);
  else runTool(dirname(docker('volume', 'inspect', '--format={{.Mountpoint}}', name)), 'rmdir', '/data/_data');
}

function createContainer({ name, labels, restart, volume, isRunning }: Container): void {
  const health = [`--health-cmd=${STUCK_CHECK}`, '--health-interval=1s', '--health-retries=1'];
  const settings = ['--init', '--network=none', `--restart=${restart}`, `--volume=${volume}:/data`, ...health];
  docker('create', `--name=${name}`, ...toLabelFlags(labels), ...settings, STUCK_IMAGE, 'sleep', '9999');
  if (isRunning) docker('start', name);
}

/** An upgrade moves no folder and changes no image, so the records get the present folder and the ID of the local image. */
export function unpackStuckRestore(archive: string, folder: string): void {
  execFileSync('tar', ['--no-same-owner', '-xzf', archive, '-C', folder]);
  const recorded = readFileSync(join(folder, 'engine.json'), 'utf8');
  const { imageId } = (JSON.parse(recorded) as EngineObjects).containers[0]!;
  const presentId = docker('image', 'inspect', '--format={{.Id}}', STUCK_IMAGE);
  const adapt = (text: string): string => text.replaceAll(STUCK_FOLDER, folder).replaceAll(imageId, presentId);
  using database = new DatabaseSync(join(folder, 'state/windlass.db'));
  database.function('adapt', (text) => adapt(String(text)));
  database.exec('UPDATE named_values SET key = adapt(key), body = adapt(body); UPDATE applied SET body = adapt(body)');
  const { volumes, containers }: EngineObjects = JSON.parse(adapt(recorded));
  for (const volume of volumes) createVolume(volume);
  for (const container of containers) createContainer(container);
}

export function removeStuckStack(stateDir: string): void {
  const list = (...args: string[]): string[] =>
    docker(...args, '--quiet', '--filter', `name=^${STUCK_STACK}[-_]`)
      .split('\n')
      .filter(Boolean);
  for (const id of list('ps', '--all')) docker('rm', '--force', id);
  for (const name of list('volume', 'ls')) docker('volume', 'rm', name);
  removeKeepTags(stateDir);
}
