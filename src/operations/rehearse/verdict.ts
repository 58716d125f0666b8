// Judges what the steps of a rehearsal have seen on the isolated copy of a stack.
import type { Evidence } from '../../core/ask/evidence.ts';
import { summarizeEvidence } from '../../core/ask/summary.ts';
import { findFailedOneShotName } from '../../core/diff/compose-hooks.ts';
import { Fault } from '../../core/fault.ts';
import { formatSize } from '../../core/size.ts';
import { isCircumstance, isPassingFailure } from '../../core/status/circumstance.ts';
import { hasUpdateFailed, type Rehearsal } from '../../core/status/rehearsal.ts';
import type { OperationContext } from '../context.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { mentionBulkData } from '../restore/drill/bulk-data.ts';
import { type Member, toCopyName } from '../restore/drill/copies.ts';
import type { FailedMigration } from './failed-migration.ts';
import { explainIsolation } from './gaps.ts';
import type { TableWatch } from './table-watch.ts';
import type { CopyUpdate } from './update-copy.ts';

/** The steps that only prepare the copy, with what it means if one fails. The update is not to blame for that. */
const PREPARATIONS: Readonly<Record<string, string>> = {
  archive: '',
  restore: 'the archived version does not come up in isolation: ',
  'catch-up': 'the copy cannot be brought up to the deployed version, so take a new backup: ',
  isolate: '',
};

/** These steps do not depend on the stack's data, so missing data is no excuse if they fail. */
const STEPS_WITHOUT_DATA = ['plan', 'pull', 'build'];

/** By these steps, the update has come up, so it no longer matters whether the version before it did. */
const STEPS_AFTER_START = ['post_update', 'post_deployed', 'tables', 'test', 'ask'];

export interface Seen {
  readonly step: string;
  /** The error that ended the rehearsal early. */
  readonly fault?: Fault | undefined;
  readonly isOutOfTime?: boolean;
  readonly archive?: string;
  readonly members: readonly Member[];
  readonly planned?: EvaluatedStack;
  readonly update?: CopyUpdate;
  readonly tables?: TableWatch;
  readonly evidence?: Evidence;
  readonly newErrors?: readonly string[];
  /** The refused logins in the logs of the database servers before the update, and those that its failure has added. */
  readonly earlierRefusals?: readonly string[];
  readonly newRefusals?: readonly string[];
  readonly gaps: readonly string[];
  /** Describes what the sandbox has taken from the copy that the live stack has, such as access to the host. */
  readonly taken: readonly string[];
  /** The data that should be backed up and is not in the copy. */
  readonly missing: readonly string[];
  readonly data?: 'present' | 'absent' | 'never';
  /** The services that depend on an updated one and were left out of the copy. */
  readonly clients?: readonly string[];
  /** The settings that the copy lacks only because Windlass does not know them. */
  readonly unknown?: readonly string[];
  /** The host access that the update adds, and that the copy therefore lacks for the first time. */
  readonly newAccess?: readonly string[];
  /** Says why the neighbours that the copy should have met are not there. */
  readonly absences?: readonly string[];
  /** Why the version before the update does not come up in the copy. */
  readonly earlierFault?: Fault | null;
  readonly followsFailedRelease?: boolean;
  /** The one-shots of the version before the update that have failed on the copy, which was started without them. */
  readonly skippedOneShots?: readonly string[];
  /** By service, whether the version before the update gave a working answer or passed its healthcheck. */
  readonly hasWorked?: ReadonlyMap<string, boolean>;
  /** The services that have nothing to do with the update. The `bystanders` among them have lost access to the host. */
  readonly untouched?: readonly string[];
  readonly bystanders?: readonly string[];
  readonly migration?: FailedMigration | null;
  /** Set if the update does not come up, and the failure of the version before it is no sign that isolation is why. */
  readonly isOwnFailure?: boolean;
  /** The memory limit, if a container was killed for reaching it. */
  readonly exceededBytes?: number;
  /** The hosts that the update has missed and the live stack would find, or the temporary failure of that check. */
  readonly missedHosts?: readonly string[] | Fault | null;
}

type Verdict = Pick<Rehearsal, 'outcome' | 'code' | 'message'>;

const undecided = (message: string, code = 'REHEARSAL_INCONCLUSIVE'): Verdict => ({
  outcome: 'inconclusive',
  code,
  message,
});

export const hasFailedOnData = ({ fault, step }: Seen): boolean =>
  fault !== undefined && !isCircumstance(fault.code) && !STEPS_WITHOUT_DATA.includes(step);

/** Whether the version before the update was never seen to work, so that it may have been about to fail too. */
export function doubtsOldVersion(seen: Seen): boolean {
  const { fault, hasWorked, untouched } = seen;
  if (!hasFailedOnData(seen) || seen.step === 'ask') return false;
  const service = String(fault?.data['service']);
  if (!hasWorked || untouched?.includes(service)) return true;
  return !(hasWorked.get(service) ?? (hasWorked.size === 0 || [...hasWorked.values()].includes(true)));
}

/**
 * Returns the crash that holds the update, if the old version might share it. A service may answer before it first needs
 * another host, so an early answer does not show that it stays up in isolation.
 */
export function findDoubtfulCrash(seen: Seen, stack: string): Fault | undefined {
  const { fault, earlierFault, isOwnFailure, migration, newRefusals = [] } = seen;
  if (fault?.code !== 'SERVICE_CRASHED' || earlierFault || isOwnFailure || migration) return undefined;
  // A refused login explains the crash, and the gate repeats the rehearsal for it.
  return newRefusals.length === 0 && hasUpdateFailed(judge(seen, stack)) ? fault : undefined;
}

/** The engine shows no exit code for a container that it has started again. */
export function isSameCrash({ code, data }: Fault, other: Fault | null | undefined): boolean {
  if (other?.code !== code || other.data['service'] !== data['service']) return false;
  const exitCodes = [data['exitCode'], other.data['exitCode']];
  return exitCodes.includes(undefined) || exitCodes[0] === exitCodes[1];
}

function judge(seen: Seen, stack: string): Verdict {
  const { fault, missing, exceededBytes, missedHosts } = seen;
  const lack = missing.length > 0 ? `the copy lacks data: ${missing.join('; ')}` : null;
  if (!fault) return lack ? undecided(lack, 'REHEARSAL_NO_DATA') : judgeSuccess(seen, stack);
  const { code, message } = fault;
  // The live stack might wait for good. The result is not reused, so that a higher limit gets a new try.
  const isAwaited = (seen.earlierFault ? /^ask/ : /^(?:pre_|post_|start|settle|test|ask)/).test(seen.step);
  if (seen.isOutOfTime && isAwaited) return undecided(message, 'REHEARSAL_FAILED');
  if (seen.isOutOfTime && seen.tables?.hasLoss)
    return undecided(`rows were still missing: ${message}`, 'REHEARSAL_FAILED');
  if (isCircumstance(code) || isPassingFailure(fault)) return undecided(message, code);
  // Neither isolation nor a lack of other data explains why rows that the copy had are lost.
  if (fault.data['isDataLoss']) return { outcome: 'failed', code, message };
  const help = 'raise `rehearsals.memory` in windlass.yaml';
  if (exceededBytes) return undecided(`the copy needs more than ${formatSize(exceededBytes)} of memory; ${help}`, code);
  const excuse = findSharedCause(seen, fault) ?? findIsolationCause(seen, fault);
  if (!excuse && missedHosts instanceof Fault) return undecided(`${message}; ${missedHosts.message}`, missedHosts.code);
  if (lack && hasFailedOnData(seen)) return undecided(`${message}, but ${lack}`, excuse ? code : 'REHEARSAL_FAILED');
  return excuse ? undecided(excuse, code) : { outcome: 'failed', code, message };
}

function judgeSuccess(seen: Seen, stack: string): Verdict {
  const { data, clients = [], unknown = [] } = seen;
  const noData = (why: string): Verdict => undecided(`the update had no data to run on: ${why}`, 'REHEARSAL_NO_DATA');
  const without = (what: string): Verdict => undecided(`the update was tried without ${what}`);
  if (data === 'never') return noData('the stack has never had any to back up');
  if (data === 'absent') return noData(`the archive is empty; check the data, and run \`windlass backup ${stack}\``);
  if (clients.length > 0)
    return without(`services that depend on it: ${clients.join(', ')}. ${explainIsolation(seen.taken)}`);
  if (unknown.length > 0) return without(`settings that this version of Windlass does not know: ${unknown.join('; ')}`);
  const bulk = seen.members.flatMap(({ bulk = [] }) => bulk.map(({ label }) => label));
  const limit = bulk.length > 0 ? ` without most files of ${bulk.join(', ')}` : '';
  const message = `on a copy of the data${limit}, ${summarizeEvidence(seen.evidence!)}`;
  return { outcome: 'passed', code: '', message };
}

/** Says why the error may have come without the update too, or returns null. */
function findSharedCause(seen: Seen, fault: Fault): string | null {
  if (!hasFailedOnData(seen) || seen.isOwnFailure) return null;
  const { migration } = seen;
  const service = String(fault.data['service']);
  const isolation = explainIsolation(seen.taken);
  // The version before fails on data that a failed release has migrated, so there its failure says nothing of the isolation.
  const mayShare = !migration || migration.missesNetwork || (migration.lacks.length > 0 && !seen.followsFailedRelease);
  if (seen.earlierFault && mayShare && !STEPS_AFTER_START.includes(seen.step))
    return `neither the update nor the version before it comes up: ${fault.message}. ${isolation}`;
  if (migration && mayShare && seen.skippedOneShots?.includes(findFailedOneShotName(fault) ?? service))
    return `${fault.message}, as it did before the update. ${isolation}`;
  // A proxy passes on the error of an application that it does not name in `depends_on`.
  const hasBadPage = seen.evidence?.answers.some(({ verdict, after }) => verdict === 'failed' && after !== null);
  if (hasBadPage || !seen.bystanders?.includes(service)) return null;
  return `${fault.message}, but the update does not change it. ${isolation}`;
}

/** Says why only a copy may have the error, or returns null. */
function findIsolationCause(seen: Seen, { message }: Fault): string | null {
  const { step, migration, missedHosts, newAccess = [], absences = [] } = seen;
  if (step in PREPARATIONS) return PREPARATIONS[step] + message;
  const needed = newAccess.filter((access) => !migration?.unrelated.includes(access));
  if (needed.length > 0) return `the update may need what no copy gets: ${message}. ${explainIsolation(needed)}`;
  if (missedHosts instanceof Fault || !missedHosts?.length) return null;
  const cause = `the update needs ${missedHosts.join(', ')}, which the isolated copy cannot reach: ${message}`;
  return [cause, ...absences].join('; ');
}

export function toResult(ctx: OperationContext, run: RunRecorder, seen: Seen): Rehearsal {
  const { clock, redact } = ctx.deps;
  const { startedAtMs, stack, revision } = run.record;
  const { fault, step, members, update, tables, evidence } = seen;
  const verdict = judge(seen, stack);
  const madeAtMs = members.at(-1)?.manifest.madeAtMs;
  const { output = seen.newErrors ?? [], log = output, healthCheck } = fault?.data ?? {};
  const lines = [log, typeof healthCheck === 'string' ? healthCheck.split('\n') : [], seen.newRefusals ?? []].flat();
  // The name of the copy means nothing to the reader, who has to fix the stack.
  const copy = toCopyName(ctx, stack);
  const named = verdict.message.replaceAll(` of ${copy} `, ' ').replaceAll(`upgrade ${copy} `, `upgrade ${stack} `);
  const hint = hasFailedOnData(seen) ? mentionBulkData(members.flatMap(({ bulk = [] }) => bulk)) : '';
  return {
    stack,
    revision,
    ...verdict,
    // The summary of a failure already names its step, so the step is dropped from the message.
    message: redact((verdict.outcome === 'failed' ? named.replace(`${step} failed: `, '') : named) + hint),
    step: fault ? step : null,
    log: lines.map((line) => redact(String(line))),
    archive: seen.archive ?? '',
    archiveAgeMs: madeAtMs === undefined ? null : Math.max(0, startedAtMs - madeAtMs),
    migrations: update?.migrations ?? [],
    updateMs: update?.durationMs ?? null,
    ...(update?.downtimeMs !== undefined && { downtimeMs: update.downtimeMs }),
    notExercised: [...new Set([...seen.gaps, ...seen.taken, ...(tables?.gaps ?? [])].map(redact))],
    ...(evidence && { evidence }),
    ...(tables && tables.lost.length > 0 && { lostTables: tables.lost.map(redact) }),
    ...(tables && tables.freshStarts.length > 0 && { freshStarts: tables.freshStarts.map(redact) }),
    ...(!fault && seen.missing.length === 0 && seen.data === 'never' && { neverHadData: true as const }),
    atMs: clock.nowMs(),
    durationMs: clock.nowMs() - startedAtMs,
  };
}
