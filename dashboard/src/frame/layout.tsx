// The frame around every page: navigation, connection state, theme and sign-out.
import { Text } from '@mantine/core';
import { useWindowEvent } from '@mantine/hooks';
import { Activity, Archive, FilePenLine, Layers, Server } from 'lucide-react';
import { type ReactNode, useEffect, useRef } from 'react';
import { flushSync } from 'react-dom';
import type { RequestCounts } from '../../../src/app/requests/count.ts';
import { useConnection } from '../api/live.ts';
import { useApi, useSession } from '../api/queries.ts';
import logo from '../logo.svg';
import { ConnectionIndicator, DisconnectedBanner } from './connection.tsx';
import { navigate, useHashPath } from './location.ts';
import { SignOutButton } from './sign-in.tsx';
import { ThemeToggle } from './theme-toggle.tsx';

const SECTIONS = [
  { href: '#/', segments: ['', 'stacks'], label: 'Stacks', Icon: Layers },
  { href: '#/nodes', segments: ['nodes'], label: 'Nodes', Icon: Server },
  { href: '#/backups', segments: ['backups'], label: 'Backups', Icon: Archive },
  { href: '#/requests', segments: ['requests'], label: 'Requests', Icon: FilePenLine },
  { href: '#/events', segments: ['events'], label: 'Events', Icon: Activity },
];

/** A new signature or pull request causes no event. */
const REQUESTS_POLL_MS = 15_000;

function WaitingRequests() {
  const waiting = useApi<RequestCounts>('request-counts', { pollMs: REQUESTS_POLL_MS }).data?.waiting;
  if (!waiting) return null;
  return (
    <span className="menu-count" data-tone="warn" role="img" aria-label={`${waiting} waiting`}>
      {waiting}
    </span>
  );
}

export function Layout({ children }: { readonly children: ReactNode }) {
  const [, section = '', item = ''] = useHashPath()[0].split('/');
  const session = useSession().data;
  const isStale = useConnection().state === 'disconnected';
  const main = useRef<HTMLElement>(null);
  useWindowEvent('keydown', focusSearchOnSlash);

  // A new page starts at its top, as after a page load. A tab of the same page keeps the focus.
  const page = `${section}/${item}`;
  const shownPage = useRef(page);
  useEffect(() => {
    if (shownPage.current === page) return;
    shownPage.current = page;
    scrollTo(0, 0);
    main.current?.focus({ preventScroll: true });
  }, [page]);

  return (
    <>
      <header className="top-bar">
        <button type="button" className="skip-link" onClick={() => main.current?.focus()}>
          Skip to content
        </button>
        <a href="#/" className="brand">
          <img src={logo} alt="" width={28} height={28} />
          Windlass
        </a>
        <nav aria-label="Main">
          {SECTIONS.map(({ href, segments, label, Icon }) => (
            <a key={href} href={href} aria-current={segments.includes(section) ? 'page' : undefined}>
              <Icon size={17} />
              {label}
              {label === 'Requests' && <WaitingRequests />}
            </a>
          ))}
        </nav>
        <div className="top-bar-tools">
          <ConnectionIndicator />
          {session && (
            <Text size="sm" c="dimmed" className="session" truncate title={`Windlass ${session.version}`}>
              {session.name === session.role ? session.name : `${session.name} (${session.role})`}
            </Text>
          )}
          <ThemeToggle />
          <SignOutButton />
        </div>
      </header>
      <main ref={main} tabIndex={-1} className="content">
        <DisconnectedBanner />
        <div data-stale={isStale || undefined}>{children}</div>
      </main>
    </>
  );
}

/** `/` focuses the page's search field. On a page without one, it opens the overview's. */
function focusSearchOnSlash(event: KeyboardEvent): void {
  if (event.key !== '/' || event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.target instanceof Element && event.target.closest('input, textarea, select, [role="dialog"]')) return;
  event.preventDefault();
  const findSearch = () => document.querySelector<HTMLInputElement>('main input[type="search"]');
  if (findSearch() === null) flushSync(() => navigate('/'));
  findSearch()?.focus();
}
