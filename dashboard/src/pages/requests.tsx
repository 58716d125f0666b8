// The requests page.
import { Page } from '../components/page.tsx';

export default function RequestsPage({ name }: { readonly name: string | undefined }) {
  return <Page title={name ?? 'Requests'} />;
}
