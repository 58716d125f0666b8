// Reads the ports of real containers without a helper container, and compares them with what a relay finds.
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { readLocalSocketTables } from '../../src/adapters/docker/helper/socket-table.ts';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { docker, Fleet } from './fleet.ts';

const NAME = 'wlt-listening-ports';
const CONTAINERS = [`${NAME}-sidecar`, `${NAME}-host`, NAME];
const SERVERS = 'httpd -p 0.0.0.0:8080; httpd -p 127.0.0.1:9000; exec httpd -f -p 80';
const { signal } = new AbortController();
const fleet = new Fleet();
let deps: OpenDependencies;

const start = (name: string, network: string, script = 'exec sleep 600'): string =>
  docker('run', '-d', '--name', name, '--network', network, 'windlass-test/busybox:1', 'sh', '-c', script);

beforeAll(async () => {
  docker('rm', '-f', ...CONTAINERS);
  fleet.push({});
  deps = await openDependencies({ stateDir: fleet.state, source: { name: 'fleet', url: fleet.bare, ref: 'main' } });
  start(NAME, 'none', SERVERS);
  start(`${NAME}-sidecar`, `container:${NAME}`);
  start(`${NAME}-host`, 'host');
  await vi.waitFor(async () => expect(await deps.relay.listPorts(NAME, false, signal)).toContain(80), 30_000);
});
afterAll(async () => {
  docker('rm', '-f', ...CONTAINERS);
  await deps?.close();
  await fleet.dispose();
});

it.each([
  [NAME, false, [80, 8080]],
  [NAME, true, [80, 8080, 9000]],
  [`${NAME}-sidecar`, false, [80, 8080]],
  [`${NAME}-host`, true, []],
])('finds the ports of %s as a relay does (with loopback: %s)', async (container, includesLoopback, ports) => {
  expect(await deps.relay.listPorts(container, includesLoopback, signal)).toEqual(ports);
  const relay = await deps.relay.open(container, signal);
  expect(await relay.listPorts(includesLoopback).finally(() => relay.close())).toEqual(ports);
});

it("reads this host's /proc only for a process of the container", async () => {
  const [id = '', pid] = docker('inspect', '-f', '{{.Id}} {{.State.Pid}}', NAME).split(' ');
  expect(await readLocalSocketTables(id, Number(pid))).not.toBe(null);
  expect(await readLocalSocketTables(id, process.pid)).toBe(null);
});
