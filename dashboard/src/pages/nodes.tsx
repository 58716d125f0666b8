// The nodes, with the state of their engines and of their stacks.
import { Anchor, Button, Group, Paper, Stack, Table, Text } from '@mantine/core';
import { RefreshCw, Server } from 'lucide-react';
import type { ReactNode } from 'react';
import type { NodeStatus } from '../../../src/app/nodes/list.ts';
import { plural } from '../../../src/core/plural.ts';
import { useApi, useStacks } from '../api/queries.ts';
import { Banner } from '../components/banner.tsx';
import { CopyCommand } from '../components/copy-command.tsx';
import { Page, Panel } from '../components/page.tsx';
import { EmptyState, QueryView } from '../components/states.tsx';
import { StatusBadge } from '../components/status-badge.tsx';
import { GROUPS } from '../status/stack-status.ts';
import { createRows, type StackRow } from './overview/filter.ts';
import './nodes.css';

export default function NodesPage() {
  // Each load contacts every engine, so the events of stacks do not reload the page.
  const nodes = useApi<readonly NodeStatus[]>('nodes', { live: '@fleet' });
  const rows = createRows(useStacks().data ?? []);
  const check = (
    <Button
      variant="default"
      leftSection={<RefreshCw size={15} />}
      loading={nodes.isFetching}
      onClick={() => nodes.refetch()}
    >
      Check now
    </Button>
  );
  return (
    <Page title="Nodes" description="The Docker engines that the controller deploys to." actions={check}>
      <QueryView query={nodes}>
        {(data) =>
          data.length === 0 ? (
            <Paper withBorder>
              <EmptyState icon={Server} title="No nodes">
                The local engine does not answer, and the settings name no other node.
              </EmptyState>
            </Paper>
          ) : (
            <div className="node-grid">
              {data
                .toSorted((a, b) => Number(a.state === 'Ready') - Number(b.state === 'Ready'))
                .map((node) => (
                  <NodePanel key={node.name} node={node} rows={rows.filter(({ stack }) => stack.node === node.name)} />
                ))}
            </div>
          )
        }
      </QueryView>
    </Page>
  );
}

function NodePanel({ node, rows }: { readonly node: NodeStatus; readonly rows: readonly StackRow[] }) {
  const { name, state, address, engine, recordedEngineId, error, warning } = node;
  const facts: [string, ReactNode][] = [
    ['Address', address],
    ['Host', engine?.hostname],
    ['Docker', engine?.version],
    ['Engine ID', engine?.id ?? recordedEngineId],
    ['Swarm', engine?.clusterId],
  ];
  return (
    <Panel title={name} actions={<StatusBadge tone={state === 'Ready' ? 'good' : 'bad'}>{state}</StatusBadge>}>
      <Stack gap="sm">
        {error && (
          <Banner tone="bad" title={error.code}>
            {error.message}
          </Banner>
        )}
        {state === 'EngineChanged' && (
          <>
            <Text size="sm">If you replaced the engine, review the consequences and accept it:</Text>
            <CopyCommand command={`windlass nodes accept ${name}`} />
          </>
        )}
        {warning && (
          <Banner tone="warn" title="Unencrypted connection">
            {warning}
          </Banner>
        )}
        <Table withRowBorders={false} verticalSpacing={3} horizontalSpacing={0} layout="fixed">
          <Table.Tbody>
            {facts
              .filter(([, value]) => value)
              .map(([label, value]) => (
                <Table.Tr key={label}>
                  <Table.Th scope="row" w={84} c="dimmed" fw={400}>
                    {label}
                  </Table.Th>
                  <Table.Td className="wrap-anywhere">{value}</Table.Td>
                </Table.Tr>
              ))}
          </Table.Tbody>
        </Table>
        <Group gap="4px 14px" className="node-stacks">
          <Anchor href={`#/?node=${encodeURIComponent(name)}`} size="sm" fw={600}>
            {plural(rows.length, 'stack')}
          </Anchor>
          {Object.entries(GROUPS).map(([group, { label, tone }]) => {
            const count = rows.filter((row) => row.group === group).length;
            return (
              count > 0 && (
                <StatusBadge key={group} plain tone={tone}>
                  {count} {label.toLowerCase()}
                </StatusBadge>
              )
            );
          })}
        </Group>
      </Stack>
    </Panel>
  );
}
