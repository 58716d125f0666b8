// The stores that get a copy of each archive.
import { Group, Text } from '@mantine/core';
import type { ReplicaStatus } from '../../../../src/operations/archive/replica-status.ts';
import { useApi } from '../../api/queries.ts';
import { Message } from '../../components/message.tsx';
import { Panel } from '../../components/page.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';

type Replica = Pick<ReplicaStatus, 'name' | 'lastMs' | 'failing'>;

export function Replicas() {
  const query = useApi<readonly Replica[]>('backups/replicas');
  return (
    <Panel title="Replicas">
      <QueryView query={query}>
        {(replicas) =>
          replicas.length === 0 ? (
            <Text size="sm">
              Archives are kept in one store only. Add <code>archives.replicas</code> to <code>windlass.yaml</code> to
              copy them elsewhere.
            </Text>
          ) : (
            <ul className="ruled-list">
              {replicas.map((replica) => (
                <ReplicaItem key={replica.name} {...replica} />
              ))}
            </ul>
          )
        }
      </QueryView>
    </Panel>
  );
}

function ReplicaItem({ name, lastMs, failing }: Replica) {
  return (
    <li>
      <Group justify="space-between" gap={6}>
        <strong>{name}</strong>
        <StatusBadge tone={failing ? 'bad' : lastMs === null ? 'neutral' : 'good'}>
          {failing ? 'Failing' : lastMs === null ? 'Not copied yet' : 'Healthy'}
        </StatusBadge>
      </Group>
      {lastMs !== null && (
        <Text size="sm" c="dimmed">
          Last up to date <RelativeTime ms={lastMs} />
        </Text>
      )}
      {failing && (
        <Text size="sm">
          {failing.code}: <Message text={failing.message} />. Next attempt: <RelativeTime ms={failing.nextMs} />.
        </Text>
      )}
    </li>
  );
}
