// A status word. Each tone has its own icon, so that the meaning does not depend on colour.
import {
  CircleCheck,
  CircleDashed,
  CirclePause,
  CircleX,
  type LucideIcon,
  RefreshCw,
  TriangleAlert,
} from 'lucide-react';
import type { ReactNode } from 'react';
import type { Tone } from '../status/stack-status.ts';

export const TONE_ICONS: Readonly<Record<Tone, LucideIcon>> = {
  good: CircleCheck,
  bad: CircleX,
  warn: TriangleAlert,
  busy: RefreshCw,
  paused: CirclePause,
  neutral: CircleDashed,
};

interface Props {
  readonly tone: Tone;
  /** Leaves out the background, for a status that is secondary where it appears. */
  readonly plain?: boolean;
  readonly children: ReactNode;
}

export function StatusBadge({ tone, plain = false, children }: Props) {
  const Icon = TONE_ICONS[tone];
  return (
    <span className="status-badge" data-tone={tone} data-plain={plain || undefined}>
      <Icon size={14} />
      <span>{children}</span>
    </span>
  );
}
