// The backups page.
import { Page } from '../components/page.tsx';

export default function BackupsPage({ archive }: { readonly archive: string | undefined }) {
  return <Page title={archive ?? 'Backups'} />;
}
