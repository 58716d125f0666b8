// How a history begins: with an install, or with the takeover of a project that plain Compose started.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import { isIdle } from '../judges/judge.ts';
import { composeUp } from '../judges/plain-compose.ts';
import { readView } from '../judges/views.ts';
import { Violation, waitFor } from '../judges/violation.ts';
import type { Choices } from '../model/choices.ts';
import type { Project } from '../model/project.ts';
import { renderCompose, SECOND_FILE } from '../model/render.ts';
import { run } from '../system/run.ts';
import { findCondition, type StackStatus } from '../system/windlass.ts';
import type { Invocation } from '../system/world.ts';
import { type Scene, saveValues } from './step.ts';

export interface Start {
  readonly name: string;
  run(scene: Scene, project: Project, choices: Choices): Promise<void>;
}

/** A way to start a project, and the settings that say the same in stack.yaml. */
interface Habit extends Partial<Invocation> {
  readonly suffix?: string;
  readonly settings: object;
}

const TOKEN = 'only-on-this-host';

const HABITS: Record<string, Habit> = {
  'a plain up': { settings: {} },
  '-p': { suffix: '-live', settings: {} },
  'two -f': { flags: ['-f', 'compose.yaml', '-f', SECOND_FILE], settings: { files: ['compose.yaml', SECOND_FILE] } },
  'shell variables': { variables: { TOKEN }, settings: {} },
  '--env-file': {
    flags: ['--env-file', 'live.env'],
    files: { 'live.env': `TOKEN=${TOKEN}\n` },
    settings: { envFiles: ['live.env'] },
  },
};

export const INSTALL: Start = {
  name: 'install',
  async run({ world, judge }, project) {
    await world.commit(project, 'Add the shop');
    await world.startController();
    await judge.waitForHead();
    await judge.check(world.head);
  },
};

async function takeOver(scene: Scene, project: Project, habit: Habit, choices: Choices): Promise<void> {
  const { world, judge, note } = scene;
  const { repository, site, windlass } = world;
  const checkout = join(world.folder, 'checkout');
  world.name += habit.suffix ?? '';
  world.invocation = { ...world.invocation, ...habit };
  world.versions.push({ commit: await repository.commit(renderCompose(project, site), 'Add the shop'), project });
  await repository.cloneTo(checkout, world.head.commit);
  await composeUp(world, world.head, { clone: checkout, name: world.name });
  await judge.records.append();
  const before = await readView(world.engine, world.name, project);

  if (choices.chance(0.6)) await runInit(scene, checkout);
  else {
    note('with a fleet.yaml of its own');
    const fleet = { apiVersion: 'windlass/v1', kind: 'Fleet', defaults: { adopt: true } };
    writeFileSync(join(repository.path, 'fleet.yaml'), stringify(fleet));
  }
  await world.commit(project, 'Add Windlass');
  await world.startController({ overlay: checkout });
  // The stack has its folder's name until something declares the project's.
  const ready = await waitFor('G5', 'the takeover succeeds or is refused', async () => {
    const stacks: StackStatus[] | null = await windlass.call('GET', 'stacks');
    if (habit.suffix && (await world.engine.listContainers(site.folder)).length > 0)
      throw new Violation('G3', 'the takeover started a second copy of the project');
    const status = stacks?.find(({ name }) => name.startsWith(site.folder)) ?? null;
    return isIdle(status) && findCondition(status, 'Ready')?.status !== 'Unknown' && findCondition(status, 'Ready');
  });
  if (ready.status !== 'True') {
    note(`refused (${ready.message})`);
    if (habit === HABITS['a plain up']) throw new Violation('G5', 'the takeover is refused, although nothing is lost');
    const now = await readView(world.engine, world.name, project);
    if (JSON.stringify(now) !== JSON.stringify(before))
      throw new Violation('G2', 'the takeover was refused, but changed the containers');
    world.declared = { ...world.declared, ...habit.settings, ...(habit.suffix && { name: world.name }) };
    if (habit.variables) await saveValues(scene);
    await world.commit(project, 'Declare how the shop was started');
  }
  await judge.waitForHead();
  await judge.check(world.head, { operation: 'adoption' });
}

/** Runs `windlass init` in the checkout, and keeps what it declares in all later commits. */
async function runInit({ world, note }: Scene, checkout: string): Promise<void> {
  note('with windlass init');
  await world.windlass.runIn(checkout, 'init');
  await run(['git', 'add', '--all'], checkout);
  await run(['git', 'commit', '-q', '-m', 'Run windlass init'], checkout);
  await world.repository.git('pull', '-q', '--ff-only', checkout, 'main');
  const file = join(checkout, world.site.folder, 'stack.yaml');
  if (existsSync(file)) world.declared = parse(readFileSync(file, 'utf8'));
}

const TAKEOVERS = Object.entries(HABITS).map(
  ([name, habit]): Start => ({
    name: `take over after ${name}`,
    run: (scene, project, choices) => takeOver(scene, project, habit, choices),
  }),
);

const STARTS = [INSTALL, INSTALL, INSTALL, ...TAKEOVERS];

/** Any eight seeds in a row have all of the starts. */
export const selectStart = (seed: number): Start => STARTS[seed % STARTS.length]!;
