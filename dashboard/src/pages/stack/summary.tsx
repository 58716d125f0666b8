// The top of the stack page: what is wrong and what to do, a running hook, and the main facts.

import { Anchor, Button, Group, Paper } from '@mantine/core';
import type { ReactNode } from 'react';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import { nameChecks } from '../../../../src/core/ask/summary.ts';
import { formatUnsetNames } from '../../../../src/core/state/desired.ts';
import { formatRestored } from '../../../../src/core/state/revision.ts';
import type { Reason } from '../../../../src/core/status/condition.ts';
import { FAULT_REASONS } from '../../../../src/core/status/fault-reason.ts';
import type { StackProblem } from '../../../../src/core/status/next-step.ts';
import type { StartHold } from '../../../../src/operations/start-check/read-hold.ts';
import { useMayAct } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { Message } from '../../components/message.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { RequestProgress } from '../../components/request-progress.tsx';
import { ErrorState } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { StackUpdateBanner } from '../../components/update-banner.tsx';
import { stackHref } from '../../frame/location.ts';
import { formatReason, shortenIds } from '../../status/labels.ts';
import { PROTECTION } from '../../status/protection.ts';
import { describeStack, findCondition, HEALTH, isRecovered, SYNC } from '../../status/stack-status.ts';
import { nameAcceptance } from '../../status/start-hold.ts';
import { requestHref } from '../requests/describe.tsx';
import { Cause, CommitTitle, formatAuthor } from './cause.tsx';
import { CommitId, describeOutcome, Version } from './parts.tsx';
import { useHookRuns, useOverview, useRefusals } from './queries.ts';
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

/** Long banners push the tabs below the window, where a change of the tab would go unnoticed. */
const showTabs = (): void => document.querySelector('.stack-tabs')?.scrollIntoView({ block: 'center' });

const BannerLink = ({ href, children }: { readonly href: string; readonly children: ReactNode }) => (
  <Button component="a" href={href} size="xs" variant="default" onClick={showTabs}>
    {children}
  </Button>
);

function ProblemBanner({
  stack,
  problem,
  hasChange,
  children,
}: {
  readonly stack: string;
  /** Whether the Diff tab shows the change that has led to the problem. */
  readonly hasChange: boolean;
  readonly problem: StackProblem;
  readonly children: ReactNode;
}) {
  const { level, reason, message, help, sinceMs, isRetrying } = problem;
  const tab = DETAIL_TABS[reason];
  const tabs = new Set([...(hasChange ? ['diff'] : []), ...(tab ? [tab] : [])]);
  return (
    <Banner
      tone={TONES[level]}
      title={isRetrying ? `${formatReason(reason)}, retrying automatically` : formatReason(reason)}
      action={
        tabs.size > 0 && (
          <Group gap="xs">
            {[...tabs].map((name) => (
              <BannerLink key={name} href={stackHref(stack, name)}>
                Show {name}
              </BannerLink>
            ))}
          </Group>
        )
      }
    >
      <div>
        <Message text={message} /> {/* A screen reader would read the alert again whenever the age changes. */}
        <span className="dimmed" aria-live="off">
          (<RelativeTime ms={sinceMs} />)
        </span>
      </div>
      {children}
      <div className="next-step">
        <b>Next step:</b> <Message text={help} />
      </div>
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

function StartHoldBanner({ hold, actions }: { readonly hold: StartHold; readonly actions: Actions }) {
  const accept = useMayAct(actions.stack) && (
    <Button
      size="xs"
      variant="default"
      loading={actions.calls.accept.isPending}
      onClick={() => actions.propose({ action: 'accept', hold })}
    >
      {nameAcceptance(hold)}
    </Button>
  );
  return (
    <Banner tone="bad" title="Held to prevent a loss" action={accept}>
      {hold.stakes.map((stake) => (
        <div key={stake}>
          <Message text={stake} />
        </div>
      ))}
      <div className="next-step">
        <b>Next step:</b> <Message text={hold.cure} />
      </div>
    </Banner>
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
    <Button size="xs" variant="default" onClick={() => actions.propose({ action: 'acknowledge', shown: messages })}>
      Acknowledge
    </Button>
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

/** The next step of a held stack is to resume it, which the API does not do for every hold. */
function ResumeRefusal({ stack }: { readonly stack: string }) {
  const refusal = useRefusals(stack).data?.resume;
  if (!refusal) return null;
  return (
    <Banner tone="paused" title="The dashboard cannot resume this stack">
      <Message text={`${refusal.message}; ${refusal.help}`} />
    </Banner>
  );
}

function DeployedVersion({ status: { applied, restoredVersions } }: { readonly status: StackStatus }) {
  const restored = applied && restoredVersions?.[applied.revision];
  if (restored) return `The version in ${formatRestored(restored)}`;
  return applied ? <CommitId id={applied.revision} isBare /> : 'Never deployed';
}

export function StackSummary({ status, actions }: { readonly status: StackStatus; readonly actions: Actions }) {
  const { name: stack, node, applied, lastRun, lastRehearsal, holds, conditions, startHold } = status;
  const [unprotected] = status.protection?.warnings ?? [];
  const overview = useOverview(stack);
  const problem = overview.data?.problem;
  const commit = !status.restoredFrom && overview.data?.commit?.id === applied?.revision ? overview.data?.change : null;
  const runningHook = useHookRuns(stack).data?.find(({ outcome }) => outcome === 'running');
  const state = describeStack({ conditions, revision: applied?.revision ?? null });
  const target = findCondition({ conditions }, 'Ready')?.revision;
  // A hold on one service, or one that the controller has yet to notice, is not the stack's problem.
  const otherHolds = holds.filter(({ service }) => service !== '' || problem?.level !== 'info');
  const holdEndMs = holds.find(({ untilMs }) => untilMs > 0)?.untilMs;
  return (
    <>
      {overview.error && !overview.data && <ErrorState error={overview.error} onRetry={overview.refetch} />}
      {status.request && (
        <RequestProgress
          activity={status.request}
          title={`Request ${status.request.id}`}
          action={<BannerLink href={requestHref(status.request.id)}>Show the request</BannerLink>}
        />
      )}
      {startHold && <StartHoldBanner hold={startHold} actions={actions} />}
      {problem && overview.data && !(startHold && problem.reason === FAULT_REASONS[startHold.code]) && (
        <ProblemBanner
          stack={stack}
          hasChange={overview.data.hasFailingChange}
          problem={
            isRecovered({ conditions }) && problem.reason === 'RolledBack' ? { ...problem, level: 'warning' } : problem
          }
        >
          <Cause status={status} overview={overview.data} />
        </ProblemBanner>
      )}
      {holds.length > 0 && <ResumeRefusal stack={stack} />}
      {!overview.isPending &&
        otherHolds.map(({ kind, service, reason }) => (
          <Banner
            key={`${kind}/${service}`}
            tone="paused"
            title={`${service ? `Service ${service}` : 'The stack'} is ${kind}`}
          >
            {shortenIds(reason)}
          </Banner>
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
        <Fact label="Health" note={state.health !== 'healthy' && findCondition({ conditions }, 'Healthy')?.message}>
          <StatusBadge tone={HEALTH[state.health].tone}>{HEALTH[state.health].label}</StatusBadge>
        </Fact>
        <Fact
          label="Sync"
          note={
            <>
              {state.sync !== 'synced' && (
                <Anchor inherit href={stackHref(stack, 'diff')} underline="always">
                  {target && target !== applied?.revision ? (
                    <>
                      Compare with <Version id={target} restored={status.restoredVersions?.[target]} />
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
                {lastRun.operation}, <RelativeTime ms={lastRun.startedAtMs} />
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
                  <CommitId id={lastRehearsal.revision} /> on a copy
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
                {commit && `${formatAuthor(commit.author)} · `}deployed <RelativeTime ms={applied.atMs} />
                {commit && commit.id !== applied.revision && (
                  <>
                    {' '}
                    with the later <CommitId id={applied.revision} />
                  </>
                )}
              </>
            )
          }
        >
          {commit ? <CommitTitle commit={commit} /> : <DeployedVersion status={status} />}
        </Fact>
      </Paper>
    </>
  );
}
