// Converts the details of a reply to JSON for a remote CLI, and back. Fields are copied by name, because details also
// hold resolved stacks and saved plans, which must never leave the controller. The sender still redacts the JSON.

import type { ParsedArchive, ParsedGroup } from '../../core/archive/manifest.ts';
import type { MountedFilesDiff } from '../../core/diff/file-diff.ts';
import { omitUndefined } from '../../core/json.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { HookPreview } from '../../operations/hooks/due-phases.ts';
import type { ArchiveDescription } from '../backups/list.ts';
import type { PlannedRollback, PlanOutline, StackOutline, Waiting } from '../deployments/plan-outline.ts';
import { decodeFault, encodeFault, type FaultJson } from './fault-json.ts';

export interface SharedPlanDetails {
  readonly view: PlanOutline;
  readonly steps: string | null;
  readonly hasWork: boolean;
}

export interface SharedDiffDetails {
  readonly evaluation: StackOutline;
  readonly files: MountedFilesDiff | null;
  readonly rollback?: PlannedRollback | undefined;
}

type Entries<Value> = readonly { readonly name: string; readonly value: Value }[];

export interface PlanDetailsJson
  extends Pick<
    PlanOutline,
    | 'snapshot'
    | 'unknown'
    | 'dormant'
    | 'dropped'
    | 'prunePlan'
    | 'byRequest'
    | 'handovers'
    | 'digest'
    | 'reviews'
    | 'closedWindows'
    | 'rollbacks'
  > {
  readonly evaluations: readonly StackOutline<FaultJson>[];
  /** Indexes of `evaluations`. */
  readonly work: readonly number[];
  readonly waiting: Entries<Waiting>;
  readonly held: Entries<Hold>;
  readonly interrupted: Entries<readonly string[]>;
  readonly rejection: FaultJson | null;
  readonly unreachable: Entries<FaultJson>;
  readonly hooks: Entries<readonly HookPreview[]>;
  readonly lostHooks: Entries<string>;
  readonly steps: string | null;
  readonly hasWork: boolean;
}

export interface DiffDetailsJson {
  readonly evaluation: StackOutline<FaultJson>;
  readonly files: MountedFilesDiff | null;
  readonly rollback?: PlannedRollback | undefined;
}

export type ArchiveDetailsJson = Pick<ParsedArchive | ParsedGroup, 'kind'>;

const toEntries = <Value>(map: ReadonlyMap<string, Value>): Entries<Value> =>
  [...map].map(([name, value]) => ({ name, value }));

const toMap = <Value>(entries: Entries<Value>): Map<string, Value> =>
  new Map(entries.map(({ name, value }) => [name, value]));

const mapValues = <From, To>(entries: Entries<From>, convert: (value: From) => To): Entries<To> =>
  entries.map(({ name, value }) => ({ name, value: convert(value) }));

function encodeStack(stack: StackOutline): StackOutline<FaultJson> {
  const { name } = stack;
  if (stack.kind === 'invalid') return { kind: 'invalid', name, diagnostics: stack.diagnostics };
  if (stack.kind === 'evaluated') return { kind: 'evaluated', name, diff: stack.diff, attempt: stack.attempt && {} };
  const evaluated = stack.evaluated && { diff: stack.evaluated.diff };
  return { kind: 'refused', name, fault: encodeFault(stack.fault), evaluated };
}

const decodeStack = (stack: StackOutline<FaultJson>): StackOutline =>
  stack.kind === 'refused' ? { ...stack, fault: decodeFault(stack.fault) } : stack;

const encodeWaiting = ({ kind, provider, nextOpenMs }: Waiting): Waiting => ({
  kind,
  ...omitUndefined({ provider, nextOpenMs }),
});

export function encodePlanDetails({ view, steps, hasWork }: SharedPlanDetails): PlanDetailsJson {
  const { revision, fleet } = view.snapshot;
  const { removable, kept, guard, digest } = view.prunePlan;
  const indexes = new Map(view.evaluations.map(({ name }, index) => [name, index]));
  return {
    snapshot: {
      revision: { ref: revision.ref, commit: revision.commit, subject: revision.subject },
      fleet: { diagnostics: fleet.diagnostics, stacks: { size: fleet.stacks.size } },
    },
    evaluations: view.evaluations.map(encodeStack),
    work: view.work.flatMap(({ name }) => indexes.get(name) ?? []),
    waiting: mapValues(toEntries(view.waiting), encodeWaiting),
    held: toEntries(view.held),
    interrupted: toEntries(view.interrupted),
    rejection: view.rejection && encodeFault(view.rejection),
    unreachable: mapValues(toEntries(view.unreachable), encodeFault),
    unknown: view.unknown,
    dormant: view.dormant,
    dropped: view.dropped,
    hooks: toEntries(view.hooks),
    lostHooks: toEntries(view.lostHooks),
    prunePlan: {
      removable: removable.map(({ stack }) => ({ stack })),
      kept: kept.map(({ stack }) => ({ stack })),
      guard,
      digest,
    },
    byRequest: view.byRequest,
    handovers: view.handovers.map(({ predecessor: { stack }, successor, resource }) => ({
      predecessor: { stack },
      successor,
      resource,
    })),
    digest: view.digest,
    reviews: view.reviews,
    closedWindows: view.closedWindows,
    rollbacks: view.rollbacks,
    steps,
    hasWork,
  };
}

export function decodePlanDetails({ steps, hasWork, ...json }: PlanDetailsJson): SharedPlanDetails {
  const evaluations = json.evaluations.map(decodeStack);
  const view: PlanOutline = {
    ...json,
    evaluations,
    work: json.work.map((index) => evaluations[index]).filter((stack) => stack?.kind === 'evaluated'),
    waiting: toMap(json.waiting),
    held: toMap(json.held),
    interrupted: toMap(json.interrupted),
    rejection: json.rejection && decodeFault(json.rejection),
    unreachable: toMap(mapValues(json.unreachable, decodeFault)),
    hooks: toMap(json.hooks),
    lostHooks: toMap(json.lostHooks),
  };
  return { view, steps, hasWork };
}

export const encodeDiffDetails = ({ evaluation, files, rollback }: SharedDiffDetails): DiffDetailsJson => ({
  evaluation: encodeStack(evaluation),
  files,
  rollback,
});

export const decodeDiffDetails = ({ evaluation, files, rollback }: DiffDetailsJson): SharedDiffDetails => ({
  evaluation: decodeStack(evaluation),
  files,
  rollback,
});

/** Converts an archive's details to JSON. The manifest is left out, because the reply's result already has it. */
export const encodeArchiveDetails = (read: ParsedArchive | ParsedGroup): ArchiveDetailsJson => ({ kind: read.kind });

export const decodeArchiveDetails = (json: ArchiveDetailsJson, { id, manifest }: ArchiveDescription) =>
  ({ ...json, id, manifest }) as ParsedArchive | ParsedGroup;
