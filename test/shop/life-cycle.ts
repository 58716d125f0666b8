// Takes the shop through a deploy, a file update, a backup, a signed restore and a rehearsal, in a user's shell.
import { dirname } from 'node:path';
import { expect } from 'vitest';
import { until } from '../e2e/fleet.ts';
import { SHOP_IMAGE } from './image.ts';
import { renderShop, type ShopCompose } from './shop.ts';

/** Runs a bash script in the user's home, with `windlass` on its PATH. Returns its trimmed output, and rejects if it fails. */
export type Shell = (script: string) => Promise<string>;

const SET_UP = `git init -q -b main fleet
ssh-keygen -q -t ed25519 -N '' -f anna
cat >windlass.yaml <<EOF
apiVersion: windlass/v1
kind: Controller
state: $HOME/state
overlay: $HOME/overlay
sources: [{ url: $HOME/fleet, ref: main }]
reconcile: { settle: 0s }
EOF
cd fleet
git config user.name anna
git config user.email anna@example.invalid
git config gpg.format ssh
git config user.signingkey ~/anna`;

/** Adds a service that needs to own its folder, and closes it although git has a file there. */
function addNotes({ services }: ShopCompose): void {
  delete services.proxy['ports'];
  services['notes'] = {
    image: SHOP_IMAGE,
    user: '999:999',
    command: ['sh', '-ec', 'chmod 700 /notes; touch /notes/own; exec sleep 1d'],
    network_mode: 'none',
    stop_grace_period: '0s',
    volumes: ['./notes:/notes'],
  };
}

/** The engine must have the shop's images and its network `NAME-edge`. */
export async function runLifeCycle(shell: Shell, name: string): Promise<void> {
  const commit = (files: Record<string, string>): Promise<string> => {
    const writes = Object.entries(files).map(
      ([path, text]) => `mkdir -p ${name}/${dirname(path)}; base64 -d >${name}/${path} <<<'${btoa(text)}'`,
    );
    return shell(['cd fleet', ...writes, 'git add -A', 'git commit -qm change'].join('\n'));
  };
  const call = (path: string, options = ''): Promise<string> =>
    shell(`docker exec ${name}-proxy-1 wget -qO- ${options} http://127.0.0.1${path}`);
  const awaitShop = () =>
    until(
      () => call('/version').catch(String),
      (version) => version === '1',
    );
  const readNotes = () => shell(`docker exec -w /notes ${name}-notes-1 sh -ec 'cat motto; stat -c %u:%g . motto own'`);
  const notes = 'second\n999:999\n999:999\n999:999';
  const release = { edit: addNotes, settings: { databases: { db: 'postgres' } } };
  const files = renderShop(name, release);

  await shell(SET_UP);
  await shell(`mkdir -p overlay/${name}/data/postgres; echo DB_PASSWORD=a-test-password >overlay/${name}/.env`);
  await commit({ ...files, 'notes/motto': 'first\n' });
  await shell('(cd fleet; windlass trust init --admin anna=../anna.pub) >anchor; cat anchor >>windlass.yaml');
  await shell('windlass run --once');
  await awaitShop();
  await call('/orders/1', '--post-data=');

  const proxy = files['nginx.conf']!.replace('listen 80;', 'listen 80; location = /new { return 200 updated; }');
  await commit({ 'nginx.conf': proxy, 'notes/motto': 'second\n' });
  await shell('windlass apply --yes');
  await awaitShop();
  expect(await call('/new')).toBe('updated');
  expect(await readNotes()).toBe(notes);

  const archive = await shell(`windlass backup ${name}`);
  await awaitShop();
  await call('/orders/2', '--post-data=');
  await shell(`docker exec ${name}-notes-1 sh -c 'echo damaged >/notes/motto'`);
  await shell(
    `cd fleet; windlass request restore ${name} --archive ${archive} --reason test --approve --yes --config ../windlass.yaml`,
  );
  const pass = await shell('windlass run --once 2>&1');
  await awaitShop();
  expect(await call('/orders'), pass).toBe('1\nend');
  expect(await call('/uploads')).toBe('1\nend');
  expect(await readNotes()).toBe(notes);

  await commit(renderShop(name, { ...release, version: 2, schema: 2 }));
  expect(await shell(`windlass rehearse ${name} 2>&1`)).toContain('passed');
  expect(await shell('ls state/stacks')).toBe(name);
  expect(await call('/orders')).toBe('1\nend');

  // The fleet has no kit, so not every check passes.
  const checks: { check: string; says: string }[] = JSON.parse(await shell('windlass doctor -o json || true'));
  expect(checks.map(({ check }) => check)).toEqual(
    expect.arrayContaining(['disk', 'images', 'builds', 'retention', 'old data']),
  );
  expect(checks.filter(({ says }) => /cannot measure|unknown size/.test(says))).toEqual([]);
}
