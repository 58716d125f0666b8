// A stack with a real PostgreSQL, whose requests run without signatures.
import { randomBytes } from 'node:crypto';
import { expect, onTestFinished } from 'vitest';
import { openDependencies } from '../../src/bootstrap/dependencies.ts';
import { executeRequestOperation, planRequestOperation } from '../../src/operations/requests/request-operation.ts';
import { docker, Fleet, inspect, until } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { PROTECTED } from '../protect.ts';

const { signal } = new AbortController();

export function openStack({ service = 'db', settings = PROTECTED } = {}) {
  const fleet = new Fleet({ settle: '300ms', settings });
  onTestFinished(() => fleet.dispose());
  const name = `wlt-up${randomBytes(3).toString('hex')}`;
  fleet.owns(`${name}-drill`, `${name}-drill-boot1`);
  const container = `${name}-${service}-1`;
  const query = (sql: string) => docker('exec', container, 'psql', '-U', 'app', '-qAtc', sql);
  const apply = async (...flags: string[]) => {
    const { code, out, err } = await fleet.query('apply', name, '--yes', ...flags);
    return { code, text: out + err };
  };
  let requests = 0;
  async function execute(request: object, note?: (line: string) => void) {
    const source = { name: 'main', url: fleet.bare, ref: 'main' };
    const deps = await openDependencies({ stateDir: fleet.state, source, settleMs: 300 });
    try {
      const ctx = createAppContext(deps);
      const planned = await planRequestOperation(ctx, { stack: name, ...request }, signal);
      return planned.kind === 'wait'
        ? planned
        : await executeRequestOperation(ctx, `r${++requests}`, planned.work, { signal, note });
    } finally {
      await deps.close();
    }
  }
  return {
    fleet,
    name,
    container,
    query,
    apply,
    execute,
    declare({ environment = {}, others = {}, ...db }, fields = {}, files: Record<string, string> = {}) {
      const healthcheck = { test: 'pg_isready -h localhost', interval: '1h', start_period: '9m', start_interval: '1s' };
      const services = {
        ...others,
        db: {
          environment: { POSTGRES_USER: 'app', POSTGRES_PASSWORD: 'pa$$word', ...environment },
          healthcheck,
          ...db,
        },
      };
      const all = {
        'compose.yaml': JSON.stringify({ services, volumes: { data: {}, other: {} } }),
        'stack.yaml': JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Stack', ...fields }),
        ...files,
      };
      fleet.push(Object.fromEntries(Object.entries(all).map(([path, text]) => [`stacks/${name}/${path}`, text])));
    },
    async install() {
      expect(await apply()).toMatchObject({ code: 0 });
      query('create table orders as select generate_series(1, 500) as id');
    },
    /** Returns the request that the hold suggests. */
    async expectHold() {
      const { StartedAt } = inspect(container).State;
      const { text } = await apply();
      expect(text).toContain('--mount');
      expect(inspect(container).State).toMatchObject({ StartedAt, Status: 'running' });
      const [, image, mount] = /--image (\S+)\s+--mount (\S+)/.exec(text) ?? [];
      return { kind: 'Upgrade', service, image, mounts: [mount], safety: 'none' };
    },
    async expectVersion(major: number, rows = 500) {
      await until(
        () => docker('exec', container, 'sh', '-c', 'pg_isready -q; echo $?'),
        (code) => code === '0',
      );
      expect(query("select current_setting('server_version_num')::int / 10000, count(*) from orders")).toBe(
        `${major}|${rows}`,
      );
    },
  };
}
