// The part of the recording in which one stack uses the database of another: a shared backup, and the server's restore.
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { stringify } from 'yaml';
import { RECORDED_FOLDER } from '../../test/compat/release.ts';

interface StoredValue {
  readonly key: string;
  readonly value: unknown;
}

const STACK = { apiVersion: 'windlass/v1', kind: 'Stack' };

export const composeOfClient = (release: number): string =>
  stringify({
    services: {
      web: {
        image: 'windlass-test/busybox:1',
        init: true,
        command: 'sleep 9999',
        environment: { REDIS_URL: 'redis://redis:6379', RELEASE: release },
      },
    },
    networks: { default: { name: 'pin-store_default', external: true } },
  });

export const DATABASE_FILES = {
  'stacks/pin-store/compose.yaml': stringify({
    services: { redis: { image: 'windlass-test/redis:7', volumes: ['data:/data'], secrets: ['key'] } },
    volumes: { data: {} },
    secrets: { key: { file: join(RECORDED_FOLDER, 'secrets/store-key') } },
  }),
  // The hook keeps the client down for long enough to read the records of the unfinished restore.
  'stacks/pin-store/stack.yaml': stringify({ ...STACK, hooks: { post_restore: [{ sleep: '8s' }] } }),
  'stacks/pin-client/compose.yaml': composeOfClient(1),
  'stacks/pin-client/stack.yaml': stringify({
    ...STACK,
    dependsOn: ['pin-store'],
    hooks: {
      pre_update: [{ backup: true }],
      post_restore: [{ exec: { service: 'web', command: 'false' } }],
    },
  }),
};

function readValues(...prefixes: string[]): readonly StoredValue[] {
  using database = new DatabaseSync(join(RECORDED_FOLDER, 'state/windlass.db'), { readOnly: true, timeout: 10_000 });
  const find = database.prepare("SELECT key, body FROM named_values WHERE key LIKE ? || '%'");
  return prefixes
    .flatMap((prefix) => find.all(prefix))
    .map(({ key, body }) => ({ key: String(key), value: JSON.parse(String(body)) }));
}

/** Reads the values that exist only while the server's restore keeps its client down. Returns null at other times. */
export function readClientStop(): readonly StoredValue[] | null {
  const prefixes = ['client-stop/', 'current-step/', 'restore/database'];
  const values = readValues(...prefixes);
  return prefixes.every((prefix) => values.some(({ key }) => key.startsWith(prefix))) ? values : null;
}

export const hasClientHookFailed = (): boolean => readValues('failed-client-hooks/').length > 0;
