// The top of the stack page: what is wrong and what to do, a running hook, and the main facts.

import { Anchor, Button, Group, Paper, Text } from '@mantine/core';
import type { ReactNode } from 'react';
import type { Refusals } from '../../../../src/app/serving/refusals.ts';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import { nameChecks } from '../../../../src/core/ask/summary.ts';
import { getDeployTime } from '../../../../src/core/state/applied.ts';
import { formatUnsetNames } from '../../../../src/core/state/desired.ts';
import { formatRestored } from '../../../../src/core/state/revision.ts';
import type { Reason } from '../../../../src/core/status/condition.ts';
import type { StackHold } from '../../../../src/core/status/stack-holds.ts';
import type { RunningVersion } from '../../../../src/core/status/summary-facts.ts';
import { useMayAct } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { LiveButton } from '../../components/live-button.tsx';
import { Message } from '../../components/message.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { RequestProgress } from '../../components/request-progress.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { StackUpdateBanner } from '../../components/update-banner.tsx';
import { stackHref } from '../../frame/location.ts';
import { formatReason, getOutcomeTime } from '../../status/labels.ts';
import { PROTECTION } from '../../status/protection.ts';
import { describeStack, findCondition, HEALTH, SYNC } from '../../status/stack-status.ts';
import { requestHref } from '../requests/describe.tsx';
import { Cause, CommitTitle, formatAuthor } from './cause.tsx';
import { NextStepLine, showTabs } from './next-step.tsx';
import { CommitId, describeOutcome, Version } from './parts.tsx';
import { useHookRuns, useRefusals } from './queries.ts';
import type { Actions } from './use-actions.ts';

const TONES = { info: 'paused', warning: 'warn', error: 'bad' } as const;

/** The tab that shows more about a problem. */
const DETAIL_TABS: Partial<Record<Reason, string>> = {
  HookFailed: 'hooks',
  RestoreFailed: 'hooks',
  Unhealthy: 'logs',
  CrashLoop: 'logs',
  OneShotFailed: 'logs',
  SettleTimeout: 'logs',
  DependencyNotReady: 'dependencies',
  DriftDetected: 'diff',
  PersistentDrift: 'diff',
  InvalidSpec: 'diff',
  OutsideWindow: 'diff',
  RolledBack: 'history',
  RollbackFailed: 'history',
  RehearsalFailed: 'history',
  RehearsalInconclusive: 'history',
};

const BannerLink = ({ href, children }: { readonly href: string; readonly children: ReactNode }) => (
  <Button component="a" href={href} size="xs" variant="default" onClick={showTabs}>
    {children}
  </Button>
);

interface Props {
  readonly status: StackStatus;
  readonly actions: Actions;
}

const HOLD_STATES: Partial<Record<StackHold['kind'], string>> = {
  'suspended-in-git': 'suspended',
  suspended: 'suspended',
  stopped: 'stopped',
  held: 'held',
};

function nameHold({ kind, service, reason, rollback }: StackHold): string {
  if (kind === 'start-check') return 'Held to prevent a loss';
  if (rollback) return rollback.isDone ? 'The stack is rolled back' : 'A rollback is due';
  const state = HOLD_STATES[kind];
  return state ? `${service ? `Service ${service}` : 'The stack'} is ${state}` : formatReason(reason);
}

/** The first banner tells the whole story. `hold` is the one that the problem is about, if any. */
function ProblemBanner({ status, actions, hold }: Props & { readonly hold: StackHold | undefined }) {
  const { problem, failed, waiting, nextStep } = status.summary;
  if (!problem) return null;
  const { level, reason, message, sinceMs, isRetrying } = problem;
  const stakes = hold?.kind === 'start-check' ? status.startHold?.stakes : undefined;
  const tabs = new Set([...(failed || waiting ? ['diff'] : []), ...(DETAIL_TABS[reason] ? [DETAIL_TABS[reason]] : [])]);
  return (
    <Banner
      tone={TONES[level]}
      title={hold && stakes ? nameHold(hold) : `${formatReason(reason)}${isRetrying ? ', retrying' : ''}`}
      action={
        tabs.size > 0 && (
          <Group gap="xs">
            {[...tabs].map((name) => (
              <BannerLink key={name} href={stackHref(status.name, name)}>
                Show {name}
              </BannerLink>
            ))}
          </Group>
        )
      }
    >
      {stakes?.map((stake) => (
        <div key={stake}>
          <Message text={stake} />
        </div>
      )) ?? (
        <div>
          <Message text={message} /> {/* A screen reader would read the alert again whenever the age changes. */}
          <span className="dimmed" aria-live="off">
            (<RelativeTime ms={sinceMs} />)
          </span>
        </div>
      )}
      <Cause status={status} />
      {nextStep && <NextStepLine step={nextStep} status={status} actions={actions} />}
    </Banner>
  );
}

function HoldBanner({ status, actions, hold }: Props & { readonly hold: StackHold }) {
  const { problem, nextStep } = status.summary;
  const isFirst = !problem && nextStep?.help === hold.end.help;
  const isLoss = hold.kind === 'start-check';
  return (
    <Banner tone={isLoss ? 'bad' : 'paused'} title={nameHold(hold)}>
      <Message text={hold.message} />
      {(isFirst || isLoss) && <NextStepLine step={hold.end} status={status} actions={actions} />}
    </Banner>
  );
}

function Fact({
  label,
  note,
  children,
}: {
  readonly label: string;
  readonly note?: ReactNode;
  readonly children: ReactNode;
}) {
  return (
    <div>
      <dt>{label}</dt>
      <dd>{children}</dd>
      {note && <dd className="dimmed">{note}</dd>}
    </div>
  );
}

export function LeftBehindBanner({
  messages,
  actions,
}: {
  readonly messages: readonly string[];
  readonly actions: Actions;
}) {
  const acknowledge = useMayAct(actions.stack) && (
    <LiveButton size="xs" variant="default" onClick={() => actions.propose({ action: 'acknowledge', shown: messages })}>
      Acknowledge
    </LiveButton>
  );
  return (
    <Banner tone="warn" title="Data was left behind or has vanished" action={acknowledge}>
      {messages.map((message) => (
        <div key={message}>{message}</div>
      ))}
      It is shown until an operator has dealt with it and acknowledges it.
    </Banner>
  );
}

const ACTION_NAMES: Readonly<Record<keyof Refusals, string>> = {
  resume: 'Resume',
  rollback: 'Roll back',
  rollbackTo: 'Roll back',
  backup: 'Back up',
  restart: 'Restart',
  job: 'Run',
};

/** Says why buttons are disabled, because a tooltip does not show on a touch screen or for the keyboard. */
function DisabledActions({ status: { name, applied, jobs, holds, summary } }: Pick<Props, 'status'>) {
  const refusals = useRefusals(name).data;
  if (!useMayAct(name) || !refusals) return null;
  const offered: (keyof Refusals)[] = applied ? ['rollback', 'backup', 'restart'] : [];
  if (applied && jobs) offered.push('job');
  const isRolledBack = summary.holds.some(({ rollback }) => rollback);
  if (holds.length > 0 || isRolledBack) offered.push('resume');
  const names = isRolledBack ? { ...ACTION_NAMES, rollback: 'Go further back' } : ACTION_NAMES;
  const reasons = Map.groupBy(
    offered.filter((action) => refusals[action]),
    (action) => `${refusals[action]?.message}; ${refusals[action]?.help}`,
  );
  return [...reasons].map(([reason, disabled]) => (
    <Text key={reason} size="xs" c="dimmed" className="wrap-anywhere">
      Disabled: {disabled.map((action) => names[action]).join(', ')}. <Message text={reason} />
    </Text>
  ));
}

function DeployedVersion({ running }: { readonly running: RunningVersion | null }) {
  if (running?.restored) return `The version in ${formatRestored(running.restored)}`;
  if (running?.commit) return <CommitTitle commit={running.commit} />;
  return running ? <CommitId id={running.commitId ?? running.revision} isBare /> : 'Never deployed';
}

export function StackSummary({ status, actions }: Props) {
  const { name: stack, node, applied, lastRun, lastRehearsal, conditions, summary } = status;
  const { running, failed, waiting, holds, problem } = summary;
  const [unprotected] = status.protection?.warnings ?? [];
  const commit = running?.restored ? undefined : running?.commit;
  const runningHook = useHookRuns(stack).data?.find(({ outcome }) => outcome === 'running');
  const state = describeStack({ conditions, summary });
  const target = (waiting ?? (failed?.state === 'deployed' ? null : failed))?.commit;
  const problemHold = holds.find(({ reason, service }) => reason === problem?.reason && service === '');
  const healthNote = state.health !== 'healthy' && findCondition({ conditions }, 'Healthy')?.message;
  const holdEndMs = holds.find(({ untilMs }) => untilMs > 0)?.untilMs;
  return (
    <>
      {status.request && (
        <RequestProgress
          activity={status.request}
          title={`Request ${status.request.id}`}
          action={<BannerLink href={requestHref(status.request.id)}>Show the request</BannerLink>}
        />
      )}
      <ProblemBanner status={status} actions={actions} hold={problemHold} />
      {holds
        .filter((hold) => hold !== problemHold)
        .map((hold) => (
          <HoldBanner key={`${hold.kind}/${hold.service}`} status={status} actions={actions} hold={hold} />
        ))}
      {status.leftBehind && (
        <LeftBehindBanner messages={status.leftBehind.map(({ message }) => message)} actions={actions} />
      )}
      {status.unsetVariables && (
        <Banner tone="warn" title="Deployed with unset variables">
          <Message text={formatUnsetNames(status.unsetVariables)} />
        </Banner>
      )}
      {unprotected && (
        <Banner
          tone="warn"
          title={`Backups: ${PROTECTION[unprotected.kind].label.toLowerCase()}`}
          action={<BannerLink href={stackHref(stack, 'backups')}>Show backups</BannerLink>}
        >
          {unprotected.message}
        </Banner>
      )}
      <StackUpdateBanner stack={status} />
      {runningHook && (
        <Banner
          tone="busy"
          title={`The ${runningHook.phase} hooks are running`}
          action={<BannerLink href={stackHref(stack, `hooks/${runningHook.id}`)}>Watch</BannerLink>}
        />
      )}
      <Paper component="dl" withBorder className="stack-facts">
        <Fact label="Health" note={healthNote && <Message text={healthNote} />}>
          <StatusBadge tone={HEALTH[state.health].tone}>{HEALTH[state.health].label}</StatusBadge>
        </Fact>
        <Fact
          label="Sync"
          note={
            <>
              {state.sync !== 'synced' && (
                <Anchor inherit href={stackHref(stack, 'diff')} underline="always">
                  {target ? (
                    <>
                      Compare with <Version id={target.id} restored={target.restored} />
                    </>
                  ) : (
                    'Compare with git'
                  )}
                </Anchor>
              )}
              {holdEndMs && (
                <div>
                  Resumes <RelativeTime ms={holdEndMs} />
                </div>
              )}
            </>
          }
        >
          <StatusBadge tone={SYNC[state.sync].tone}>{SYNC[state.sync].label}</StatusBadge>
        </Fact>
        <Fact label="Node" note={applied && (applied.runtime === 'swarm' ? 'Swarm' : 'Compose')}>
          <Anchor inherit href="#/nodes">
            {node}
          </Anchor>
        </Fact>
        <Fact
          label="Last run"
          note={
            lastRun && (
              <>
                {lastRun.operation}, <RelativeTime ms={getOutcomeTime(lastRun)} />
              </>
            )
          }
        >
          {lastRun ? (
            <StatusBadge plain tone={describeOutcome(lastRun.outcome).tone}>
              {describeOutcome(lastRun.outcome).label}
            </StatusBadge>
          ) : (
            'None'
          )}
        </Fact>
        {lastRehearsal && (
          <Fact
            label="Last rehearsal"
            note={
              <>
                <Anchor inherit href={stackHref(stack, 'history')} underline="always">
                  <CommitId id={status.rehearsedCommitId ?? lastRehearsal.revision} /> on a copy
                </Anchor>
                , <RelativeTime ms={lastRehearsal.atMs} />
                {lastRehearsal.outcome === 'passed' &&
                  lastRehearsal.evidence &&
                  `, ${nameChecks(lastRehearsal.evidence)}`}
                {status.rehearsalNote && `; ${status.rehearsalNote}`}
              </>
            }
          >
            <StatusBadge plain tone={status.rehearsalNote ? 'neutral' : describeOutcome(lastRehearsal.outcome).tone}>
              {describeOutcome(lastRehearsal.outcome).label}
            </StatusBadge>
          </Fact>
        )}
        <Fact
          label="Deployed commit"
          note={
            applied && (
              <>
                {commit && `${formatAuthor(commit.author)} · `}deployed <RelativeTime ms={getDeployTime(applied)} />
                {running?.isPartlyReplaced && '; an unfinished deploy has changed containers since'}
              </>
            )
          }
        >
          <DeployedVersion running={running} />
        </Fact>
      </Paper>
      <DisabledActions status={status} />
    </>
  );
}
