// A stack's services with their containers or Swarm tasks, and its conditions.

import { Anchor, Group, Stack, Text } from '@mantine/core';
import { Boxes, RotateCw } from 'lucide-react';
import type { ServiceInstance, ServiceStatus } from '../../../../src/app/stacks/services.ts';
import type { InstanceUsage } from '../../../../src/app/stacks/usage.ts';
import { formatSize } from '../../../../src/core/size.ts';
import type { PublishedPort } from '../../../../src/core/state/desired.ts';
import { stackPath } from '../../api/client.ts';
import { useApi, useMayAct } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { Message } from '../../components/message.tsx';
import { Panel } from '../../components/page.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { EmptyState, QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { stackHref } from '../../frame/location.ts';
import { formatReason } from '../../status/labels.ts';
import type { Appearance } from '../../status/stack-status.ts';
import { ActionButton } from './action-button.tsx';
import { formatRestarts, HealthCheckOutput } from './cause.tsx';
import { type TabProps, useServices } from './queries.ts';

/** Each measurement occupies the engine for a second or two. */
const USAGE_POLL_MS = 10_000;

function describeInstance({ state, health, exitCode, error }: ServiceInstance, isOneShot: boolean): Appearance {
  if (state === 'running' && error === null)
    return health === 'none'
      ? { label: state, tone: 'good' }
      : { label: health, tone: ({ healthy: 'good', starting: 'busy', unhealthy: 'bad' } as const)[health] };
  if (state === 'complete' || (isOneShot && exitCode === 0)) return { label: 'completed', tone: 'good' };
  if (state === 'exited') return { label: `exited (${exitCode ?? '?'})`, tone: exitCode === 0 ? 'paused' : 'bad' };
  if (state === 'paused' || state === 'shutdown') return { label: state, tone: 'paused' };
  return { label: state, tone: error !== null || state === 'restarting' || state === 'dead' ? 'bad' : 'busy' };
}

function describeService({ running, replicas, isOneShot, instances }: ServiceStatus): Appearance {
  const states = instances.map((instance) => describeInstance(instance, isOneShot));
  if (states.length > 0 && states.every(({ label }) => label === 'completed'))
    return { label: 'Completed', tone: 'good' };
  if (replicas === 0 && running === 0) return { label: 'Scaled to 0', tone: 'neutral' };
  const isWell = running >= replicas && states.every(({ tone }) => tone !== 'bad');
  return { label: `${running}/${replicas} running`, tone: isWell ? 'good' : running === 0 ? 'bad' : 'warn' };
}

/** The engine lists a port once for IPv4 and once for IPv6. */
const formatPorts = (ports: readonly PublishedPort[]): readonly string[] => [
  ...new Set(
    ports.map(({ hostIp, published, target, protocol }) => {
      const host = ['', '0.0.0.0', '::'].includes(hostIp) ? '' : hostIp.includes(':') ? `[${hostIp}]:` : `${hostIp}:`;
      return `${host}${published || 'any'} → ${target}/${protocol}`;
    }),
  ),
];

/** Keeps its row while it loads, so that the card does not jump. */
function Usage({ usage }: { readonly usage: InstanceUsage | undefined }) {
  const { memoryBytes = null, memoryLimitBytes = null } = usage ?? {};
  return (
    <span className="whole-row usage">
      <span>
        <span className="dimmed">CPU</span> {usage ? `${usage.cpuPercent.toFixed(1)}%` : '–'}
      </span>
      <span>
        <span className="dimmed">Memory</span> {memoryBytes === null ? '–' : formatSize(memoryBytes)}
        {memoryLimitBytes !== null && <span className="dimmed"> of {formatSize(memoryLimitBytes)}</span>}
      </span>
    </span>
  );
}

function ServiceCard({
  stack,
  service,
  isObserved,
  usage,
  onRestart,
}: {
  readonly stack: string;
  readonly service: ServiceStatus;
  readonly isObserved: boolean;
  readonly usage: readonly InstanceUsage[] | undefined;
  readonly onRestart: () => void;
}) {
  const { name, image, instances, isOneShot } = service;
  const { tone, label } = isObserved ? describeService(service) : ({ tone: 'neutral', label: 'Unknown' } as const);
  const canRestart = useMayAct(stack) && !isOneShot && instances.length > 0;
  const livePorts = instances.flatMap(({ ports }) => ports).filter(({ published }) => published > 0);
  const ports = formatPorts(livePorts.length > 0 ? livePorts : service.ports);
  // A container's image may have a digest appended.
  const nameImage = (instance: ServiceInstance): string => (instance.image.startsWith(image) ? image : instance.image);
  const images = instances.length > 0 ? [...new Set(instances.map(nameImage))] : [image];
  const obstacle = service.restartObstacle && `${name} is not running, and ${service.restartObstacle}`;
  return (
    <Panel title={name} actions={<StatusBadge tone={tone}>{label}</StatusBadge>}>
      <dl className="field-list">
        <dt>Image</dt>
        <dd className="mono">{images.join(', ')}</dd>
        {!images.includes(image) && (
          <>
            <dt>Last deployed</dt>
            <dd className="mono">{image}</dd>
          </>
        )}
        <dt>Ports</dt>
        <dd>
          {ports.length === 0 ? (
            <span className="dimmed">None published</span>
          ) : (
            <span className="mono">{ports.join(', ')}</span>
          )}
        </dd>
      </dl>
      {instances.length > 0 && (
        <ul className="row-list instances" aria-label={`Containers of ${name}`}>
          {instances.map((instance) => {
            const state = describeInstance(instance, isOneShot);
            return (
              <li key={instance.id}>
                <span className="mono grow">{instance.name}</span>
                {instance.swarmNode && <span className="dimmed">on {instance.swarmNode}</span>}
                {instance.restartCount > 0 && (
                  <span className="toned" data-tone="warn">
                    {formatRestarts(instance.restartCount)}
                  </span>
                )}
                {instance.createdAtMs !== null && (
                  <span className="dimmed">
                    created <RelativeTime ms={instance.createdAtMs} />
                  </span>
                )}
                <StatusBadge plain tone={state.tone}>
                  {state.label}
                </StatusBadge>
                {instance.state === 'running' && <Usage usage={usage?.find(({ id }) => id === instance.id)} />}
                {images.length > 1 && <span className="whole-row dimmed mono">{nameImage(instance)}</span>}
                {instance.error && (
                  <span className="whole-row toned" data-tone="bad">
                    {instance.error}
                  </span>
                )}
                {instance.healthCheck && <HealthCheckOutput text={instance.healthCheck} />}
              </li>
            );
          })}
        </ul>
      )}
      <Group justify="space-between">
        <Anchor size="sm" href={`${stackHref(stack, 'logs')}?service=${encodeURIComponent(name)}`}>
          Logs of {name}
        </Anchor>
        {canRestart && (
          <ActionButton
            stack={stack}
            action="restart"
            obstacle={obstacle}
            size="compact-sm"
            leftSection={<RotateCw size={14} />}
            aria-label={`Restart ${name}`}
            onClick={onRestart}
          >
            Restart
          </ActionButton>
        )}
      </Group>
      {canRestart && obstacle && (
        <Text size="xs" c="dimmed" mt={4}>
          Disabled: Restart. <Message text={obstacle} />
        </Text>
      )}
    </Panel>
  );
}

export function ServicesTab({ stack, status: { conditions }, actions }: TabProps) {
  const usage = useApi<readonly InstanceUsage[]>(stackPath(stack, 'usage'), { pollMs: USAGE_POLL_MS });
  return (
    <Stack gap="md">
      <QueryView query={useServices(stack)}>
        {({ services, error }) => (
          <>
            {error && (
              <Banner tone="warn" title="Cannot read the containers: these are the services of the last deploy">
                {error.code}: {error.message}
                <div>
                  <Message text={error.help} />
                </div>
              </Banner>
            )}
            {services.length === 0 ? (
              <EmptyState icon={Boxes} title="No services are deployed">
                The Diff tab shows what a deploy would create.
              </EmptyState>
            ) : (
              <div className="service-cards">
                {services.map((service) => (
                  <ServiceCard
                    key={service.name}
                    stack={stack}
                    service={service}
                    isObserved={error === null}
                    usage={usage.error ? undefined : usage.data}
                    onRestart={() => actions.propose({ action: 'restart', service: service.name })}
                  />
                ))}
              </div>
            )}
          </>
        )}
      </QueryView>
      {conditions.length > 0 && (
        <Panel title="Conditions">
          <ul className="row-list conditions">
            {conditions.map(({ type, status, reason, message, sinceMs }) => (
              <li key={type}>
                <b>{type}</b>
                <span>{status}</span>
                <span title={reason}>{formatReason(reason)}</span>
                <span className="dimmed grow">
                  <Message text={message} />
                </span>
                <span className="dimmed">
                  <RelativeTime ms={sinceMs} />
                </span>
              </li>
            ))}
          </ul>
        </Panel>
      )}
    </Stack>
  );
}
