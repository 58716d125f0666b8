// The events of one stack.
import { EventSearch } from '../../components/event-search.tsx';
import type { TabProps } from './queries.ts';

export const EventsTab = ({ stack }: TabProps) => <EventSearch stack={stack} />;
