// Chooses between the sign-in form and the pages. Every page but the overview is loaded when it is first opened.
import { Anchor } from '@mantine/core';
import { lazy, Suspense, useEffect } from 'react';
import { Route, Router, Switch } from 'wouter';
import { keepConnected } from '../api/live.ts';
import { access } from '../api/session.ts';
import { Page } from '../components/page.tsx';
import { EmptyState, LoadingState } from '../components/states.tsx';
import OverviewPage from '../pages/overview.tsx';
import { ErrorBoundary } from './error-boundary.tsx';
import { Layout } from './layout.tsx';
import { decodeSegment, useHashPath, useHashQuery } from './location.ts';
import { SignIn } from './sign-in.tsx';

const StackPage = lazy(() => import('../pages/stack.tsx'));
const NodesPage = lazy(() => import('../pages/nodes.tsx'));
const EventsPage = lazy(() => import('../pages/events.tsx'));
const BackupsPage = lazy(() => import('../pages/backups.tsx'));
const RequestsPage = lazy(() => import('../pages/requests.tsx'));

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
          <Suspense fallback={<LoadingState />}>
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
          </Suspense>
        </ErrorBoundary>
      </Layout>
    </Router>
  );
}
