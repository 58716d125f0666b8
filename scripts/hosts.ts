// Starts, disturbs and stops test hosts for manual trials: real engines behind sshd and TLS in network namespaces.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { stringify } from 'yaml';
import type { Host } from '../test/hosts/host.ts';
import { MAX_HOSTS, openHosts, removeAbandonedHosts, startHosts, stopHosts } from '../test/hosts/host-set.ts';

const USAGE = `usage: node scripts/hosts.ts start N [IMAGE...]   start node1 to nodeN and print their settings
       node scripts/hosts.ts stop [FOLDER]        remove a set; without FOLDER, the leftovers of killed runs
       node scripts/hosts.ts cut|drop|reconnect|kill|restart|replace FOLDER HOST
       node scripts/hosts.ts docker|exec|load FOLDER HOST ARGUMENT...`;

const ACTIONS = new Map<string, (host: Host, args: readonly string[]) => Promise<unknown>>([
  ['cut', (host) => host.cutLink()],
  ['drop', (host) => host.dropPackets()],
  ['reconnect', (host) => host.restoreLink()],
  ['kill', (host) => host.kill()],
  ['restart', (host) => host.restart()],
  ['replace', (host) => host.replaceEngine()],
  ['docker', (host, args) => host.docker(...args)],
  ['exec', (host, args) => host.exec(...args)],
  ['load', (host, args) => host.loadImages(...args)],
]);

async function start(count: number, images: readonly string[]): Promise<void> {
  for (const script of ['engine', 'images'])
    execFileSync('bash', [join(import.meta.dirname, script)], { stdio: ['ignore', 2, 2] });
  const names = Array.from({ length: count }, (_, index) => `node${index + 1}`);
  const set = await startHosts(names, { detached: true, ...(images.length > 0 ? { images } : {}) });
  const hosts = Object.values(set.hosts);
  const nodes = hosts.map((host, index) => [host.name, host.getSettings(index % 2 === 0 ? 'ssh' : 'tls')]);
  console.log(stringify({ nodes: Object.fromEntries(nodes) }).trimEnd());
  for (const host of hosts) console.log(`# ${host.name} is ${host.link.address}; DOCKER_HOST=${host.directAddress}`);
  console.log(`# to stop them: node scripts/hosts.ts stop ${set.folder}`);
}

const [command = '', ...args] = process.argv.slice(2);
const [subject, name, ...rest] = args;
const action = ACTIONS.get(command);
if (command === 'start' && /^[1-9]\d*$/.test(subject ?? '') && Number(subject) <= MAX_HOSTS) {
  await start(Number(subject), args.slice(1));
} else if (command === 'stop' && name === undefined) {
  await (subject === undefined ? removeAbandonedHosts() : stopHosts(subject));
} else if (action !== undefined && subject !== undefined && name !== undefined) {
  const host = openHosts(subject).hosts[name];
  if (host === undefined) throw new Error(`${subject} has no host ${name}`);
  const output = await action(host, rest);
  if (typeof output === 'string') console.log(output.trimEnd());
} else {
  console.error(USAGE);
  process.exitCode = 2;
}
