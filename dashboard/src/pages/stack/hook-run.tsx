// One run of a hook phase: its state machine, and the log of the selected action.

import { Stack, Switch, Text, VisuallyHidden } from '@mantine/core';
import { useMediaQuery } from '@mantine/hooks';
import { type KeyboardEvent, useEffect, useMemo, useState } from 'react';
import type { HookActionProgress, HookRunDetails } from '../../../../src/app/hooks/runs.ts';
import { plural } from '../../../../src/core/plural.ts';
import { runsHooksOnCopy } from '../../../../src/core/status/event.ts';
import { stackPath } from '../../api/client.ts';
import { useApi } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { Panel } from '../../components/page.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { Graph, type GraphNode } from './graph.tsx';
import { type DrawnState, drawHookRun } from './hook-graph.ts';
import { splitLog } from './log-text.ts';
import { LogView } from './log-view.tsx';
import { describeOutcome, formatDuration, OutcomeBadge, Revision } from './parts.tsx';

const RUNNING_POLL_MS = 1_000;
/** Each action has an exit to the end, so the time for the full layout grows with the square of their number. */
const MAX_FULL_CHART_ACTIONS = 30;

export function HookRun({ stack, id }: { readonly stack: string; readonly id: string }) {
  const [hasEnded, setEnded] = useState(false);
  const query = useApi<HookRunDetails>(stackPath(stack, `hook-runs/${encodeURIComponent(id)}`), {
    live: stack,
    pollMs: !hasEnded && RUNNING_POLL_MS,
  });
  const isOver = query.data ? query.data.endedAtMs > 0 : query.isError;
  useEffect(() => setEnded(isOver), [isOver]);
  return <QueryView query={query}>{(run) => <RunView run={run} />}</QueryView>;
}

/** The arrow keys move through the actions in the order of the sequence. */
function moveFocus(event: KeyboardEvent<HTMLElement>): void {
  const step = { ArrowDown: 1, ArrowRight: 1, ArrowUp: -1, ArrowLeft: -1 }[event.key];
  if (step === undefined) return;
  event.preventDefault();
  const buttons = [...(event.currentTarget.closest('ol')?.querySelectorAll('button') ?? [])];
  const next = buttons[buttons.indexOf(event.currentTarget as HTMLButtonElement) + step];
  next?.focus();
  next?.click();
}

function RunView({ run }: { readonly run: HookRunDetails }) {
  const { chart, actions, phase, outcome, message } = run;
  const [showAll, setShowAll] = useState(false);
  const [chosen, setChosen] = useState<string | null>(null);
  const isNarrow = useMediaQuery('(max-width: 52em)', undefined, { getInitialValueInEffect: false });
  const { states, transitions } = drawHookRun(run, { showAll });
  const started = actions.filter(({ result }) => result !== 'pending');
  const current = actions.find(({ result }) => result === 'running');
  // Until the reader chooses an action, the log follows the run.
  const selected =
    actions.find(({ id }) => id === chosen) ??
    current ??
    started.findLast(({ result }) => result === 'failed') ??
    started.findLast(({ log }) => log !== '') ??
    started.at(-1) ??
    actions[0];
  const width = !isNarrow ? 260 : actions.some(({ id }) => id.includes('/')) ? 138 : 200;

  const toNode = ({ name, isFinal, result }: DrawnState): GraphNode => {
    const { tone, label } = describeOutcome(result);
    const action = actions.find(({ state }) => state === name);
    const marks = {
      className: 'graph-node',
      'data-tone': tone,
      'data-result': result,
      'aria-current': name === run.state ? ('step' as const) : undefined,
    };
    if (isFinal) {
      const content = (
        <div {...marks} data-final>
          <VisuallyHidden>{name === run.state ? 'Ended as' : 'Possible ending:'}</VisuallyHidden>
          <StatusBadge plain tone={tone}>
            {describeOutcome(name).label}
          </StatusBadge>
        </div>
      );
      return { id: name, width: 138, height: 36, content };
    }
    const title = action?.name ?? chart.states[name]?.description;
    const body = (
      <>
        <b>
          {action && <span className="dimmed">{action.id} </span>}
          {action ? title : 'restore replicas'}
        </b>
        <StatusBadge plain tone={tone}>
          {label}
          {action && action.tries > 0 && ` · ${formatDuration(action.durationMs)}`}
        </StatusBadge>
      </>
    );
    const content = action ? (
      <button
        type="button"
        {...marks}
        title={title}
        aria-pressed={action === selected}
        tabIndex={action === selected ? 0 : -1}
        onClick={() => setChosen(action.id)}
        onKeyDown={moveFocus}
      >
        {body}
      </button>
    ) : (
      <div {...marks} title={title}>
        {body}
      </div>
    );
    return { id: name, width, height: 54, content };
  };

  return (
    <div className="hook-run">
      <Panel title={phase} actions={<OutcomeBadge outcome={outcome} />}>
        <Stack gap="sm">
          <Text size="sm" c="dimmed">
            {run.operation} at <Revision id={run.revision} restored={run.restored} />
            {runsHooksOnCopy(run) && ' on a copy'}, started <RelativeTime ms={run.startedAtMs} />
            {run.endedAtMs > 0 && `, took ${formatDuration(run.endedAtMs - run.startedAtMs)}`}
            {run.resumes > 0 && `, resumed ${plural(run.resumes, 'time')}`}
          </Text>
          {message && (
            <Text size="sm" className="toned wrap-anywhere" data-tone={describeOutcome(outcome).tone}>
              {message}
            </Text>
          )}
          {run.changed.map((change) => (
            <Banner key={change} tone="warn" title={change} />
          ))}
          {run.isPartial && (
            <Text size="sm" c="dimmed">
              An older version recorded this run, with only the actions that ran.
            </Text>
          )}
          <VisuallyHidden role="status">
            {current ? `Running action ${current.id}: ${current.name}` : `${phase}: ${describeOutcome(outcome).label}`}
          </VisuallyHidden>
          <Graph
            label="State machine"
            direction="TB"
            nodes={states.map(toNode)}
            edges={transitions.map(({ isTaken, ...transition }) => ({ ...transition, isStrong: isTaken }))}
            focus={selected?.state}
          />
          {actions.length <= MAX_FULL_CHART_ACTIONS && (
            <Switch
              size="xs"
              label="Show all transitions"
              checked={showAll}
              onChange={({ currentTarget }) => setShowAll(currentTarget.checked)}
            />
          )}
        </Stack>
      </Panel>
      {selected && (
        <ActionLog
          key={selected.id}
          action={selected}
          result={states.find(({ name }) => name === selected.state)?.result ?? selected.result}
        />
      )}
    </div>
  );
}

function ActionLog({ action, result }: { readonly action: HookActionProgress; readonly result: string }) {
  const { id, name, log, message, tries, branch, isTailOnly } = action;
  const lines = useMemo(() => splitLog(log), [log]);
  const facts = [
    message,
    branch && `took the ${branch === 'yes' ? 'then' : 'else'} branch`,
    tries > 1 && `attempt ${tries}`,
  ].filter(Boolean);
  return (
    <Panel title={`Action ${id}: ${name}`} actions={<OutcomeBadge outcome={result} />}>
      <Stack gap="xs">
        {facts.length > 0 && (
          <Text size="sm" className="wrap-anywhere">
            {facts.join(' · ')}
          </Text>
        )}
        <LogView
          label="Action log"
          lines={lines}
          placeholder={
            result === 'running'
              ? 'No output yet.'
              : action.result === 'pending'
                ? 'This action has not run.'
                : 'No output.'
          }
        />
        {isTailOnly && (
          <Text size="sm" c="dimmed">
            These are the last lines. Only the latest run of a phase on the live stack keeps its full log.
          </Text>
        )}
      </Stack>
    </Panel>
  );
}
