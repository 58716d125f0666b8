// `npm start`: runs the controller and its dashboard from the sources. Without --source or --config it deploys a sample
// fleet from a temporary git repository and prints which file to edit.
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import {
  ensureDependencies,
  ensureImages,
  isAlive,
  isPresent,
  log,
  main,
  root,
  run,
  SetUpError,
  userFolder,
} from '../setup/set-up.mjs';
import { canCopyToEngine, MIN_GIT, prepareMachine, requireUsableFolder } from './prerequisites.mjs';
import { prepareDashboard } from './start-dashboard.mjs';

const sample = path.join('fixtures', 'compose-fleet');
const cliArgs = process.argv.slice(2);
const hasFlag = (...flags) => cliArgs.some((arg) => flags.some((flag) => arg === flag || arg.startsWith(`${flag}=`)));

await main(async () => {
  if (!hasFlag('--help', '-h')) await prepareMachine(MIN_GIT.fetch);
  if (!hasFlag('--help', '-h', '--source', '--config') && !canCopyToEngine()) requireUsableFolder('npm start');
  await ensureDependencies();
  const command = [path.join(root, 'src', 'main.ts'), 'run'];
  if (hasFlag('--help', '-h')) return await runController([...command, ...cliArgs]);
  if (hasFlag('--source', '--config'))
    return await runController([...command, ...(await prepareDashboard(cliArgs)), ...cliArgs]);
  return await withSampleFleet(async (fleet, state) => {
    process.env.WINDLASS_STATE ??= state;
    return await runController([...command, '--source', fleet, ...(await prepareDashboard(cliArgs)), ...cliArgs]);
  });
});

async function runController(args) {
  return await run(process.execPath, args, { cwd: userFolder(), oneSignal: true });
}

/** Runs `work` on a temporary copy of the sample fleet, then removes the copy and its stacks. */
async function withSampleFleet(work) {
  if (!isPresent(sample)) {
    throw new SetUpError(`start: the sample fleet ${sample} is missing\n  help: npm start -- --source URL-OR-PATH`, 1);
  }
  await ensureImages('busybox', 'web');
  // The path is fixed so that the next run takes over the stacks of a killed run.
  const folder = path.join(tmpdir(), 'windlass-start');
  const fleet = path.join(folder, 'fleet');
  const state = path.join(folder, 'state');
  mkdirSync(folder, { recursive: true });
  claimPidFile(path.join(folder, 'pid'));
  try {
    if (!existsSync(path.join(fleet, '.git', 'refs', 'heads', 'main'))) createFleet(fleet);
    mkdirSync(state, { recursive: true });
    const file = listComposeFiles(fleet)[0];
    log(`start: sample fleet in ${fleet} (removed on exit, with its stacks)`);
    if (file !== undefined) {
      log(`start: to see a change, edit ${file}, then`);
      log(`         git -C "${fleet}" commit -am "Change it"`);
    }
    return await work(fleet, state);
  } finally {
    await removeStacks(folder);
    rmSync(folder, { recursive: true, force: true });
  }
}

function claimPidFile(file) {
  if (existsSync(file) && isAlive(Number(readFileSync(file, 'utf8')))) {
    throw new SetUpError(`start: another \`npm start\` serves the sample fleet (${path.dirname(file)})`, 6);
  }
  writeFileSync(file, String(process.pid));
}

function createFleet(fleet) {
  rmSync(fleet, { recursive: true, force: true });
  cpSync(path.join(root, sample), fleet, { recursive: true });
  const git = (...args) => execFileSync('git', ['-C', fleet, ...args], { stdio: ['ignore', 'ignore', 'inherit'] });
  git('init', '--quiet', '--initial-branch', 'main');
  git('config', 'user.name', 'Windlass sample');
  git('config', 'user.email', 'sample@localhost');
  git('config', 'commit.gpgsign', 'false');
  git('add', '--all');
  git('commit', '--quiet', '--message', 'Sample fleet');
}

/** Removes only the projects deployed from `folder`: unrelated projects may have the same names as the samples. */
async function removeStacks(folder) {
  const label = 'com.docker.compose.project';
  const format = `{{.Label "${label}"}}\t{{.Label "${label}.working_dir"}}`;
  const list = execFileSync('docker', ['ps', '--all', '--filter', `label=${label}`, '--format', format], {
    encoding: 'utf8',
  });
  const sampleProjects = list.split('\n').flatMap((line) => {
    const [name, workingDir = ''] = line.split('\t');
    return workingDir.startsWith(`${folder}/`) ? [name] : [];
  });
  const projects = [...new Set(sampleProjects)];
  if (projects.length === 0) return;
  log(`start: removing ${projects.join(', ')}`);
  const down = ['down', '--volumes', '--rmi', 'local', '--remove-orphans', '--timeout', '1'];
  const quiet = { cwd: folder, stdio: ['ignore', 'ignore', 'ignore'] };
  await Promise.all(projects.map((name) => run('docker', ['compose', '--project-name', name, ...down], quiet)));
}

/** Lists a fleet's plain Compose files, shallowest first. */
function listComposeFiles(folder) {
  return readdirSync(folder, { recursive: true })
    .filter((file) => /(^|\/)(docker-)?compose\.ya?ml$/.test(file) && !file.startsWith('apps/'))
    .sort((a, b) => a.split('/').length - b.split('/').length || a.localeCompare(b))
    .map((file) => path.join(folder, file));
}
