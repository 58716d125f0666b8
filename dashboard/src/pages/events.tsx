// The events of the whole fleet.
import { EventSearch } from '../components/event-search.tsx';
import { Page } from '../components/page.tsx';

export default function EventsPage() {
  return (
    <Page title="Events" description="The changes of state in the fleet, newest first.">
      <EventSearch />
    </Page>
  );
}
