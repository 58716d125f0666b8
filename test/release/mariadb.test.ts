// Runs the bundled mariadb app on a real MariaDB: deploy, write, back up, damage, restore and compare.
import { execFileSync } from 'node:child_process';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { executeRequestOperation, planRequestOperation } from '../../src/operations/requests/request-operation.ts';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { MARIADB_IMAGE } from '../integration/app-images/mariadb-image.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-mariadb';
const CONTAINER = `${STACK}-mariadb-1`;
/** The replay must quote this correctly. */
const PASSWORD = `it's a \\ "pass" $word`;
const never = new AbortController().signal;

const DATA = `
CREATE TABLE orders (id INT PRIMARY KEY AUTO_INCREMENT, item TEXT, scan LONGBLOB);
INSERT INTO orders (item, scan) VALUES ('tea 🍵', X'00ff275c0a'), ('longer than a packet in a dump', REPEAT(X'fe', 9000000));
CREATE TABLE prices (cents INT) WITH SYSTEM VERSIONING;
INSERT INTO prices VALUES (100);
UPDATE prices SET cents = 120;
CREATE VIEW items AS SELECT item FROM orders;
CREATE TRIGGER trim_item BEFORE INSERT ON orders FOR EACH ROW SET NEW.item = TRIM(NEW.item);
CREATE FUNCTION count_orders() RETURNS INT READS SQL DATA RETURN (SELECT COUNT(*) FROM orders);
CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY DO DELETE FROM orders WHERE item IS NULL;
CREATE DATABASE \`old shop\`;
CREATE TABLE \`old shop\`.notes (note TEXT) ENGINE = MyISAM;
INSERT INTO \`old shop\`.notes VALUES ('kept');
CREATE ROLE reading;
GRANT SELECT ON shop.items TO reading;
CREATE USER reporter IDENTIFIED BY 'reports';
GRANT reading TO reporter;
SET DEFAULT ROLE reading FOR reporter;
ALTER USER keeper IDENTIFIED BY 'not the one in the vault';
`;

const CONTENTS = `
SELECT id, item, SHA2(scan, 256) FROM orders ORDER BY id;
SELECT cents FROM prices FOR SYSTEM_TIME ALL ORDER BY cents;
SELECT count_orders();
SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = 'shop';
SELECT event_name FROM information_schema.events;
SELECT note FROM \`old shop\`.notes;
SHOW DATABASES;
SHOW GRANTS FOR reporter;
`;

const CLIENT = ['mariadb', '--default-character-set=utf8mb4', '--batch', '--skip-column-names', 'shop'];

const queryAsRoot = (input: string): string =>
  execFileSync(
    'docker',
    ['exec', '-i', CONTAINER, 'sh', '-c', 'MYSQL_PWD=$MARIADB_ROOT_PASSWORD "$@"', 'sh', ...CLIENT, '--user=root'],
    { input, encoding: 'utf8' },
  );

const queryOverNetwork = (user: string, password: string, sql: string): string =>
  docker('exec', '-e', `MYSQL_PWD=${password}`, CONTAINER, ...CLIENT, `--host=${STACK}`, `--user=${user}`, '-e', sql);

describe('the mariadb app', () => {
  let fleet: Fleet;
  let deps: OpenDependencies;
  let archive: string;
  let contents: string;

  beforeAll(async () => {
    fleet = new Fleet({ settings: PROTECTED });
    fleet.owns(STACK, `${STACK}-boot1`, `${STACK}-drill`, `${STACK}-drill-boot1`);
    fleet.removeLeftovers();
    await ensureImage(MARIADB_IMAGE);
    fleet.push({
      [`stacks/${STACK}.yaml`]: `apiVersion: windlass/v1
kind: Stack
app: mariadb
vars: { image: "${MARIADB_IMAGE.tag}", database: shop, user: keeper, password: "ref+vault://keeper" }
`,
    });
    deps = await openDependencies({
      stateDir: fleet.state,
      source: { name: 'main', url: fleet.bare, ref: 'main' },
      settleMs: 500,
      settleSamples: 2,
    });
    await deps.vault!.put('keeper', `stack/${STACK}`, 'the first one');
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
  });

  afterAll(async () => {
    await deps?.close();
    await fleet.dispose();
  });

  it('takes rotated passwords for the user and for root', async () => {
    await deps.vault!.put('keeper', `stack/${STACK}`, PASSWORD);
    await deps.vault!.put('rootPassword', `stack/${STACK}`, 'another root password');
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
    expect(queryOverNetwork('keeper', PASSWORD, 'SELECT 1')).toBe('1');
    expect(() => queryOverNetwork('keeper', 'the first one', 'SELECT 1')).toThrow(/Access denied/);
    expect(inspect(CONTAINER).Config.Env).toContain('MARIADB_ROOT_PASSWORD=another root password');
    expect(queryAsRoot('SELECT 1')).toBe('1\n');
  });

  it('backs up without stopping the server', async () => {
    expect(queryOverNetwork('keeper', PASSWORD, 'SELECT DATABASE()')).toBe('shop');
    queryAsRoot(DATA);
    contents = queryAsRoot(CONTENTS);
    const { StartedAt } = inspect(CONTAINER).State;
    const backedUp = await fleet.windlass('backup', STACK);
    expect(backedUp.code, backedUp.err).toBe(0);
    archive = backedUp.out.trim();
    expect(inspect(CONTAINER).State.StartedAt).toBe(StartedAt);
  });

  it('fails its test while the password differs from the vault', async () => {
    const tested = await fleet.windlass('stack', 'test', STACK);
    expect(tested.code).not.toBe(0);
    expect(tested.out + tested.err).toContain('Access denied');
  });

  it('restores rows, history, stored programs, accounts and owners', async () => {
    queryAsRoot('DELETE FROM orders; DROP DATABASE `old shop`; DROP USER reporter; CREATE DATABASE later');
    const ctx = createAppContext(deps);
    await deps.source.fetch();
    const header = { apiVersion: 'windlass/v1', reason: 'a test', expires: '2100-01-01T00:00:00Z' } as const;
    const planned = await planRequestOperation(ctx, { ...header, kind: 'Restore', stack: STACK, archive }, never);
    if (planned.kind === 'wait') throw new Error(planned.why);
    await executeRequestOperation(ctx, 'back', planned.work, { signal: never });

    expect(queryAsRoot(CONTENTS)).toBe(contents);
    expect(queryOverNetwork('reporter', 'reports', 'SELECT MAX(item) FROM items')).toBe('tea 🍵');
    expect(queryOverNetwork('keeper', PASSWORD, 'SELECT COUNT(*) FROM orders')).toBe('2');
    const owners = docker('exec', CONTAINER, 'stat', '-c', '%u:%g %a', '/var/lib/mysql', '/dump');
    expect(owners.split('\n')).toEqual(['999:999 700', '999:999 700']);
    const tested = await fleet.windlass('stack', 'test', STACK);
    expect(tested.code, tested.err).toBe(0);
  });
});
