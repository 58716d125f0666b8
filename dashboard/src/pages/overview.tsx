// The overview page.
import { Page } from '../components/page.tsx';

export default function OverviewPage() {
  return <Page title="Stacks" />;
}
