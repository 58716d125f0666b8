// Measures a bundled controller process on simulated engines: its first deploy of a fleet, and then a restart.
// Git, the loader, the reconcile loop, the deploy steps and SQLite are real. Docker and Compose are simulated in the same
// process and answer at once. The state directory is on tmpfs if there is one, so fsync takes no time.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { memoryFolder } from '../test/sim/memory-folder.ts';
import type { ControllerCosts } from './controller-process.ts';
import { BenchFleet, buildComposeFile } from './fleet.ts';

export interface Simulation {
  readonly stacks: number;
  readonly nodes: number;
  readonly folders: 'real' | 'simulated';
}

export interface SimulationCosts {
  readonly first: ControllerCosts;
  readonly restart: ControllerCosts;
}

function renderFleet(stacks: number, nodes: readonly string[]): Record<string, string> {
  const files: Record<string, string> = {};
  for (let index = 0; index < stacks; index++) {
    const folder = `stacks/wlt-bench-${String(index).padStart(5, '0')}`;
    files[`${folder}/compose.yaml`] = buildComposeFile();
    if (nodes.length > 0)
      files[`${folder}/stack.yaml`] = `apiVersion: windlass/v1\nkind: Stack\nnode: ${nodes[index % nodes.length]}\n`;
  }
  return files;
}

export async function simulateController({ stacks, nodes, folders }: Simulation): Promise<SimulationCosts> {
  const fleet = new BenchFleet(0);
  const state = mkdtempSync(join(memoryFolder(), 'wlt-bench-'));
  const runNode = (...args: readonly string[]): string =>
    execFileSync(process.execPath, ['--no-warnings', ...args], { encoding: 'utf8', stdio: ['ignore', 'pipe', 2] });
  try {
    symlinkSync(state, join(fleet.dir, 'state'));
    const names = nodes === 1 ? [] : Array.from({ length: nodes }, (_, index) => `node-${index}`);
    fleet.commit(renderFleet(stacks, names));
    // Running the sources would add the memory of type stripping, which the built program does not use.
    runNode(join(import.meta.dirname, '../scripts/build/bundle.mjs'), fleet.dir, 'bench/controller-process.ts');
    const program = join(fleet.dir, 'bundle/controller-process.mjs');
    const measure = (deploys: number): ControllerCosts => {
      const costs = JSON.parse(runNode(program, fleet.dir, String(stacks), folders, ...names)) as ControllerCosts;
      if (costs.deploys !== deploys) throw new Error(`expected ${deploys} deploys, but there were ${costs.deploys}`);
      return costs;
    };
    return { first: measure(stacks), restart: measure(0) };
  } finally {
    rmSync(state, { recursive: true, force: true });
    await fleet.dispose();
  }
}
