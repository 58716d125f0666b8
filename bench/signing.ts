// Measures the processor time of `request restore --push` and `approve --push`, in the clones of two signers who read
// the controller's status document. By hand, each fetches, signs, verifies the signatures and pushes with plain git.
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { measureCpuMs } from './cpu-time.ts';
import { BenchFleet, docker } from './fleet.ts';
import { getProgram } from './program.ts';
import { compareTimes, median, type Row } from './rig.ts';
import { COMPOSE_FILE } from './volume-data.ts';

const RUNS = 7;
const BUDGETS = { request: 5, approve: 5 };

const runIn = (cwd: string, program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { cwd, encoding: 'utf8', stdio: 'pipe' }).trim();

/** Returns the signer's clone. Its key is the file beside it that ends in `.key`. */
function addSigner(fleet: BenchFleet, remote: string, name: string): string {
  const clone = join(fleet.dir, name);
  const allowedSigners = join(fleet.dir, 'allowed-signers');
  runIn(fleet.dir, 'git', 'clone', '-q', remote, clone);
  runIn(fleet.dir, 'ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', `${clone}.key`);
  appendFileSync(allowedSigners, `${name} ${readFileSync(`${clone}.key.pub`, 'utf8')}`);
  appendFileSync(
    join(clone, '.git/config'),
    `[user]\nname = ${name}\nemail = ${name}@localhost\nsigningkey = ${clone}.key.pub
[gpg]\nformat = ssh\n[gpg "ssh"]\nallowedSignersFile = ${allowedSigners}\n`,
  );
  return clone;
}

function requestByHand(clone: string, id: string): void {
  runIn(clone, 'git', 'pull', '-q', '--ff-only');
  mkdirSync(join(clone, 'by-hand'), { recursive: true });
  writeFileSync(join(clone, 'by-hand', id), id);
  runIn(clone, 'git', 'add', 'by-hand');
  runIn(clone, 'git', 'commit', '-q', '-S', '-m', id);
  runIn(clone, 'git', 'tag', '-s', '-m', id, `request-${id}`);
  runIn(clone, 'git', 'verify-commit', 'HEAD');
  runIn(clone, 'git', 'push', '-q', '--atomic', 'origin', 'main', `request-${id}`);
}

function approveByHand(clone: string, id: string): void {
  runIn(clone, 'git', 'fetch', '-q');
  runIn(clone, 'git', 'show', `origin/main:by-hand/${id}`);
  runIn(clone, 'git', 'tag', '-s', '-m', id, `approve-${id}`, 'origin/main');
  runIn(clone, 'git', 'verify-tag', `request-${id}`, `approve-${id}`);
  runIn(clone, 'git', 'push', '-q', 'origin', `approve-${id}`);
}

export async function benchSigning(): Promise<readonly Row[]> {
  const program = getProgram();
  const fleet = new BenchFleet(1, 'wlt-bench-signing');
  const name = fleet.names[0]!;
  const remote = join(fleet.dir, 'remote.git');
  try {
    fleet.commit({ [`stacks/${name}/compose.yaml`]: COMPOSE_FILE });
    runIn(fleet.dir, 'git', 'clone', '-q', '--bare', fleet.repo, remote);
    const [anna, bert] = [addSigner(fleet, remote, 'anna'), addSigner(fleet, remote, 'bert')];
    const admins = ['--admin', `anna=${anna}.key.pub`, '--admin', `bert=${bert}.key.pub`];
    const trust = runIn(anna, program, 'trust', 'init', ...admins, '--threshold', '1', '--push');
    writeFileSync(
      join(fleet.dir, 'windlass.yaml'),
      `apiVersion: windlass/v1
kind: Controller
state: ${JSON.stringify(join(fleet.dir, 'state'))}
sources: [{ url: ${JSON.stringify(remote)}, ref: main, status: {} }]
reconcile: { settle: 0s }
${trust}`,
    );
    runIn(fleet.dir, program, 'run', '--once');
    const archive = runIn(fleet.dir, program, 'backup', name);
    runIn(fleet.dir, program, 'run', '--once');

    const samples = Array.from({ length: RUNS }, (_, run) => {
      const id = `run-${run}`;
      const flags = ['--archive', archive.slice(0, 12), '--id', id, '--reason', id, '--no-approve', '--push', '--yes'];
      return {
        request: measureCpuMs(() => runIn(anna, program, 'request', 'restore', name, ...flags)),
        approve: measureCpuMs(() => runIn(bert, program, 'approve', id, '--push', '--yes')),
        requestByHand: measureCpuMs(() => requestByHand(anna, id)),
        approveByHand: measureCpuMs(() => approveByHand(bert, id)),
      };
    });
    return (['request', 'approve'] as const).map((action) => ({
      bench: `signing-${action}`,
      kind: 'command',
      stacks: 1,
      peer: 'git fetch, sign, verify and push',
      ...compareTimes(
        median(samples.map((sample) => sample[action])),
        median(samples.map((sample) => sample[`${action}ByHand`])),
        BUDGETS[action],
      ),
      note: `processor time; median of ${RUNS}`,
    }));
  } finally {
    await fleet.dispose();
    docker('volume', 'rm', '-f', `${name}_data`);
  }
}
