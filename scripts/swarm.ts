// Starts a real Swarm of test hosts for manual trials. scripts/hosts.ts disturbs and stops it.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { stringify } from 'yaml';
import { MAX_HOSTS } from '../test/hosts/host-set.ts';
import { startSwarm } from '../test/hosts/swarm.ts';

const USAGE = `usage: node scripts/swarm.ts [--nodes N] [--managers N] [IMAGE...]
Starts node1 to nodeN (default 3), of which the first (default 1) are managers, and prints their settings.
Each node gets the images from this machine's engine (default: the busybox and web test images).`;

function readArguments(): { nodes: number; managers: number; images: string[] } | null {
  try {
    const { values, positionals } = parseArgs({
      options: { nodes: { type: 'string', default: '3' }, managers: { type: 'string', default: '1' } },
      allowPositionals: true,
    });
    const [nodes, managers] = [Number(values.nodes), Number(values.managers)];
    const isValid = [nodes, managers].every(Number.isInteger) && managers >= 1 && managers <= nodes;
    return isValid && nodes <= MAX_HOSTS ? { nodes, managers, images: positionals } : null;
  } catch {
    return null;
  }
}

const options = readArguments();
if (options === null) {
  console.error(USAGE);
  process.exit(2);
}
for (const script of ['engine', 'images'])
  execFileSync('bash', [join(import.meta.dirname, script)], { stdio: ['ignore', 2, 2] });
const { managers, images } = options;
const names = Array.from({ length: options.nodes }, (_, index) => `node${index + 1}`);
const swarm = await startSwarm(names, { detached: true, managers, ...(images.length > 0 ? { images } : {}) });
const hosts = Object.values(swarm.hosts);
const nodes = hosts.map((host, index) => [host.name, host.getSettings(index % 2 === 0 ? 'ssh' : 'tls')]);
console.log(stringify({ nodes: Object.fromEntries(nodes) }).trimEnd());
for (const [index, host] of hosts.entries()) {
  const role = index < managers ? 'manager' : 'worker';
  console.log(`# ${host.name} is a ${role} at ${host.link.address}; DOCKER_HOST=${host.directAddress}`);
}
console.log(`# to stop them: node scripts/hosts.ts stop ${swarm.folder}`);
