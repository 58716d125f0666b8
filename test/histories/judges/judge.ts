// Waits until the stack is at rest (G5, G6), and then asks all the other judges.
import { deprivesOfData, getJobService, listActive, listServers, type Project } from '../model/project.ts';
import { findCondition, type StackStatus } from '../system/windlass.ts';
import type { Version, World } from '../system/world.ts';
import { JobLog, requireBracket, requireNoDeployHooks, requireNoOpenPhase, requireOperation } from './job-log.ts';
import { PlainCompose } from './plain-compose.ts';
import { Records } from './records.ts';
import {
  listChangedServices,
  readView,
  requireSameContainers,
  requireSameView,
  selectService,
  type View,
} from './views.ts';
import { type Guarantee, Violation, waitFor } from './violation.ts';

/** What has happened since the last verdict, as far as it changes what may be expected. */
export interface Circumstances {
  /** The services whose containers may be new even if they are unchanged. */
  readonly replaced?: readonly string[] | 'all';
  /** The operation whose hooks run in place of those of a deploy. For `adoption`, none need to. */
  readonly operation?: 'backup' | 'restore' | 'move' | 'adoption';
}

type StatusTest = (status: StackStatus) => boolean | Promise<boolean>;

interface Verdict {
  readonly version: Version;
  readonly expected: View;
  readonly actual: View;
}

/** The gate puts up to two backups and a deploy to a copy before an update. This is still far below the ten minutes. */
const GATED_BOUND_MS = 240_000;
const REFUSALS = ['Conflict', 'VolumeChanged'];

export const isIdle = (status: StackStatus | null): boolean =>
  findCondition(status, 'Reconciling')?.status === 'False' && status?.lastRun?.outcome !== 'running';

export class Judge {
  readonly records: Records;
  readonly #world: World;
  readonly #plain: PlainCompose;
  readonly #jobs: JobLog;
  #last: Verdict | null = null;
  /** The number of commits at the last verdict. */
  #judgedCommits = 0;

  constructor(world: World) {
    this.#world = world;
    this.#plain = new PlainCompose(world);
    this.#jobs = new JobLog(world);
    this.records = new Records(world);
  }

  /** The version that ran at the last verdict. */
  get running(): Version {
    return this.#last!.version;
  }

  /** Like `waitFor`, and meanwhile watches for a second copy. */
  waitForStatus(guarantee: Guarantee, expectation: string, test: StatusTest, boundMs?: number) {
    const probe = async () => {
      await this.records.checkSingleCopy();
      const status = await this.#world.readStatus();
      return status && (await test(status)) && status;
    };
    return waitFor(guarantee, expectation, probe, boundMs);
  }

  /** Like `waitForStatus`, for the outcome of a commit, which may have to pass the gate first. */
  waitForUpdate(guarantee: Guarantee, expectation: string, test: StatusTest) {
    return this.waitForStatus(guarantee, expectation, test, this.#world.protection ? GATED_BOUND_MS : undefined);
  }

  /** Waits until the newest commit is Ready, or is held because a service would go on without its data. */
  async waitForHead(): Promise<'ready' | 'refused'> {
    const { head } = this.#world;
    const isRisky = this.#listProjectsSinceVerdict().some((project) => deprivesOfData(project, head.project));
    const [status] = await settleBoth(
      this.waitForUpdate('G5', `the stack is Ready at ${head.commit.slice(0, 7)}`, (status) => {
        const ready = findCondition(status, 'Ready');
        if (ready?.revision !== head.commit || !isIdle(status)) return false;
        return ready.status === 'True' || (isRisky && REFUSALS.includes(ready.reason));
      }),
      this.#plain.readView(head),
    );
    return findCondition(status, 'Ready')!.status === 'True' ? 'ready' : 'refused';
  }

  /** Waits until a rolled back or restored stack is healthy. */
  waitForHold(): Promise<StackStatus> {
    return this.waitForStatus('G6', 'the stack is held and healthy', (status) => {
      const isHeld = ['RolledBack', 'Held'].includes(findCondition(status, 'Ready')?.reason ?? '');
      return isHeld && isIdle(status) && findCondition(status, 'Healthy')?.status === 'True';
    });
  }

  /** Requires that a stack which crashes on its data is reported as an ordinary unhealthy one, and has kept that data. */
  async checkCrashed(): Promise<void> {
    await this.waitForStatus('G6', 'the crash is reported', (status) =>
      ['Ready', 'Healthy'].every((type) => findCondition(status, type)?.status === 'False'),
    );
    // The stack need not be idle, because a failed heal is retried for as long as the service crashes.
    await this.waitForStatus('G8', 'no operation holds the stack', (status) => {
      return status.lastRun?.outcome !== 'running' && findCondition(status, 'Ready')?.reason !== 'Held';
    });
    await this.records.checkOnDisk();
    requireNoDeployHooks(this.#jobs.takeRuns());
  }

  /** Returns whether the newest commit has failed its rehearsal, and then requires that no container was replaced. */
  async checkHeldByGate(): Promise<boolean> {
    const world = this.#world;
    const rehearsal = (await world.readStatus())?.lastRehearsal;
    if (rehearsal?.revision !== world.head.commit || rehearsal.outcome !== 'failed') return false;
    const containers = await world.listContainers();
    const servers = listServers(this.running.project).flatMap(({ name }) => selectService(this.#last!.actual, name));
    const lost = servers.find(({ id }) => !containers.some(({ Id }) => Id === id));
    if (lost) throw new Violation('G5', `${lost.service} was replaced, although its update failed the rehearsal`);
    return true;
  }

  /** Requires that `version` runs with all data, and got there as the guarantees say. Returns whether a service changed. */
  async check(version: Version, { replaced = [], operation }: Circumstances = {}): Promise<boolean> {
    const { engine, name, versions } = this.#world;
    const { project } = version;
    const last = this.#last;
    const expected = await this.#plain.readView(version);
    const actual = addCompletedOneShots(await readView(engine, name, project), last?.actual ?? [], project);
    requireSameView(actual, expected);
    await this.records.checkSingleCopy();
    await this.records.check(project);

    // A commit between two verdicts may have been deployed, in part or in full.
    const between = this.#listProjectsSinceVerdict().filter((other) => other !== last?.version.project);
    const isDirect = between.every((other) => other === project);
    const changed = listChangedServices(last?.expected ?? [], expected);
    const redefined = last ? listRedefinedServices(last.version.project, project) : [];
    if (last && isDirect && replaced !== 'all')
      requireSameContainers(last.actual, actual, [...changed, ...redefined, ...replaced]);

    const runs = this.#jobs.takeRuns();
    if (project.hooks !== 'none') {
      requireNoOpenPhase(runs);
      if (operation === undefined && changed.length > 0) {
        const created = actual.filter(({ service }) => changed.includes(service));
        requireBracket(runs, created, selectService(expected, getJobService(project).name)[0]?.version);
      } else if (operation === undefined && isDirect && last?.version.project === project) requireNoDeployHooks(runs);
      else if (operation !== undefined && operation !== 'adoption') requireOperation(runs, operation);
    }
    this.#last = { version, expected, actual };
    this.#judgedCommits = versions.length;
    return changed.length > 0;
  }

  #listProjectsSinceVerdict(): Project[] {
    const commits = this.#world.versions.slice(this.#judgedCommits);
    return [...(this.#last ? [this.#last.version] : []), ...commits].map(({ project }) => project);
  }
}

/** A one-shot that has completed does not run again only because its container is gone, so its last run counts. */
function addCompletedOneShots(view: View, earlier: View, project: Project): View {
  const gone = listActive(project).filter(({ name, isOneShot }) => isOneShot && selectService(view, name).length === 0);
  return [...view, ...gone.flatMap(({ name }) => selectService(earlier, name))];
}

/** Lists the services with a change to their definition that Compose's hash leaves out. */
function listRedefinedServices(before: Project, after: Project): string[] {
  const describe = ({ services }: Project, name: string): string => {
    const service = services.find((candidate) => candidate.name === name);
    return JSON.stringify([service?.image, service?.inputs.map((input) => input.name)]);
  };
  return after.services.map(({ name }) => name).filter((name) => describe(before, name) !== describe(after, name));
}

/** Like `Promise.all`, but lets both end, so that nothing runs during the clean-up after a failure. */
async function settleBoth<A, B>(first: Promise<A>, second: Promise<B>): Promise<[A, B]> {
  await Promise.allSettled([first, second]);
  return [await first, await second];
}
