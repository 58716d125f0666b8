// The stacks that this one waits for, and those that wait for it.
import { Anchor, SimpleGrid, Stack, Text } from '@mantine/core';
import { useMediaQuery } from '@mantine/hooks';
import { Network } from 'lucide-react';
import type { RelatedStack } from '../../../../src/app/stacks/overview.ts';
import { Panel } from '../../components/page.tsx';
import { EmptyState, QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { stackHref } from '../../frame/location.ts';
import { describeStack } from '../../status/stack-status.ts';
import { Graph, type GraphNode } from './graph.tsx';
import { type TabProps, useOverview } from './queries.ts';

/** On each side. The lists below the graph are complete. */
const MAX_DRAWN = 12;

export function DependenciesTab({ stack, status }: TabProps) {
  const isNarrow = useMediaQuery('(max-width: 52em)', undefined, { getInitialValueInEffect: false });
  const toNode = (id: string, { stack: name, ...state }: Omit<RelatedStack, 'via'>): GraphNode => {
    const { tone, label } = describeStack(state);
    const content = (
      <a
        className="graph-node"
        href={stackHref(name, 'dependencies')}
        title={name}
        data-tone={tone}
        aria-current={id === 'self' || undefined}
      >
        <b>{name}</b>
        <StatusBadge plain tone={tone}>
          {label}
        </StatusBadge>
      </a>
    );
    return { id, width: isNarrow ? 140 : 230, height: 60, content };
  };
  return (
    <QueryView query={useOverview(stack)}>
      {({ dependencies, dependents }) => {
        if (dependencies?.length === 0 && dependents?.length === 0)
          return (
            <EmptyState icon={Network} title="No declared dependencies">
              This stack names no other in <code>dependsOn</code> or <code>integrate</code>, and no other names it.
            </EmptyState>
          );
        // In a cycle a stack is on both sides, so each side has its own IDs.
        const before = (dependencies ?? []).slice(0, MAX_DRAWN).map((other) => toNode(`before ${other.stack}`, other));
        const after = (dependents ?? []).slice(0, MAX_DRAWN).map((other) => toNode(`after ${other.stack}`, other));
        const omitted = (dependencies?.length ?? 0) + (dependents?.length ?? 0) - before.length - after.length;
        return (
          <Stack gap="md">
            <Panel
              title="Deploy order"
              actions={
                omitted > 0 && (
                  <Text size="sm" c="dimmed">
                    {omitted} more are listed below
                  </Text>
                )
              }
            >
              <Graph
                label="Dependency graph"
                direction={isNarrow ? 'TB' : 'LR'}
                nodes={[
                  ...before,
                  toNode('self', { stack, conditions: status.conditions, summary: status.summary }),
                  ...after,
                ]}
                edges={[
                  ...before.map(({ id }) => ({ from: id, to: 'self', label: '', isStrong: true })),
                  ...after.map(({ id }) => ({ from: 'self', to: id, label: '', isStrong: true })),
                ]}
                focus="self"
              />
            </Panel>
            <SimpleGrid cols={isNarrow ? 1 : 2}>
              <RelatedList
                title="Depends on"
                stacks={dependencies}
                unknown="Unknown: git has no valid declaration of this stack."
              />
              <RelatedList title="Needed by" stacks={dependents} unknown="Unknown: the repository cannot be read." />
            </SimpleGrid>
          </Stack>
        );
      }}
    </QueryView>
  );
}

function RelatedList({
  title,
  stacks,
  unknown,
}: {
  readonly title: string;
  readonly stacks: readonly RelatedStack[] | null;
  readonly unknown: string;
}) {
  return (
    <Panel title={title}>
      {stacks?.length ? (
        <ul className="row-list">
          {stacks.map((other) => {
            const { tone, label } = describeStack(other);
            return (
              <li key={other.stack}>
                <span className="grow">
                  <Anchor inherit href={stackHref(other.stack)}>
                    {other.stack}
                  </Anchor>
                </span>
                <span className="mono dimmed">{other.via.join(', ')}</span>
                <StatusBadge tone={tone}>{label}</StatusBadge>
              </li>
            );
          })}
        </ul>
      ) : (
        <Text size="sm" c="dimmed">
          {stacks ? 'No other stack.' : unknown}
        </Text>
      )}
    </Panel>
  );
}
