// The nodes page.
import { Page } from '../components/page.tsx';

export default function NodesPage() {
  return <Page title="Nodes" />;
}
