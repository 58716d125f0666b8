// Lists the new images that are not deployed yet, of one stack or of the fleet.
import { Anchor } from '@mantine/core';
import { ArrowUpCircle } from 'lucide-react';
import type { StackSummary } from '../../../src/app/stacks/status.ts';
import { plural } from '../../../src/core/plural.ts';
import { stackHref } from '../frame/location.ts';
import { Banner } from './banner.tsx';
import { Message } from './message.tsx';
import { RelativeTime } from './relative-time.tsx';

type Stack = Pick<StackSummary, 'name' | 'availableUpdates'>;

export function StackUpdateBanner({ stack: { name, availableUpdates } }: { readonly stack: Stack }) {
  if (!availableUpdates) return null;
  return (
    <Banner tone="neutral" icon={ArrowUpCircle} title={`${plural(availableUpdates.length, 'image update')} available`}>
      {availableUpdates.map(({ service, image, digest, foundAtMs }) => (
        <div key={service} aria-live="off">
          {service}: <span className="mono">{image}</span> is now <span className="mono">{digest}</span>, found{' '}
          <RelativeTime ms={foundAtMs} />
        </div>
      ))}
      <Message text={`To deploy now, run \`windlass apply ${name}\``} />
    </Banner>
  );
}

export function FleetUpdateBanner({ stacks }: { readonly stacks: readonly Stack[] }) {
  const names = stacks.flatMap(({ name, availableUpdates }) => (availableUpdates ? [name] : []));
  if (names.length === 0) return null;
  return (
    <Banner
      tone="neutral"
      icon={ArrowUpCircle}
      title={`Image updates are available for ${plural(names.length, 'stack')}`}
    >
      {names.map((name, index) => (
        <span key={name}>
          {index > 0 && ', '}
          <Anchor href={stackHref(name)} inherit underline="always">
            {name}
          </Anchor>
        </span>
      ))}
    </Banner>
  );
}
