// A message across the page. Screen readers announce a problem when it appears.
import type { LucideIcon } from 'lucide-react';
import { Children, type ReactNode } from 'react';
import type { Tone } from '../status/stack-status.ts';
import { Message } from './message.tsx';
import { TONE_ICONS } from './status-badge.tsx';

interface Props {
  readonly tone: Tone;
  readonly title: string;
  readonly icon?: LucideIcon;
  readonly action?: ReactNode;
  readonly children?: ReactNode;
}

export function Banner({ tone, title, icon: Icon = TONE_ICONS[tone], action, children }: Props) {
  return (
    <div className="banner" data-tone={tone} role={tone === 'bad' || tone === 'warn' ? 'alert' : 'status'}>
      <Icon size={18} />
      <div className="banner-text">
        <strong>
          <Message text={title} />
        </strong>
        {children && (
          <div>{Children.map(children, (child) => (typeof child === 'string' ? <Message text={child} /> : child))}</div>
        )}
      </div>
      {action}
    </div>
  );
}
