// Shows problems of the source and of nodes, which affect many stacks at once.

import { Anchor } from '@mantine/core';
import type { StackSummary } from '../../../../src/app/stacks/status.ts';
import { plural } from '../../../../src/core/plural.ts';
import { isPseudoStack } from '../../../../src/core/state/stack-id.ts';
import type { Reason } from '../../../../src/core/status/condition.ts';
import { formatStep } from '../../../../src/core/status/current-step.ts';
import { Banner } from '../../components/banner.tsx';
import { Message } from '../../components/message.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { FleetUpdateBanner } from '../../components/update-banner.tsx';
import { formatReason } from '../../status/labels.ts';
import { findCondition } from '../../status/stack-status.ts';

const SOURCE_TITLES: Partial<Record<Reason, string>> = {
  SourceUnreachable: 'The source cannot be fetched',
  InvalidSpec: 'The fleet is invalid',
  NotVerified: 'The newest commit was refused',
  CommitNotPushed: 'The commit that was applied has not been pushed',
  HistoryRewritten: 'The history of the source was rewritten',
};

const NODE_REASONS: readonly Reason[] = ['EngineUnreachable', 'EngineChanged', 'EngineDuplicate'];

/** A stack's page shows it too, because a stack is compared only with the last commit that was accepted. */
export function SourceBanner({ stacks }: { readonly stacks: readonly StackSummary[] }) {
  const fleet = stacks.find(({ name }) => isPseudoStack(name));
  const ready = fleet && findCondition(fleet, 'Ready');
  if (ready?.status !== 'False') return null;
  return (
    <Banner tone="bad" title={SOURCE_TITLES[ready.reason] ?? formatReason(ready.reason)}>
      <div>
        <Message text={ready.message} />
      </div>
      <div aria-live="off">
        {ready.reason !== 'InvalidSpec' && 'New commits are not deployed. '}This began{' '}
        <RelativeTime ms={ready.sinceMs} />.
      </div>
    </Banner>
  );
}

export function FleetBanners({ stacks }: { readonly stacks: readonly StackSummary[] }) {
  const problems = stacks.flatMap((stack) => {
    const ready = findCondition(stack, 'Ready');
    return ready && ready.status !== 'True' ? [{ ...ready, stack }] : [];
  });
  const fleet = problems.find(({ stack }) => isPseudoStack(stack.name));
  // A source problem hides the outages in the fleet's condition, but the stacks still report them.
  const cutOff = problems.filter(({ stack, reason }) => !isPseudoStack(stack.name) && NODE_REASONS.includes(reason));
  const nodes = [...new Set(cutOff.map(({ stack }) => stack.node))].sort();
  const steps = stacks.find(({ name }) => isPseudoStack(name))?.steps;
  const outage = fleet?.status === 'Unknown' ? fleet : cutOff[0];
  return (
    <>
      <SourceBanner stacks={stacks} />
      {steps?.map((step) => (
        <Banner key={step.work} tone="busy" title="The controller is waiting">
          {formatStep(step)} (began <RelativeTime ms={step.sinceMs} />)
        </Banner>
      ))}
      {outage && (
        <Banner tone="warn" title={describeOutage(nodes, cutOff.length)}>
          <div>
            <Message text={outage.message} />
          </div>
          <Anchor href="#/nodes" inherit>
            Show the nodes
          </Anchor>
        </Banner>
      )}
      <FleetUpdateBanner stacks={stacks} />
    </>
  );
}

function describeOutage(nodes: readonly string[], stacks: number): string {
  if (nodes.length === 0) return 'A node is not ready';
  const subject = nodes.length === 1 ? `Node ${nodes[0]} is` : `${nodes.length} nodes are`;
  return `${subject} not ready, which affects ${plural(stacks, 'stack')}`;
}
