// Lists writable mounts, and whether a backup holds them.
import { Anchor, Box, Group, Text } from '@mantine/core';
import type { MountCoverage } from '../../../../src/core/archive/coverage.ts';
import { Message } from '../../components/message.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import type { Appearance } from '../../status/stack-status.ts';
import { timelineHref } from './links.ts';
import '../../components/facts.css';

export interface ListedMount extends MountCoverage {
  /** Set in a list that covers several stacks. */
  readonly stack?: string;
  /** A backup would hold the mount, but the stack has none. */
  readonly lacksBackup?: boolean;
}

const STATUSES = {
  uncovered: { label: 'Uncovered', tone: 'warn' },
  lacksBackup: { label: 'No backup yet', tone: 'warn' },
  excluded: { label: 'Excluded', tone: 'neutral' },
  captured: { label: 'Captured', tone: 'good' },
} as const satisfies Record<string, Appearance>;
const ORDER = Object.keys(STATUSES);

const getStatus = ({ status, lacksBackup }: ListedMount): keyof typeof STATUSES =>
  status === 'captured' && lacksBackup ? 'lacksBackup' : status;

export function MountList({ mounts, limit }: { readonly mounts: readonly ListedMount[]; readonly limit?: number }) {
  const shown = mounts.toSorted((a, b) => ORDER.indexOf(getStatus(a)) - ORDER.indexOf(getStatus(b))).slice(0, limit);
  return (
    <ul className="ruled-list">
      {shown.map((mount) => {
        const { stack, service, target, source, type, status, detail, help } = mount;
        const { label, tone } = STATUSES[getStatus(mount)];
        return (
          <li key={`${stack} ${service} ${target}`}>
            <Group justify="space-between" gap={6} align="flex-start" wrap="nowrap">
              <span className="mono">{source}</span>
              <Box flex="none">
                <StatusBadge tone={tone}>{label}</StatusBadge>
              </Box>
            </Group>
            <Text size="sm" c="dimmed">
              {stack && (
                <>
                  <Anchor inherit underline="always" href={timelineHref(stack)}>
                    {stack}
                  </Anchor>
                  {' · '}
                </>
              )}
              {type.replace('-', ' ')} at {service}:{target}
              {status === 'uncovered' && detail && <Message text={` · ${detail}`} />}
            </Text>
            {help && (
              <Text size="sm">
                Help: <Message text={help} />
              </Text>
            )}
          </li>
        );
      })}
      {mounts.length > shown.length && <li>And {mounts.length - shown.length} more.</li>}
    </ul>
  );
}
