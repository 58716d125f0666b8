// Chooses between the sign-in form and the pages. All pages are in one bundle: a browser never retries a module that
// it could not load, so a page that was first opened during an outage would stay broken.
import { Anchor } from '@mantine/core';
import { useEffect } from 'react';
import { Route, Router, Switch } from 'wouter';
import { keepConnected } from '../api/live.ts';
import { access } from '../api/session.ts';
import { Page } from '../components/page.tsx';
import { EmptyState, LoadingState } from '../components/states.tsx';
import BackupsPage from '../pages/backups.tsx';
import EventsPage from '../pages/events.tsx';
import NodesPage from '../pages/nodes.tsx';
import OverviewPage from '../pages/overview.tsx';
import RequestsPage from '../pages/requests.tsx';
import StackPage from '../pages/stack.tsx';
import { ErrorBoundary } from './error-boundary.tsx';
import { Layout } from './layout.tsx';
import { decodeSegment, useHashPath, useHashQuery } from './location.ts';
import { SignIn } from './sign-in.tsx';

export function App() {
  const current = access.useValue();
  if (current === null) return <LoadingState />;
  return current.isSignedIn ? <Pages /> : <SignIn access={current} />;
}

function Pages() {
  const [path] = useHashPath();
  useEffect(() => {
    const stop = new AbortController();
    void keepConnected(stop.signal);
    return () => stop.abort();
  }, []);
  return (
    <Router hook={useHashPath} searchHook={useHashQuery} hrefs={(href: string) => `#${href}`}>
      <Layout>
        <ErrorBoundary resetKey={path}>
          <Switch>
            <Route path="/">
              <OverviewPage />
            </Route>
            <Route<{ id: string; tab?: string; item?: string }> path="/stacks/:id/:tab?/:item?">
              {({ id, tab, item }) => (
                <StackPage key={id} id={decodeSegment(id)} tab={tab} item={item && decodeSegment(item)} />
              )}
            </Route>
            <Route path="/nodes">
              <NodesPage />
            </Route>
            <Route path="/events">
              <EventsPage />
            </Route>
            <Route path="/backups/:archive?">
              {({ archive }) => <BackupsPage archive={archive && decodeSegment(archive)} />}
            </Route>
            <Route path="/backups/stacks/:id">{({ id }) => <BackupsPage stack={decodeSegment(id)} />}</Route>
            <Route path="/backups/archives/:id">{({ id }) => <BackupsPage archive={decodeSegment(id)} />}</Route>
            <Route path="/requests/:name?">{({ name }) => <RequestsPage name={name && decodeSegment(name)} />}</Route>
            <Route>
              <Page title="Page not found">
                <EmptyState title="There is no page at this address">
                  <Anchor href="#/">Go to the stacks</Anchor>
                </EmptyState>
              </Page>
            </Route>
          </Switch>
        </ErrorBoundary>
      </Layout>
    </Router>
  );
}
